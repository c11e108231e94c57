//! Runs the transcripts of the tutorial, programs.md and the README, read from the pages, each in a network namespace.
//!
//! In a `console` block, `$ ` begins a command, `> ` continues it, and other lines are its whole output; `…` stands for
//! any text within a line. After the command `console` they are parts of its screen, as are the lines of a `text`
//! block, and `<kbd>` presses a key. Each command runs once, as when pasted, so a page has to wait for the cluster.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use crate::pseudo_terminal::{Console, Launch};

const TUTORIAL: &str = include_str!("../../../assets/docs/tutorial.md");
const PROGRAMS: &str = include_str!("../../../assets/docs/programs.md");
const README: &str = include_str!("../../../README.md");
/// The start of a line of progress, which `console wait` prints only if the cluster is slow.
const PROGRESS: &str = "console: after ";

/// Runs the file `command` for each line that is typed. All processes in the namespaces end with the terminal.
const SHELL: &str = r#"
    ln -s "$1" bin/console
    exec unshare --map-root-user --net --pid --fork --kill-child bash -c '
        ip link set lo up
        while read -r number; do
            printf "\033[2J\033[H"
            . ./command
            echo "[command $number ended with $?]"
        done'"#;

#[derive(Debug, PartialEq)]
enum Step<'a> {
    Run { command: String, output: Vec<&'a str> },
    Press(&'a str),
    See(&'a str),
}

fn steps(page: &str) -> Vec<Step<'_>> {
    let mut steps = Vec::new();
    let mut block = None;
    for line in page.lines() {
        match (block, line.split_at_checked(2).unwrap_or((line, "")), steps.last_mut()) {
            (None, ..) if line.starts_with("```") => block = Some(&line[3..]),
            (Some(_), ..) if line == "```" => block = None,
            (None, ..) => {
                let keys = line.split("<kbd>").skip(1).filter_map(|rest| rest.split_once("</kbd>"));
                steps.extend(keys.map(|(key, _)| Step::Press(key)));
            }
            (Some("console"), ("$ ", command), _) => steps.push(Step::Run { command: command.into(), output: vec![] }),
            (Some("console"), ("> ", more), Some(Step::Run { command, .. })) => *command += &format!("\n{more}"),
            (Some("console"), _, Some(Step::Run { output, .. })) => output.push(line),
            (Some("text"), ..) => steps.push(Step::See(line)),
            (Some(_), ..) => {}
        }
    }
    steps
}

/// Whether a line matches a pattern, in which `…` stands for any text. Runs of blanks count as one.
fn matches(pattern: &str, line: &str) -> bool {
    let [pattern, line] = [pattern, line].map(|text| text.split_whitespace().collect::<Vec<_>>().join(" "));
    let parts: Vec<_> = pattern.split('…').collect();
    let [first, middle @ .., last] = parts.as_slice() else { return pattern == line };
    let Some(rest) = line.strip_prefix(*first) else { return false };
    let rest = middle.iter().try_fold(rest, |rest, part| rest.split_once(*part).map(|(_, after)| after));
    rest.is_some_and(|rest| rest.ends_with(*last))
}

/// Whether the output has the expected lines and no others, in any order: DNS and Raft list theirs at random.
fn is_expected(expected: &[&str], output: &str) -> bool {
    let mut lines: Vec<_> = output.trim_end().lines().filter(|line| !line.starts_with(PROGRESS)).collect();
    let mut take = |pattern: &&str| lines.iter().position(|line| matches(pattern, line)).map(|at| lines.remove(at));
    expected.iter().all(|pattern| take(pattern).is_some()) && lines.is_empty()
}

struct Shell<'a> {
    terminal: Console,
    directory: &'a Path,
    commands: usize,
}

impl Shell<'_> {
    fn start(&mut self, command: &str) {
        self.commands += 1;
        std::fs::write(self.directory.join("command"), format!("{command}\n")).expect("the command is written");
        self.terminal.press(&format!("{}\r", self.commands));
    }

    /// Waits for the end of the command. Returns its output, and whether it succeeded.
    fn finish(&self) -> (String, bool) {
        let marker = format!("[command {} ended with ", self.commands);
        let ending = |screen: &str| {
            let (output, rest) = screen.split_once(&marker)?;
            Some((output.to_owned(), rest.split_once(']')?.0 == "0"))
        };
        self.terminal.wait_until(&marker, |screen| ending(&screen.contents()).is_some());
        ending(&self.terminal.contents()).expect("it was shown")
    }

    /// Runs a command, which must succeed with this output.
    fn run(&mut self, command: &str, expected: &[&str]) {
        self.start(command);
        let (output, has_succeeded) = self.finish();
        assert!(has_succeeded && is_expected(expected, &output), "$ {command}\n{output}\nexpected: {expected:#?}");
    }

    fn see(&self, part: &str) {
        let pattern = format!("…{part}…");
        self.terminal.wait_until(part, |screen| screen.contents().lines().any(|line| matches(&pattern, line)));
    }
}

fn follow(page: &str) {
    let directory = tempfile::tempdir().expect("a directory");
    let bin = directory.path().join("bin");
    std::fs::create_dir(&bin).expect("a directory for programs");
    // A test has only the programs of its own package, and the console contains the agent.
    std::fs::write(bin.join("agent"), "#!/bin/sh\nexec console agent \"$@\"\n").expect("a script");
    std::fs::set_permissions(bin.join("agent"), PermissionsExt::from_mode(0o755)).expect("an executable");
    let path = format!("{}:/usr/bin:/usr/sbin:/bin:/sbin:{}", bin.display(), std::env::var("PATH").expect("PATH"));
    let launch = Launch { arguments: &[], environment: &[("PATH", &path)], star_width: 1, directory: directory.path() };
    let mut shell = Shell { terminal: launch.run_in_shell(SHELL), directory: directory.path(), commands: 0 };
    let steps = steps(page);
    assert!(steps.len() > 3, "the transcript was not found: {steps:?}");
    for step in steps {
        match step {
            Step::Run { command, output } if command == "console" => {
                shell.start(&command);
                output.iter().for_each(|part| shell.see(part));
            }
            Step::Run { command, output } => shell.run(&command, &output),
            Step::See(part) => shell.see(part),
            Step::Press(key) => {
                shell.terminal.press(key);
                assert!(key != "q" || shell.finish().1, "{}", shell.terminal.contents());
            }
        }
    }
}

#[test]
#[ignore = "needs user namespaces and dig"]
fn tutorial_works_as_written() {
    follow(TUTORIAL);
}

#[test]
#[ignore = "needs user namespaces and dig"]
fn transcript_of_the_readme_works_as_written() {
    follow(README);
}

#[test]
#[ignore = "needs user namespaces and jq"]
fn first_program_works_as_written() {
    follow(PROGRAMS);
}

#[test]
fn tutorial_has_no_block_that_is_left_out() {
    let fences: Vec<_> = TUTORIAL.lines().filter(|line| line.trim_start().starts_with("```")).collect();
    assert!(fences.chunks(2).all(|pair| matches!(pair, ["```console" | "```text", "```"])), "{fences:?}");
}

#[test]
fn page_is_read_as_commands_keys_and_screens() {
    let page = "```sh\ncargo test\n```\n```console\n$ a \\\n> b\nc\n```\nPress <kbd>3</kbd>.\n```text\nd\n```";
    let run = Step::Run { command: "a \\\nb".to_owned(), output: vec!["c"] };
    assert_eq!(steps(page), [run, Step::Press("3"), Step::See("d")]);
}

#[test]
fn other_output_than_the_page_shows_is_not_accepted() {
    assert!(is_expected(&["a  1", "b … 2"], "console: after 1.0s: no leader\nb x y 2\na 1\n"));
    for output in ["a 1", "a 1\nb x 3", "a 12\nb x 2", "a 1\nb x 2\nc"] {
        assert!(!is_expected(&["a  1", "b … 2"], output), "{output}");
    }
}
