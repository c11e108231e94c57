//! `console export`, `console plan` and `console apply`: a cluster's objects as a directory of files.

use std::fmt::Write as _;
use std::io::{self, IsTerminal, Write};
use std::ops::ControlFlow;
use std::path::Path;
use std::process::ExitCode;

use color_eyre::eyre::{Result, bail, eyre};
use console_client::base::job_error::JobError;
use console_client::inquiry::token_access;
use console_client::session::headless::Target;
use console_config::options::Options;
use console_directory::declaration::Declaration;
use console_directory::export::Exported;
use console_directory::proposal::Proposal;
use console_directory::scope::{Scope, folder_name, label, noun};
use console_plan::journal::Journal;
use console_plan::{Action, Step};
use console_platform::executor::Executor;
use serde_json::{Map, Value, json};
use shared_client::Client;
use shared_cluster::mark::Mark;
use shared_cluster::wording::first_names;
use shared_text::format::{clean, count, counted};

use crate::output::print;

/// Exports into a directory. Exit codes: 0 if the export is complete, 2 if ACLs have cut it.
pub(crate) fn export(target: &Target, options: &Options) -> Result<ExitCode> {
    let root = path(options, "export")?;
    let selection = selection(options)?;
    let executor = Executor::new()?;
    let client = executor.block_on(connect(target))?;
    let exported = executor.block_on(console_directory::export::export(&client, root, selection)).map_err(one_line)?;
    print(&if options.json { format!("{:#}\n", export_json(&exported)) } else { export_text(&exported) });
    Ok(ExitCode::from(if exported.is_cut { 2 } else { 0 }))
}

/// Prints the plan for a directory. Exit codes: 0 if nothing would change, 2 if something would.
pub(crate) fn plan(target: &Target, options: &Options) -> Result<ExitCode> {
    let declaration = declaration(options, "plan")?;
    let executor = Executor::new()?;
    let client = executor.block_on(connect(target))?;
    let proposal = executor.block_on(Proposal::make(&client, &declaration, options.prune)).map_err(one_line)?;
    review(&proposal, options)?;
    Ok(ExitCode::from(if proposal.plan.is_empty() { 0 } else { 2 }))
}

/// Applies the plan for a directory. Exit codes: 0 when the cluster has the content of the files, 2 if the plan was
/// declined or is outdated.
pub(crate) fn apply(target: &Target, options: &Options) -> Result<ExitCode> {
    if options.json && !options.yes {
        bail!("apply --json cannot ask; add --yes");
    }
    let declaration = declaration(options, "apply")?;
    let executor = Executor::new()?;
    let client = executor.block_on(connect(target))?;
    let propose = || executor.block_on(Proposal::make(&client, &declaration, options.prune)).map_err(one_line);
    let proposal = propose()?;
    review(&proposal, options)?;
    if proposal.plan.is_empty() {
        return Ok(applied(&declaration, &client));
    }
    let store = proposal.store(&client).map_err(one_line)?;
    if let Some(id) = options.plan.as_ref().filter(|id| **id != proposal.id(false) && **id != proposal.id(true)) {
        return Ok(not_applied(&format!("the cluster or the files have changed since plan {}", clean(id))));
    }
    if !options.yes {
        if !confirm(&proposal)? {
            return Ok(not_applied("the plan was not confirmed"));
        }
        // Plan again after the confirmation. Each write checks only its own object, whereas this finds a change of any
        // object before the first write.
        if propose()?.id(true) != proposal.id(true) {
            return Ok(not_applied("somebody else has changed the cluster meanwhile; run apply again"));
        }
    }
    let mut journal = Journal::new(proposal.plan.clone());
    let outcome = executor.block_on(console_client::plan::apply(&store, &mut journal, &mut show_progress));
    set_status_line("");
    let progress = progress(&journal);
    if let Err(error) = outcome {
        let is_passing = matches!(&error, JobError::Request(error) if matches!(error.status(), Some(429 | 503)));
        let refused = if is_passing { None } else { executor.block_on(store.refused_steps(&journal)) };
        let advice = advice(refused, &declaration);
        bail!("{}\n{progress}; {}", clean(&error.to_string()), clean(&advice));
    }
    let altered: Vec<String> = store.into_altered().iter().map(label).collect();
    if !altered.is_empty() {
        let names = first_names(altered.iter().map(String::as_str), 5);
        bail!("{progress}, but the cluster has not kept all fields of {names}; console plan shows them");
    }
    if !options.json {
        print(&format!("{} {progress}\n", Mark::Good.glyph()));
    }
    Ok(applied(&declaration, &client))
}

fn applied(declaration: &Declaration, client: &Client) -> ExitCode {
    if let Err(error) = declaration.record_applied(client.address()) {
        crate::output::remark(&format!("the next export will take the applied files for edits: {}", one_line(error)));
    }
    ExitCode::SUCCESS
}

/// The next step after a failed apply.
fn advice(refused: Option<&[Step]>, declaration: &Declaration) -> String {
    let files = match refused {
        None => return "the next apply does only what is missing".to_owned(),
        Some([step]) => declaration.files_of(step),
        Some(_) => Vec::new(),
    };
    if files.is_empty() {
        return "remove the cause of the refusal, then apply again".to_owned();
    }
    let files: Vec<_> = files.iter().map(|path| path.to_string_lossy()).collect();
    format!("correct {}, or what else the refusal names, then apply again", files.join(" or "))
}

fn path<'a>(options: &'a Options, verb: &str) -> Result<&'a Path> {
    match options.arguments.as_slice() {
        [path] if !path.is_empty() => Ok(Path::new(path)),
        _ => bail!("{verb} needs one directory; see console {verb} --help"),
    }
}

fn declaration(options: &Options, verb: &str) -> Result<Declaration> {
    Declaration::read(path(options, verb)?, selection(options)?, options.into.as_deref()).map_err(one_line)
}

fn selection(options: &Options) -> Result<Scope> {
    Scope::of_flags(&options.kinds, &options.folders, &options.only, &options.exclude).map_err(one_line)
}

/// The first agent that answers.
async fn connect(target: &Target) -> Result<Client> {
    let mut failures = Vec::new();
    for agent in &target.agents {
        let client = Client::new(agent)?;
        match token_access::datacenters(&client).await {
            Ok(_) => return Ok(client),
            Err(error) => failures.push(clean(&error.to_string()).into_owned()),
        }
    }
    bail!("{}", failures.join("\n"))
}

/// Turns an error into a report of one line. The error's text has its cause already, and may quote a name with a line
/// break.
fn one_line(error: impl std::error::Error) -> color_eyre::Report {
    eyre!("{}", clean(&error.to_string()))
}

fn not_applied(reason: &str) -> ExitCode {
    crate::output::remark(&format!("nothing was applied: {reason}"));
    ExitCode::from(2)
}

fn confirm(proposal: &Proposal) -> Result<bool> {
    if !io::stdin().is_terminal() {
        bail!("apply needs --yes, or a terminal at which you confirm its plan");
    }
    let datacenter = clean(&proposal.datacenter);
    let is_grave = proposal.is_grave();
    let question = if is_grave {
        format!("Type {datacenter} to apply this plan:")
    } else {
        format!("Apply to {datacenter}? [y/N]")
    };
    let _ = write!(io::stderr(), "{question} ");
    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    let answer = answer.trim();
    Ok(if is_grave { answer == datacenter } else { matches!(answer.to_lowercase().as_str(), "y" | "yes") })
}

fn progress(journal: &Journal) -> String {
    let done = format!("applied {} of {}", count(journal.done() as u64), count(journal.total() as u64));
    match journal.in_doubt().len() {
        0 => done,
        more => format!("{done}, and perhaps {more} more"),
    }
}

fn show_progress(journal: &Journal) -> ControlFlow<()> {
    set_status_line(&progress(journal));
    ControlFlow::Continue(())
}

/// Overwrites the current line of the terminal. Nothing is written if the output is no terminal.
fn set_status_line(text: &str) {
    if io::stderr().is_terminal() {
        let _ = write!(io::stderr(), "\r{text:60}\r");
    }
}

/// Prints the plan. With `--strict`, fails if it has a warning.
fn review(proposal: &Proposal, options: &Options) -> Result<()> {
    let reveals = options.reveal;
    if options.json {
        print_plan_json(proposal, reveals);
    } else {
        print_plan(proposal, reveals);
    }
    let count = if options.strict { proposal.warning_count() } else { 0 };
    if count > 0 {
        bail!("the plan has {}; correct that, or leave out --strict", counted(count, "warning"));
    }
    Ok(())
}

/// Prints one step at a time, since the whole text can be larger than the plan.
fn print_plan(proposal: &Proposal, reveals: bool) {
    let summary = proposal.plan.summary();
    for step in &summary.rows {
        let mut text = format!("{} {}\n", step.action().sign(), label(&step.name));
        for line in Proposal::difference(step, reveals) {
            let _ = writeln!(text, "    {line}");
        }
        print(&(text + &marked_lines("    ", &proposal.effects(step, reveals))));
    }
    let gap = if summary.rows.is_empty() { "" } else { "\n" };
    let text = format!("{gap}{}", marked_lines("", &proposal.notes));
    let datacenter = clean(&proposal.datacenter);
    if proposal.plan.is_empty() {
        return print(&format!("{text}{} nothing to change in {datacenter}\n", Mark::Good.glyph()));
    }
    let [created, changed, deleted] = [summary.created, summary.changed, summary.deleted].map(|it| count(it as u64));
    print(&format!(
        "{text}plan {} for {datacenter}: {created} to create, {changed} to change, {deleted} to delete\n",
        proposal.id(reveals)
    ));
}

/// Prints one step at a time, since a tree of all steps would take several times the memory of the plan.
fn print_plan_json(proposal: &Proposal, reveals: bool) {
    let row = |step: &Step| {
        let action = match step.action() {
            Action::Create => "create",
            Action::Change => "change",
            Action::Delete => "delete",
        };
        json!({
            "action": action,
            "kind": noun(step.name.kind),
            "name": step.name.text,
            "diff": Proposal::difference(step, reveals),
            "effects": marked_json(&proposal.effects(step, reveals)),
        })
    };
    let indented = |value: Value, indent: &str| format!("{value:#}").replace('\n', &format!("\n{indent}"));
    let id = json!(proposal.id(reveals));
    print(&format!("{{\n  \"id\": {id},\n  \"datacenter\": {},\n  \"steps\": [", json!(proposal.datacenter)));
    for (at, step) in proposal.plan.steps.iter().enumerate() {
        print(&format!("{}\n    {}", if at == 0 { "" } else { "," }, indented(row(step), "    ")));
    }
    let end = if proposal.plan.is_empty() { "]" } else { "\n  ]" };
    print(&format!("{end},\n  \"notes\": {}\n}}\n", indented(json!(marked_json(&proposal.notes)), "  ")));
}

fn export_text(exported: &Exported) -> String {
    let mut text = String::new();
    for path in &exported.removed {
        let _ = writeln!(text, "removed {}", clean(path));
    }
    text.push_str(&marked_lines("", &exported.notes));
    let counts =
        exported.counts.iter().map(|(kind, number)| format!("{} {}", folder_name(*kind), count(*number as u64)));
    let counts = counts.collect::<Vec<_>>().join(", ");
    let (mark, done) = if exported.is_cut { (Mark::Failed, "exported only") } else { (Mark::Good, "exported") };
    format!("{text}{} {done} {counts}; {} written\n", mark.glyph(), counted(exported.written.len(), "file"))
}

fn export_json(exported: &Exported) -> Value {
    let counts = exported.counts.iter().map(|(kind, number)| (folder_name(*kind).to_owned(), json!(number)));
    json!({
        "counts": counts.collect::<Map<_, _>>(),
        "written": exported.written,
        "removed": exported.removed,
        "notes": marked_json(&exported.notes),
    })
}

fn marked_lines(indent: &str, lines: &[(Mark, String)]) -> String {
    lines.iter().fold(String::new(), |mut all, (mark, text)| {
        let _ = writeln!(all, "{indent}{} {}", mark.glyph(), clean(text));
        all
    })
}

fn marked_json(lines: &[(Mark, String)]) -> Vec<Value> {
    lines.iter().map(|(mark, text)| json!({ "mark": mark, "text": text })).collect()
}
