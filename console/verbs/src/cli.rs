//! The command line: runs the screen or one of the verbs, prints the result and returns the exit code.

use std::process::ExitCode;
use std::sync::Arc;

use color_eyre::eyre::{Result, bail, eyre};
use console_client::inquiry::backup_file;
use console_client::session::headless::Target;
use console_config::configuration::{self, Configuration};
use console_config::flags::SCREEN;
use console_config::options::Options;
use console_platform::executor::Executor;
use console_terminal::main_loop::{Closed, Launch, Next};
use console_terminal::visited::Visited;
use console_ui::model::kind::ObjectKind;
use console_ui::model::kind::verb::{ListVerb, PastRows};
use shared_api::address;
use shared_client::{Client, Settings};
use shared_cluster::inquiry::Question;

use crate::output::{print, remark};
use crate::{
    backup, completion, datacenters, discover, doctor, events, files, help, impact, inquiry, migrate, rehearsal,
    replay, report, restart, status, tables, top, wait, why,
};

#[derive(Clone, Copy)]
pub struct Verb {
    pub name: &'static str,
    pub(crate) group: Group,
    /// The placeholder of the verb's arguments in the help; empty if it takes none.
    pub arguments: &'static str,
    /// The lines of the verb's help. The first one also stands in the list of verbs.
    pub help: &'static str,
    /// The flags that the verb's help lists, besides those whose own help names the verb.
    pub flags: &'static [&'static str],
    run: Run,
}

#[derive(Clone, Copy)]
enum Run {
    Function(fn(&Options) -> Result<ExitCode>),
    List(&'static ObjectKind, ListVerb),
    Question(Question),
}

impl Verb {
    pub fn summary(&self) -> &'static str {
        self.help.lines().next().unwrap_or_default()
    }

    /// Fails if the verb would ignore an argument or a flag.
    fn check(&self, options: &Options) -> Result<()> {
        if let ("", Some(argument)) = (self.arguments, options.arguments.first()) {
            bail!("unexpected argument {argument:?}");
        }
        if options.filter.is_some() && !self.flags.contains(&"filter") {
            bail!("--filter is for console get, wait, impact and report");
        }
        if options.group.is_some() && !self.flags.contains(&"group") {
            bail!("--group is for console get and impact");
        }
        options.check_verb(self.name)
    }
}

/// The purpose of a verb. The variant's name is its heading in the help.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Group {
    Screen,
    State,
    Questions,
    Servers,
    Files,
    Setup,
    /// The kinds of `console get`. Each also runs without `get`, as in earlier releases.
    Lists,
}

impl Group {
    pub(crate) const LISTED: [Self; 6] =
        [Self::Screen, Self::State, Self::Questions, Self::Servers, Self::Files, Self::Setup];

    pub(crate) fn verbs(self) -> impl Iterator<Item = Verb> {
        verbs().filter(move |verb| verb.group == self)
    }
}

/// The verbs that the help, the completions and the reference list, in their order.
pub(crate) fn listed_verbs() -> impl Iterator<Item = Verb> {
    Group::LISTED.into_iter().flat_map(Group::verbs)
}

const SCRIPT: &[&str] = &["addr", "json"];
const SCRIPT_WITH_HISTORY: &[&str] = &["addr", "json", "recording"];
#[rustfmt::skip]
const SCREEN_FLAGS: &[&str] = &[
    "addr", "token", "token-file", "ca-file", "ca-path", "client-cert", "client-key", "tls-server-name", "context",
    "config", "datacenter", "send-token", "ssh-servers", "no-discover", "color", "read-only", "mouse", "ascii",
    "language", "snapshot", "recording", "version", "help",
];

/// All verbs, for the dispatch, the help and the completions.
pub fn verbs() -> impl Iterator<Item = Verb> {
    let questions = Question::ALL.map(|question| Verb {
        name: question.name(),
        group: Group::Questions,
        arguments: question.usage(),
        help: inquiry::help(question),
        flags: SCRIPT,
        run: Run::Question(question),
    });
    let lists = ObjectKind::all().filter_map(|kind| {
        let verb = kind.verb?;
        let flags = match (kind.list, verb.past) {
            (None, _) => SCRIPT,
            (Some(_), None) => &["addr", "json", "filter", "group"],
            (Some(_), Some(PastRows::Recording)) => &["addr", "json", "filter", "group", "recording"],
            (Some(_), Some(PastRows::EventLog)) => &["addr", "json", "filter", "group", "recording", "follow"],
        };
        let run = Run::List(kind, verb);
        Some(Verb { name: verb.name, group: Group::Lists, arguments: "", help: verb.help, flags, run })
    });
    VERBS.iter().copied().chain(questions).chain(lists)
}

/// To add a verb, add a row here. Its flags are rows of `flags::FLAGS`.
const VERBS: &[Verb] = &[
    Verb {
        name: SCREEN,
        group: Group::Screen,
        arguments: "",
        help: "show a cluster on the screen; the default\n\
               The key ? lists its keys. Closing it does not affect the cluster.\n\
               For :restart and :migrate, it also takes the flags of those subcommands.\n\
               CONSUL_HTTP_SSL, CONSUL_HTTP_SSL_VERIFY and CONSUL_HTTP_AUTH work as with consul.",
        flags: SCREEN_FLAGS,
        run: Run::Function(run_screen),
    },
    Verb {
        name: "demo",
        group: Group::Screen,
        arguments: "",
        help: "run a cluster on this machine and show it\n\
               Keys kill, pause, isolate and restart its three servers and two clients.",
        flags: &["color", "ascii", "language", "mouse"],
        run: Run::Function(refuse_demo),
    },
    Verb {
        name: "replay",
        group: Group::Screen,
        arguments: "FILE",
        help: "show a recording: a directory or one of its files",
        flags: &["color", "ascii", "language", "mouse"],
        run: Run::Function(replay::replay),
    },
    Verb {
        name: "status",
        group: Group::State,
        arguments: "",
        help: "print quorum, leader and members\n\
               Exit code: 0 if healthy, 2 if degraded, 3 without a quorum or a leader, 1 on an error.",
        flags: SCRIPT,
        run: Run::Function(|options| Ok(print_report(status::report(&target(options)?, options.json)?))),
    },
    Verb {
        name: "doctor",
        group: Group::State,
        arguments: "",
        help: "find what is wrong, with evidence and fix; only reads\n\
               Exit code: 0 with advice at most, 2 with a warning, 3 with a critical finding, 1 on an error.",
        flags: SCRIPT_WITH_HISTORY,
        run: Run::Function(|options| {
            Ok(print_report(doctor::report(&target(options)?, &replay::directories(options), options.json)?))
        }),
    },
    Verb {
        name: "get",
        group: Group::State,
        arguments: "KIND",
        help: "list members, services, events, tokens and more",
        flags: &["addr", "json", "filter", "group"],
        run: Run::Function(|_| bail!("get needs the kind of list, such as members; see console get --help")),
    },
    Verb {
        name: "top",
        group: Group::State,
        arguments: "",
        help: "print who writes and reads most\n\
               Exit code: 0, 2 if nothing could be measured, 1 on an error.",
        flags: SCRIPT,
        run: Run::Function(|options| Ok(print_report(top::report(&target(options)?, options.json)?))),
    },
    Verb {
        name: "datacenters",
        group: Group::State,
        arguments: "[SERVICE]",
        help: "print the state of each datacenter, or of a service\n\
               Exit code: 0 if all are well, 2 if not, 1 on an error.",
        flags: SCRIPT,
        run: Run::Function(|options| {
            Ok(print_report(datacenters::report(&target(options)?, &options.arguments, options.json)?))
        }),
    },
    Verb {
        name: "discover",
        group: Group::State,
        arguments: "",
        help: "print the HTTP addresses of all servers, for --addr\n\
               Exit code: 0 if all have answered, 2 if not, 1 on an error.",
        flags: &["addr", "send-token", "ssh-servers", "json"],
        run: Run::Function(|options| Ok(print_report(discover::report(&target(options)?, options.json)?))),
    },
    Verb {
        name: "wait",
        group: Group::State,
        arguments: "[LIST]",
        help: "wait for rows of a list, a spare server or a leader\n\
               LIST is a kind of console get. For a rollout: console wait instances --filter service=web \
               --count 30 --all \"meta.version=2.4.1 status=passing\"\n\
               For --leader and --can-lose, only evidence newer than the start counts.\n\
               Exit code: 0 when all conditions hold, 2 at the timeout, 1 on an error.",
        flags: &["addr", "json", "filter"],
        run: Run::Function(|options| Ok(print_report(wait::report(&target(options)?, options)?))),
    },
    Verb {
        name: "impact",
        group: Group::Questions,
        arguments: "[NODE...]",
        help: "print quorum, services and locks without these nodes\n\
               --filter chooses among the catalog-nodes, and --group zone takes one zone at a time.\n\
               Exit code after a crash: 0 if one more server may fail, 2 if none may, \
               3 if the quorum is lost; 1 on an error. For services and locks, --json has Severe.",
        flags: &["addr", "json", "filter", "group"],
        run: Run::Function(|options| Ok(print_report(impact::report(&target(options)?, options)?))),
    },
    Verb {
        name: "why",
        group: Group::Questions,
        arguments: "ACCESSOR WHAT",
        help: "explain whether a token has a permission\n\
               WHAT is a permission such as key:write app/db, or the error that names it.\n\
               Exit code: 0 if the token has it, 2 if not, 1 on an error.",
        flags: SCRIPT,
        run: Run::Function(|options| {
            Ok(print_report(why::report(&target(options)?, &options.arguments, options.json)?))
        }),
    },
    Verb {
        name: "restart",
        group: Group::Servers,
        arguments: "[NODE...]",
        help: "restart the servers one by one\n\
               The next one goes when the last has a new process and the cluster can lose a server.\n\
               Exit code: 0 when all are done, 2 if it has stopped, 1 if it could not begin.",
        flags: &["addr", "send-token", "ssh-servers", "json"],
        run: Run::Function(|options| restart::run(&target_to_change(options, "restart")?, options)),
    },
    Verb {
        name: "migrate",
        group: Group::Servers,
        arguments: "",
        help: "replace Consul servers by Quorate servers, or go back\n\
               Exit code: 0 when done, 2 if undone or no go, 3 if unfinished, 4 if different, 1 if it could not begin.\n\
               It needs a management token.",
        flags: &["addr", "send-token", "ssh-servers", "json", "yes"],
        run: Run::Function(|options| {
            if options.check {
                return Ok(print_report(rehearsal::report(&target(options)?, options)?));
            }
            migrate::run(target_to_change(options, "migrate")?, options)
        }),
    },
    Verb {
        name: "backup",
        group: Group::Files,
        arguments: "DIR",
        help: "save a verified snapshot, once or on a schedule\n\
               It prints the path of each, and needs a token with acl:write.\n\
               Exit code: 0, 2 if only the command of --exec has failed, 1 on an error.",
        flags: SCRIPT,
        run: Run::Function(|options| backup::run(&target(options)?.agents, options)),
    },
    Verb {
        name: "export",
        group: Group::Files,
        arguments: "DIR",
        help: "write keys, ACL objects and queries as files\n\
               A later export refreshes the scope of DIR, and keeps the edits that are not applied.\n\
               Tokens and auth methods are not exported.\n\
               Exit code: 0 if it is complete, 2 if ACLs hide objects, 1 on an error.",
        flags: &["addr", "json", "kind", "folder", "only", "exclude"],
        run: Run::Function(|options| files::export(&target(options)?, options)),
    },
    Verb {
        name: "plan",
        group: Group::Files,
        arguments: "DIR",
        help: "print what apply would change; only reads\n\
               DIR is a directory of console export, the file of kv export, or with --into any tree of files.\n\
               Exit code: 0 if nothing would change, 2 if something would, 1 on an error.",
        flags: &["addr", "json", "kind", "folder", "exclude", "into", "prune", "strict", "reveal"],
        run: Run::Function(|options| files::plan(&target(options)?, options)),
    },
    Verb {
        name: "apply",
        group: Group::Files,
        arguments: "DIR",
        help: "show the plan, ask, and write the files to the cluster\n\
               DIR is a directory of console export, the file of kv export, or with --into any tree of files.\n\
               Exit code: 0 when done, 2 if declined or outdated before the first write, 1 on an error.",
        flags: &["addr", "json", "yes", "kind", "folder", "exclude", "into", "prune", "strict", "reveal"],
        run: Run::Function(|options| files::apply(&target_to_change(options, "apply")?, options)),
    },
    Verb {
        name: "record",
        group: Group::Files,
        arguments: "",
        help: "record the cluster without a screen, until stopped",
        flags: &["addr", "recording"],
        run: Run::Function(|options| replay::record(&target(options)?.agents, options)),
    },
    Verb {
        name: "report",
        group: Group::Files,
        arguments: "[FILE]",
        help: "write timeline, elections, findings and events as HTML\n\
               --filter selects the events, as in 16:15-16:20.\n\
               Events name keys, and quote the changed fields of services, policies and roles.\n\
               An existing file is not overwritten; - is standard output.",
        flags: &["addr", "recording", "filter"],
        run: Run::Function(|options| {
            Ok(print_report(report::write(&target(options)?, &replay::directories(options), options)?))
        }),
    },
    Verb {
        name: "config",
        group: Group::Setup,
        arguments: "",
        help: "print the default settings as a console.toml",
        flags: &[],
        run: Run::Function(|_| {
            print(configuration::DEFAULTS);
            Ok(ExitCode::SUCCESS)
        }),
    },
    Verb {
        name: "completion",
        group: Group::Setup,
        arguments: "SHELL",
        help: "print the completions for bash, zsh or fish",
        flags: &[],
        run: Run::Function(|options| {
            print(&completion::script(options.arguments.first().map_or("", String::as_str))?);
            Ok(ExitCode::SUCCESS)
        }),
    },
    Verb {
        name: "agent",
        group: Group::Setup,
        arguments: "...",
        help: "run the built-in agent (see: console agent -help)",
        flags: &[],
        run: Run::Function(refuse_demo),
    },
];

/// Runs a cluster of the bundled agent, and the screen on it.
pub type Demo = fn(&Options) -> Result<()>;

/// Runs the program and returns its exit code. Errors go to standard error.
pub fn main(arguments: Vec<std::ffi::OsString>, demo: Option<Demo>) -> ExitCode {
    console_terminal::terminal::install_hooks();
    shared_client::set_user_agent(shared_api::self_test::CONSOLE_USER_AGENT);
    let arguments = arguments.into_iter().map(|argument| argument.to_string_lossy().into_owned()).collect();
    match run(arguments, demo) {
        Ok(code) => code,
        Err(error) => {
            match std::env::var_os("RUST_LIB_BACKTRACE").filter(|value| value != "0") {
                Some(_) => remark(&format!("{error:?}")),
                None => remark(&format!("{error:#}")),
            }
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: Vec<String>, demo: Option<Demo>) -> Result<ExitCode> {
    let named = arguments.split_first().filter(|(first, _)| !first.starts_with('-'));
    let (name, arguments) = named.map_or((SCREEN, &arguments[..]), |(name, rest)| (name, rest));
    let Some(mut verb) = verbs().find(|verb| verb.name == name) else {
        bail!("unknown subcommand {name:?}; see console --help");
    };
    let with_help = |error| eyre!("{error}; see console {name} --help");
    let mut options = Options::parse(arguments).map_err(with_help)?;
    if name == "get" && !options.arguments.is_empty() {
        let kind = options.arguments.remove(0);
        let list = Group::Lists.verbs().find(|list| list.name == kind);
        verb = list.ok_or_else(|| with_help(eyre!("unknown kind {kind:?}")))?;
    }
    verb.check(&options).map_err(with_help)?;
    if options.help {
        print(&if named.is_some() { help::of_verb(&verb) } else { help::of_program() });
        return Ok(ExitCode::SUCCESS);
    }
    if options.version {
        print(&format!("console {}\n", env!("CARGO_PKG_VERSION")));
        return Ok(ExitCode::SUCCESS);
    }
    match (demo, verb.run) {
        (Some(demo), _) if verb.name == "demo" => run_demo(demo, &options),
        (_, Run::Function(run)) => run(&options),
        (_, Run::List(kind, verb)) => print_list(kind, verb, &options),
        (_, Run::Question(question)) => Ok(print_report(inquiry::report(&target(&options)?, question, &options)?)),
    }
}

/// The agents of a verb without a screen.
fn target(options: &Options) -> Result<Target> {
    Ok(target_with_mode(options)?.0)
}

/// The agents of a verb that changes the cluster. Fails in read-only mode.
fn target_to_change(options: &Options, verb: &str) -> Result<Target> {
    let (target, is_read_only) = target_with_mode(options)?;
    if is_read_only {
        bail!("{verb} changes the cluster, and this console is read-only");
    }
    Ok(target)
}

/// The agents of a verb without a screen, and whether the console is read-only.
fn target_with_mode(options: &Options) -> Result<(Target, bool)> {
    let configuration = Configuration::load(options.config.as_deref())?;
    let (agents, is_read_only) = cluster(options, &configuration, context_name(options, &configuration))?;
    Ok((Target::new(agents, options.discover()), is_read_only || options.read_only || configuration.read_only))
}

/// The name of the context to open: that of `--context`, or else the configured default if no agent's address is given.
fn context_name<'a>(options: &'a Options, configuration: &'a Configuration) -> Option<&'a str> {
    let configured = if has_address(options) { None } else { configuration.preferences.context.as_deref() };
    options.context.as_deref().or(configured)
}

fn has_address(options: &Options) -> bool {
    !options.addresses.is_empty() || std::env::var_os("CONSUL_HTTP_ADDR").is_some_and(|it| !it.is_empty())
}

/// The agents of a context or, without one, those of the flags and the environment. Also returns whether the context is
/// read-only.
fn cluster(options: &Options, configuration: &Configuration, context: Option<&str>) -> Result<(Vec<Settings>, bool)> {
    let environment = Settings::from_environment()?;
    let Some(name) = context else {
        return Ok((prepare(options, options.agents(environment))?, false));
    };
    if !options.addresses.is_empty() {
        bail!("--addr and --context cannot be used together");
    }
    let context = configuration.context(name)?;
    let of_context = Options { addresses: context.addresses.clone(), ..options.clone() };
    Ok((prepare(options, of_context.agents(context.settings()))?, context.read_only))
}

/// Logs in to the hosts of `ssh://` addresses while `ssh` can still ask at the terminal, and finds the datacenter.
fn prepare(options: &Options, given: Vec<Settings>) -> Result<Vec<Settings>> {
    let by_ssh: Vec<&Settings> = given.iter().filter(|agent| address::is_ssh(&agent.address)).collect();
    if options.ssh_servers && by_ssh.len() < given.len() {
        bail!("--ssh-servers needs addresses of the form ssh://USER@HOST");
    }
    let mut failures = Vec::new();
    for agent in by_ssh {
        let executor = Executor::new()?;
        if let Err(failure) = executor.block_on(Client::new(agent)?.log_in()) {
            failures.push(format!("{}: {failure}", agent.address));
        }
    }
    if !failures.is_empty() && failures.len() == given.len() {
        bail!("{}", failures.join("\n"));
    }
    datacenters::agents(options, given)
}

fn run_screen(options: &Options) -> Result<ExitCode> {
    let configuration = Configuration::load_or_default(options.config.as_deref())?;
    let mut context = context_name(options, &configuration).map(str::to_owned);
    let backup = options.snapshot.as_deref().map(backup_file::read).transpose()?.map(Arc::new);
    let names_cluster = has_address(options) || context.is_some() || options.datacenter.is_some();
    let is_offline = backup.is_some() && !names_cluster;
    let (mut agents, mut is_read_only) =
        if is_offline { (Vec::new(), false) } else { cluster(options, &configuration, context.as_deref())? };
    let mut fault = configuration.fault.clone();
    let mut visited = Visited::default();
    loop {
        let mut launch = Launch { fault: fault.take(), ..Launch::new(agents.clone(), options, &configuration) };
        launch.read_only |= is_read_only;
        launch.preferences.context.clone_from(&context);
        launch.preferences.consents = configuration.consents(context.as_deref(), &agents);
        launch.recording = replay::beside(options);
        launch.backup.clone_from(&backup);
        let closed = visited.run(launch, None)?;
        let (next_context, datacenter) = match closed.next {
            Some(Next::Context(name)) => (Some(name), None),
            Some(Next::Datacenter(name)) => (context.clone(), Some(name)),
            None if agents.is_empty() => return Ok(ExitCode::SUCCESS),
            None => {
                print(&closing_message(&closed));
                return Ok(ExitCode::SUCCESS);
            }
        };
        match cluster(&Options { datacenter, ..options.clone() }, &configuration, next_context.as_deref()) {
            Ok(next) => ((agents, is_read_only), context) = (next, next_context),
            Err(error) => fault = Some(format!("{error:#}")),
        }
    }
}

fn run_demo(demo: Demo, options: &Options) -> Result<ExitCode> {
    demo(options)?;
    print("console closed; the demo has ended and its files are removed\n");
    Ok(ExitCode::SUCCESS)
}

fn refuse_demo(_: &Options) -> Result<ExitCode> {
    bail!("this console was built without the agent (feature `demo`)")
}

fn print_list(kind: &'static ObjectKind, verb: ListVerb, options: &Options) -> Result<ExitCode> {
    let filter = options.filter.as_deref().map(|text| tables::parse_filter("--filter", text));
    let filter = filter.transpose()?.unwrap_or_default();
    if options.follow && options.group.is_some() {
        bail!("--group counts the rows once, so it cannot be combined with --follow");
    }
    let target = target(options)?;
    let recordings = replay::directories(options);
    if options.follow && verb.past == Some(PastRows::EventLog) {
        events::follow_events(&target, &recordings, filter, options.json)?;
        return Ok(ExitCode::SUCCESS);
    }
    Ok(print_report(tables::report(&target, kind, verb, &recordings, filter, options.group.as_deref(), options.json)?))
}

fn print_report(report: status::Report) -> ExitCode {
    print(&report.text);
    ExitCode::from(report.code)
}

/// The line that remains on the terminal after the screen is closed.
pub fn closing_message(closed: &Closed) -> String {
    let Closed { address, was_live, .. } = closed;
    let address = host_and_port(address);
    if *was_live {
        format!("console closed; the agent at {address} keeps running\n")
    } else {
        format!("console closed; the agent at {address} was not reachable\n")
    }
}

/// The host and port of an address, without the rest of a URL, whose user part can contain a password.
fn host_and_port(address: &str) -> String {
    let address = address.split_once("://").map_or(address, |(_, rest)| rest);
    let authority = address.split(['/', '?', '#']).next().unwrap_or_default();
    let host = authority.rsplit_once('@').map_or(authority, |(_, host)| host);
    host.chars().filter(|c| !c.is_control()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use console_config::flags::FLAGS;

    #[test]
    fn every_verb_and_flag_is_completed_in_every_shell() {
        for shell in ["bash", "zsh", "fish"] {
            let script = completion::script(shell).expect("a known shell");
            let names = verbs().map(|verb| verb.name).chain(FLAGS.iter().map(|flag| flag.name));
            names.for_each(|name| assert!(script.contains(name), "{shell}: {name}"));
        }
        assert!(completion::script("tcsh").is_err());
        let texts = verbs().map(|verb| verb.help).chain(FLAGS.iter().map(|flag| flag.help));
        texts.for_each(|text| assert!(!text.contains(['\'', '\\']), "{text}: the scripts quote it as it is"));
    }

    #[test]
    fn closing_message_names_host_and_port_only() {
        for (address, expected) in [
            ("h:1", "h:1"),
            ("http://h:1/", "h:1"),
            ("https://user:secret@h:1/x?y", "h:1"),
            ("[::1]:8500", "[::1]:8500"),
            ("h\x1b[2J:1", "h[2J:1"),
        ] {
            let closed = Closed { address: address.to_owned(), was_live: true, next: None };
            assert_eq!(closing_message(&closed), format!("console closed; the agent at {expected} keeps running\n"));
        }
    }
}
