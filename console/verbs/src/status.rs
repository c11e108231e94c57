//! `console status`: quorum, leader and members, once, for scripts.
//!
//! Connects as the screen does and feeds the same model, so that both reach the same verdict.

use std::fmt::Write;

use color_eyre::eyre::Result;
use console_client::session::headless::{Observer, Target};
use console_ui::model::{Model, discovery};
use console_ui::subjects::members::kind::MEMBERS;
use serde_json::{Value, json};
use shared_cluster::quorum::{Quorum, Verdict, lone_voter};
use shared_cluster::server::ServerRole;
use shared_cluster::wording::{self, verdict_line};
use shared_go::addr::host_optional_port;
use shared_lists::rows::node::status_word;
use shared_text::format;

/// The output of a verb and its exit code.
#[derive(Debug)]
pub struct Report {
    pub text: String,
    pub code: u8,
}

/// Reports the cluster from all agents in reach. Fails if none answers.
///
/// Exit codes: 0 healthy, 2 degraded or unclear, 3 without a quorum or a leader.
pub fn report(target: &Target, is_json: bool) -> Result<Report> {
    let model = Observer::quorum(target)?.model;
    let verdict = model.cluster.verdict();
    let text = if is_json { format!("{:#}\n", to_json(&model, verdict)) } else { to_text(&model) };
    Ok(Report { text, code: exit_code(verdict) })
}

pub(crate) fn exit_code(verdict: Verdict) -> u8 {
    match verdict {
        Verdict::Ok(_) => 0,
        _ if verdict.has_writes() == Some(false) => 3,
        _ => 2,
    }
}

/// The verdict as one word. Scripts compare these words, so they must not change.
fn verdict_word(verdict: Verdict) -> &'static str {
    match verdict {
        Verdict::Ok(_) => "ok",
        Verdict::NoSpare(_) => "degraded",
        Verdict::NoQuorum { .. } => "no quorum",
        Verdict::NoLeader { .. } | Verdict::Unconfirmed(_) | Verdict::Forming { .. } => "no leader",
        Verdict::Unclear(_) | Verdict::Waiting | Verdict::Unseen { .. } => "unclear",
        Verdict::NotInRaft => "no seat",
    }
}

/// The leader that a quorum acknowledges.
fn leader_name(model: &Model) -> Option<&str> {
    if model.cluster.raft.has_leader() { model.cluster.raft.leader_name() } else { None }
}

/// Lines about partitions, and about what the console cannot know.
pub(crate) fn notes(model: &Model) -> String {
    let here = model.cluster.agent_node();
    let view = verdict_line::point_of_view(&model.cluster.raft);
    let is_unseen = matches!(model.cluster.verdict(), Verdict::Unseen { .. });
    let is_outside = model.cluster.raft.is_active_outside();
    let advice = if model.cluster.raft.has_leader() { "" } else { "; ask another server" };
    let notes = [
        verdict_line::cut_off(&model.cluster.servers),
        lone_voter(&model.cluster.servers).map(|(voter, count)| {
            format!("{} is the only voter, but its bootstrap_expect is {count}: add servers", voter.name())
        }),
        is_outside
            .then(|| format!("{here} is not in the Raft configuration: it was removed or is not added yet{advice}")),
        is_unseen.then(|| format!("{view}; the other servers are out of reach and may have a leader")),
        (!is_unseen && model.cluster.has_one_leader_view()).then(|| format!("{view}; no other server is connected")),
        discovery::needing_token(model).map(|names| format!("{names}: needs a token, add --send-token")),
    ];
    notes.into_iter().flatten().map(|note| format!("note    {note}\n")).collect()
}

/// The lines about quorum and leader.
pub(crate) fn summary(model: &Model) -> String {
    let verdict = model.cluster.verdict();
    let quorum = Quorum::of(&model.cluster.servers);
    let mut unseen = if quorum.unseen > 0 { format!(" ({} not seen)", quorum.unseen) } else { String::new() };
    if quorum.unhealthy > 0 {
        let _ = write!(unseen, " ({} unhealthy)", quorum.unhealthy);
    }
    let counts = match verdict {
        Verdict::Forming { expected, here } => wording::forming(expected, here),
        Verdict::Unseen { .. } => format!("no leader {}", verdict_line::point_of_view(&model.cluster.raft)),
        // "0 up" would read as if the voters that are not seen were down.
        _ if model.cluster.are_votes_known() && quorum.up == 0 && quorum.unseen > 0 => {
            let voters = format::counted(quorum.voters, "voter");
            format!("{} of {voters} down{unseen}, needs {}, can lose 0", quorum.down(), quorum.need())
        }
        _ if model.cluster.are_votes_known() => format!(
            "{} of {} up{unseen}, needs {}, can lose {}",
            quorum.up,
            format::counted(quorum.voters, "voter"),
            quorum.need(),
            quorum.spare()
        ),
        _ => "the voters are unknown: the token needs operator:read".to_owned(),
    };
    let leader = leader_name(model).unwrap_or(if verdict.has_writes() == Some(false) { "none" } else { "?" });
    format!("quorum  {}: {counts}\nleader  {leader}\n{}", verdict_word(verdict), notes(model))
}

fn to_text(model: &Model) -> String {
    let mut text = summary(model);
    if model.cluster.raft.is_view_partial() {
        let _ = writeln!(text, "note    the members are those that {} sees", model.cluster.agent_node());
    }
    if model.is_filtered_by_acls(&MEMBERS) && !model.cluster.sees_no_members() {
        text.push_str("note    the members are incomplete: ACLs hide some\n");
    }
    if model.cluster.sees_no_members() {
        text.push_str("member  ?: the token needs node:read\n");
    }
    let name_width = model.cluster.members.lan().map(|member| member.state.name.len()).max().unwrap_or(0);
    for member in model.cluster.members.lan() {
        let state = &member.state;
        let name = &state.name;
        let status = status_word(state.status);
        let kind = member.kind();
        // The catalog of another datacenter has no gossip ports.
        let address = host_optional_port(&state.address, state.port);
        let _ = writeln!(text, "member  {name:name_width$}  {status:7}  {kind:6}  {address}");
    }
    text
}

fn to_json(model: &Model, verdict: Verdict) -> Value {
    let quorum = Quorum::of(&model.cluster.servers);
    let members = model.cluster.members.lan().map(|member| {
        let state = &member.state;
        json!({
            "Name": state.name,
            "Address": state.address,
            "Port": state.port,
            "Status": status_word(state.status),
            "Type": member.kind(),
        })
    });
    let known = |count: usize| model.cluster.are_votes_known().then_some(count);
    let cut_off = model.cluster.servers.iter().filter(|row| row.role == ServerRole::CutOff);
    json!({
        "Verdict": verdict_word(verdict),
        "Leader": leader_name(model),
        "Sources": model.cluster.raft.reports.iter().map(|report| &report.node).collect::<Vec<_>>(),
        "CutOff": cut_off.map(|row| row.name()).collect::<Vec<_>>(),
        "Voters": known(quorum.voters),
        "VotersUp": known(quorum.up),
        "VotersUnseen": known(quorum.unseen),
        "VotersUnhealthy": known(quorum.unhealthy),
        "Need": known(quorum.need()),
        "CanLose": if matches!(verdict, Verdict::Unseen { .. }) { None } else { known(quorum.spare()) },
        "Members": (!model.cluster.sees_no_members()).then(|| members.collect::<Vec<_>>()),
    })
}

#[cfg(test)]
mod tests {
    use shared_events::{Body, MemberEvent, MemberStatus};

    #[test]
    fn an_ipv6_address_has_brackets() {
        let mut scenario = console_fixture::healthy();
        let member = console_fixture::member("web-9", "fd00:5::1", "", MemberStatus::Alive);
        scenario.event(61_000, "srv-1", Body::Member(MemberEvent::Joined(member.into())));
        let text = super::to_text(&scenario.model);
        assert!(text.contains("  [fd00:5::1]:8301\n"), "{text}");
    }
}
