//! The verdict in one line: heading, arithmetic, consequence and leader, as phrases that each front end joins in its
//! own way.
//!
//! `● QUORUM OK  3 of 3 voters up · needs 2 · can lose 1    ★ srv-1 leads term 41 for 3h12m`

use shared_i18n::t;
use shared_text::format;
use shared_time::WallTime;

use crate::mark::Mark;
use crate::quorum::{LostVoters, Quorum, Verdict};
use crate::raft::ObservedRaft;
use crate::server::{ServerRole, ServerRow};
use crate::wording;

/// The data that the line describes.
#[derive(Clone, Copy, Debug)]
pub struct Facts<'a> {
    pub verdict: Verdict,
    pub raft: &'a ObservedRaft,
    pub servers: &'a [ServerRow],
    pub lost_voters: Option<&'a LostVoters>,
    /// Node name of the active agent.
    pub here: &'a str,
    /// Advice on how to reach another agent, shown when the active one cannot observe the cluster.
    pub advice: Option<&'a str>,
    pub now: WallTime,
    pub utc_offset_s: i32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    Long,
    /// The form for narrow terminals.
    Short,
    /// The short form without the number of voters that a quorum needs.
    Shortest,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VerdictLine<'a> {
    pub mark: Mark,
    pub heading: &'static str,
    /// Start of this state, if observed. Its age follows the heading.
    pub since: Option<WallTime>,
    pub phrases: Vec<Phrase>,
    /// Name of the leader, and words about it that begin with a blank: ` leads term 41 for 3h12m`.
    pub leader: Option<(&'a str, String)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Phrase {
    pub join: Join,
    pub text: String,
    pub is_warning: bool,
}

/// Connection of a phrase with the text before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Join {
    Blank,
    /// A wider blank, before another subject.
    Spaces,
    /// A dot between blanks.
    Dot,
}

fn phrase(join: Join, text: impl Into<String>) -> Phrase {
    Phrase { join, text: text.into(), is_warning: false }
}

fn warning(text: String) -> Phrase {
    Phrase { join: Join::Dot, text, is_warning: true }
}

pub fn verdict_line(facts: Facts<'_>, form: Form) -> VerdictLine<'_> {
    let is_short = form != Form::Long;
    let either = |long: &'static str, short: &'static str| if is_short { short } else { long };
    let line = |mark, heading, phrases| VerdictLine { mark, heading, since: None, phrases, leader: None };
    match facts.verdict {
        Verdict::Waiting => {
            let words = either(t!("the Raft configuration is still unknown"), t!("still unknown"));
            let phrases = vec![phrase(Join::Spaces, words)];
            VerdictLine { leader: leader(facts, form), ..line(Mark::Unknown, "QUORUM ?", phrases) }
        }
        Verdict::Unclear(quorum) => {
            let phrases = match quorum.voters {
                0 => vec![phrase(Join::Spaces, t!("the token has no permission to read the voters"))],
                _ => arithmetic(form, quorum),
            };
            VerdictLine { leader: leader(facts, form), ..line(Mark::Unknown, "QUORUM ?", phrases) }
        }
        Verdict::NoQuorum { quorum, since } => {
            let words = either(t!("no leader can be elected, writes fail"), t!("no leader, writes fail"));
            let mut phrases = arithmetic(form, quorum);
            phrases.push(phrase(Join::Dot, words));
            VerdictLine { since, ..line(Mark::Failed, t!("NO QUORUM"), phrases) }
        }
        Verdict::Unconfirmed(quorum) => {
            let mut phrases = vec![phrase(Join::Spaces, unconfirmed_leader(facts.raft, form))];
            if !is_short {
                phrases.extend(arithmetic(form, quorum));
            }
            phrases.push(phrase(Join::Dot, t!("writes fail")));
            line(Mark::Warning, "LEADER ?", phrases)
        }
        Verdict::Unseen { since } => VerdictLine { since, ..line(Mark::Warning, "LEADER ?", unseen(facts, form)) },
        Verdict::Forming { expected, here } => {
            line(Mark::Warning, t!("NO LEADER"), vec![phrase(Join::Spaces, wording::forming(expected, here))])
        }
        Verdict::NotInRaft => line(Mark::Warning, t!("NOT IN RAFT"), not_in_raft(facts, form)),
        Verdict::NoLeader { quorum, since } => {
            let term = facts.raft.term.map(|term| t!("term {term}", term));
            let mut phrases: Vec<Phrase> = term.map(|term| phrase(Join::Spaces, term)).into_iter().collect();
            if quorum.voters > 0 {
                phrases.extend(arithmetic(form, quorum));
            }
            if is_short && let Some(voters) = phrases.get_mut(1) {
                voters.join = Join::Dot;
            }
            phrases.push(phrase(Join::Spaces, either(t!("only stale reads work, writes fail"), t!("writes fail"))));
            VerdictLine { since, ..line(Mark::Warning, t!("NO LEADER"), phrases) }
        }
        Verdict::NoSpare(quorum) | Verdict::Ok(quorum) => {
            let cut_off = cut_off(facts.servers);
            let has_no_spare = matches!(facts.verdict, Verdict::NoSpare(_));
            let is_worse = has_no_spare || facts.lost_voters.is_some() || cut_off.is_some();
            let mark = if is_worse { Mark::Warning } else { Mark::Good };
            if let Some(cut_off) = cut_off {
                return line(mark, t!("QUORUM OK"), partition(facts, form, quorum, cut_off));
            }
            let mut phrases = arithmetic(form, quorum);
            phrases.push(spare(quorum));
            phrases.extend(lost_voters(facts, quorum));
            if facts.raft.is_active_outside() {
                phrases.push(warning(t!("{here} is not in Raft", here = facts.here)));
            }
            VerdictLine { leader: leader(facts, form), ..line(mark, t!("QUORUM OK"), phrases) }
        }
    }
}

/// `2 of 3 voters up (1 not seen) · needs 2`, and likewise `(1 unhealthy)`
fn arithmetic(form: Form, quorum: Quorum) -> Vec<Phrase> {
    let Quorum { voters, up, unseen, unhealthy } = quorum;
    let mut unseen = if unseen > 0 { t!(" ({unseen} not seen)", unseen) } else { String::new() };
    if unhealthy > 0 {
        unseen += &t!(" ({unhealthy} unhealthy)", unhealthy);
    }
    // Too few voters up would read as if those that are not seen were down.
    let is_undecided = quorum.down() > 0 && !quorum.is_met() && up + quorum.unseen >= quorum.need();
    let is_only_down_known = is_undecided || (up == 0 && quorum.unseen > 0);
    let up = match form {
        _ if is_only_down_known => {
            phrase(Join::Spaces, t!("{down} of {voters} down{unseen}", down = quorum.down(), voters, unseen))
        }
        Form::Short | Form::Shortest => phrase(Join::Blank, t!("{up}/{voters} up{unseen}", up, voters, unseen)),
        Form::Long => {
            let voters = wording::voters(voters);
            phrase(Join::Spaces, t!("{up} of {voters} up{unseen}", up, voters, unseen))
        }
    };
    let need = (form != Form::Shortest).then(|| phrase(Join::Dot, t!("needs {need}", need = quorum.need())));
    std::iter::once(up).chain(need).collect()
}

/// The phrase that says how many voters may still fail: `can lose 0`.
fn spare(quorum: Quorum) -> Phrase {
    let words = match quorum.unseen {
        0 => t!("can lose {count}", count = quorum.spare()),
        _ => t!("can lose {count} for sure", count = quorum.spare()),
    };
    Phrase { is_warning: quorum.is_at_risk(), ..phrase(Join::Dot, words) }
}

/// `was 3 servers, is 2 since 02:38:34`
fn lost_voters(facts: Facts<'_>, quorum: Quorum) -> Option<Phrase> {
    let lost = facts.lost_voters?;
    let since = format::when(lost.since, facts.now, facts.utc_offset_s);
    let since = since.split('.').next().unwrap_or_default();
    let before = wording::servers(lost.before);
    Some(warning(t!("was {before}, is {now} since {since}", before, now = quorum.voters, since)))
}

/// `srv-1 is cut off`, if any server is.
pub fn cut_off(servers: &[ServerRow]) -> Option<String> {
    let names: Vec<&str> = servers.iter().filter(|row| row.role == ServerRole::CutOff).map(ServerRow::name).collect();
    match names.as_slice() {
        [] => None,
        [name] => Some(t!("{name} is cut off", name)),
        names => Some(t!("{names} are cut off", names = names.join(t!(", ")))),
    }
}

/// `srv-3 leads · can lose 0 · srv-1 is cut off`, then the details if there is room.
fn partition(facts: Facts<'_>, form: Form, quorum: Quorum, cut_off: String) -> Vec<Phrase> {
    let name = facts.raft.leader_name().unwrap_or("?");
    let mut phrases = vec![phrase(Join::Spaces, format!("{name}{}", t!(" leads"))), spare(quorum), warning(cut_off)];
    if form == Form::Long {
        phrases.extend(arithmetic(form, quorum));
        let term = facts.raft.leader_term().map(|term| match term_age(facts) {
            Some(age) => t!("term {term} for {age}", term, age),
            None => t!("term {term}", term),
        });
        phrases.extend(term.map(|term| phrase(Join::Dot, term)));
    }
    phrases
}

/// Names the reachable agents whose view this is: `as srv-1 sees it`.
pub fn point_of_view(raft: &ObservedRaft) -> String {
    let mut names: Vec<&str> = raft.reports.iter().map(|it| it.node.as_str()).filter(|it| !it.is_empty()).collect();
    names.sort_unstable();
    names.dedup();
    match names.as_slice() {
        [] => t!("as this agent sees it").to_owned(),
        [name] => t!("as {name} sees it", name),
        names => t!("as {names} see it", names = names.join(t!(", "))),
    }
}

/// `as srv-1 sees it: no leader · the other servers may have one`
fn unseen(facts: Facts<'_>, form: Form) -> Vec<Phrase> {
    let view = point_of_view(facts.raft);
    let words = if facts.servers.iter().any(|row| row.role == ServerRole::Unconfirmed) {
        t!("{view}: no quorum answers", view)
    } else {
        t!("{view}: no leader", view)
    };
    let mut phrases = vec![phrase(Join::Spaces, words)];
    if form == Form::Long {
        phrases.push(phrase(Join::Dot, t!("the others may have a leader")));
        phrases.extend(facts.advice.map(|advice| phrase(Join::Dot, advice)));
    }
    phrases
}

fn term_age(facts: Facts<'_>) -> Option<String> {
    Some(format::age_whole(facts.now.micros_since(facts.raft.leader_info()?.since?)))
}

/// `srv-3 (in use) was removed from Raft, or not added yet`
fn not_in_raft(facts: Facts<'_>, form: Form) -> Vec<Phrase> {
    let here = facts.here;
    match form {
        Form::Short | Form::Shortest => {
            vec![phrase(Join::Spaces, t!("{here} was removed from Raft, or not added yet", here))]
        }
        Form::Long => with_advice(facts, t!("{here} (in use) was removed from Raft, or not added yet", here)),
    }
}

fn with_advice(facts: Facts<'_>, words: String) -> Vec<Phrase> {
    let advice = facts.advice.map(|advice| phrase(Join::Dot, advice));
    std::iter::once(phrase(Join::Spaces, words)).chain(advice).collect()
}

/// `srv-1 leads term 2 without a quorum`
fn unconfirmed_leader(raft: &ObservedRaft, form: Form) -> String {
    let name = raft.leader_name().unwrap_or_default();
    match raft.leader_term() {
        Some(term) if form == Form::Long => t!("{name} leads term {term} without a quorum", name, term),
        _ => t!("{name} leads without a quorum", name),
    }
}

/// `srv-1 leads term 41 for 3h12m`, or `srv-1 term 41`.
fn leader(facts: Facts<'_>, form: Form) -> Option<(&str, String)> {
    let name = facts.raft.leader_name()?;
    let words = match (facts.raft.leader_term(), term_age(facts)) {
        (term, _) if form != Form::Long => term.map_or(String::new(), |term| format!(" {}", t!("term {term}", term))),
        (Some(term), Some(age)) => t!(" leads term {term} for {age}", term, age),
        (Some(term), None) => t!(" leads term {term}", term),
        (None, Some(age)) => t!(" leads for {age}", age),
        (None, None) => t!(" leads").to_owned(),
    };
    Some((name, words))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::{Leader, LeaderInfo, Report};

    const SECOND: i64 = 1_000_000;

    fn raft() -> ObservedRaft {
        let info = LeaderInfo { node: Some("srv-1".into()), term: Some(41), ..LeaderInfo::default() };
        ObservedRaft { term: Some(41), leader: Leader::Known(info), ..ObservedRaft::default() }
    }

    #[track_caller]
    fn check(verdict: Verdict, raft: &ObservedRaft, long: &str, short: &str) {
        let lost = LostVoters { node: "srv-9".into(), before: 5, since: WallTime::from_micros(60 * SECOND) };
        let facts = Facts {
            verdict,
            raft,
            servers: &[],
            lost_voters: matches!(verdict, Verdict::NoSpare(_)).then_some(&lost),
            here: "srv-2",
            advice: Some("ask srv-3"),
            now: WallTime::from_micros(100 * SECOND),
            utc_offset_s: 0,
        };
        for (form, expected) in [(Form::Long, long), (Form::Short, short)] {
            let line = verdict_line(facts, form);
            let mut text = format!("{} {}", line.mark.glyph(), line.heading);
            if let Some(since) = line.since {
                text += &format!(" {}", format::age(facts.now.micros_since(since)));
            }
            for Phrase { join, text: words, is_warning } in &line.phrases {
                text += match join {
                    Join::Blank => " ",
                    Join::Spaces => "  ",
                    Join::Dot => " · ",
                };
                text += &if *is_warning { format!("!{words}!") } else { words.clone() };
            }
            text += &line.leader.map_or(String::new(), |(name, words)| format!("  ★ {name}{words}"));
            assert_eq!(text, expected);
        }
    }

    #[test]
    fn the_line_has_the_arithmetic_and_the_leader() {
        let quorum = Quorum { voters: 3, up: 3, ..Quorum::default() };
        check(
            Verdict::Ok(quorum),
            &raft(),
            "● QUORUM OK  3 of 3 voters up · needs 2 · can lose 1  ★ srv-1 leads term 41",
            "● QUORUM OK 3/3 up · needs 2 · can lose 1  ★ srv-1 term 41",
        );
        check(
            Verdict::NoSpare(Quorum { up: 2, ..quorum }),
            &raft(),
            "▲ QUORUM OK  2 of 3 voters up · needs 2 · !can lose 0! · !was 5 servers, is 3 since 00:01:00!  ★ srv-1 leads term 41",
            "▲ QUORUM OK 2/3 up · needs 2 · !can lose 0! · !was 5 servers, is 3 since 00:01:00!  ★ srv-1 term 41",
        );
        check(
            Verdict::Ok(Quorum { voters: 5, up: 5, unhealthy: 1, ..quorum }),
            &raft(),
            "● QUORUM OK  5 of 5 voters up (1 unhealthy) · needs 3 · can lose 1  ★ srv-1 leads term 41",
            "● QUORUM OK 5/5 up (1 unhealthy) · needs 3 · can lose 1  ★ srv-1 term 41",
        );
        check(
            Verdict::Unconfirmed(quorum),
            &raft(),
            "▲ LEADER ?  srv-1 leads term 41 without a quorum  3 of 3 voters up · needs 2 · writes fail",
            "▲ LEADER ?  srv-1 leads without a quorum · writes fail",
        );
    }

    #[test]
    fn an_outage_has_its_age_and_its_consequence() {
        let since = Some(WallTime::from_micros(97 * SECOND));
        let raft = ObservedRaft { term: Some(41), leader: Leader::None { since }, ..ObservedRaft::default() };
        let quorum = Quorum { voters: 3, up: 1, unseen: 1, unhealthy: 0 };
        check(
            Verdict::NoQuorum { quorum: Quorum { unseen: 0, ..quorum }, since },
            &raft,
            "✖ NO QUORUM 3.0s  1 of 3 voters up · needs 2 · no leader can be elected, writes fail",
            "✖ NO QUORUM 3.0s 1/3 up · needs 2 · no leader, writes fail",
        );
        check(
            Verdict::NoQuorum { quorum: Quorum { up: 0, ..quorum }, since },
            &raft,
            "✖ NO QUORUM 3.0s  2 of 3 down (1 not seen) · needs 2 · no leader can be elected, writes fail",
            "✖ NO QUORUM 3.0s  2 of 3 down (1 not seen) · needs 2 · no leader, writes fail",
        );
        check(
            Verdict::NoLeader { quorum, since: None },
            &raft,
            "▲ NO LEADER  term 41  1 of 3 down (1 not seen) · needs 2  only stale reads work, writes fail",
            "▲ NO LEADER  term 41 · 1 of 3 down (1 not seen) · needs 2  writes fail",
        );
    }

    #[test]
    fn an_agent_that_cannot_observe_the_cluster_refers_to_others() {
        let mut raft = raft();
        check(
            Verdict::NotInRaft,
            &raft,
            "▲ NOT IN RAFT  srv-2 (in use) was removed from Raft, or not added yet · ask srv-3",
            "▲ NOT IN RAFT  srv-2 was removed from Raft, or not added yet",
        );
        raft.reports.push(Report { node: "srv-2".into(), ..Report::default() });
        check(
            Verdict::Unseen { since: Some(WallTime::from_micros(97 * SECOND)) },
            &raft,
            "▲ LEADER ? 3.0s  as srv-2 sees it: no leader · the others may have a leader · ask srv-3",
            "▲ LEADER ? 3.0s  as srv-2 sees it: no leader",
        );
    }
}
