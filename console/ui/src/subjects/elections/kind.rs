//! The definition of elections, with a column for each voter.

use std::borrow::Cow;

use shared_cluster::election::{Election, ElectionKey, OutageDuration};
use shared_cluster::wording::{self, election_text};
use shared_i18n::t;
use shared_lists::value::Value;
use shared_text::format;

use crate::messages::field::Field;
use crate::messages::{KindId, Screen};
use crate::model::Model;
use crate::model::kind::ObjectKind;
use crate::model::kind::column::Column;
use crate::model::kind::detail::Detail;
use crate::model::kind::lists::Rows;
use crate::model::kind::pane::PaneSpec;
use crate::model::kind::verb::{ListVerb, PastRows};
use crate::model::pane_layout::Layout;
use crate::subjects::members::kind::MEMBERS;
use crate::subjects::raft;
use crate::table::table_state::TableState;

/// The most voters that get a column of their own.
const VOTER_COLUMNS_MAX: usize = 7;

pub static ELECTIONS: ObjectKind = ObjectKind {
    list: Some(&ElectionRows),
    detail: |model| Some(election_detail(model, model.cluster.raft.elections.selected()?)),
    verb: Some(ListVerb {
        // Only a lost quorum or leader gives an exit code, because the list of elections says nothing about spare
        // voters.
        exit_code: |_, status| if status == 3 { 3 } else { 0 },
        missing_permission: |model| {
            (model.cluster.is_refused() && model.cluster.raft.elections.is_empty()).then_some("agent:read")
        },
        past: Some(PastRows::Recording),
        ..ListVerb::new(
            "elections",
            "list the elections with cause and votes\n\
             Exit code: 0, 3 without a leader, 1 on an error.",
        )
    }),
    pane: PaneSpec {
        draw: raft::view::elections,
        height: |model| raft::kind::heights(model).elections,
        overhead: |_, _| 3,
        is_refreshed_while_hidden: true,
        refreshed: |model, _, _| model.cluster.raft.elections.preselect(model.cluster.raft.observed.has_leader()),
        ..PaneSpec::DEFAULT
    },
    ..ObjectKind::new(KindId::Elections, Screen::Raft, || t!("elections"))
};

pub(super) struct ElectionRows;

impl Rows for ElectionRows {
    type Row = Election;
    type Key = ElectionKey;

    const COLUMNS: &'static [Column<Election>] = &[
        Column::<Election>::new("TERM", &["term"], (4, 9), |_, row| Value::Count(row.term)).strong().number(),
        Column::<Election>::new("AT", &["at"], (8, 12), |_, row| Value::DateTime(row.at)).time(),
        Column::<Election>::new("CAND.", &["candidate"], (6, 16), |_, row| row.candidate.as_str().into()).shrinks(),
        Column::<Election>::new("CAUSE", &["cause"], (12, 30), |model, row| match row.cause.as_str() {
            "" => Value::Unknown,
            cause if model.setup.is_headless => Value::prose(election_text::cause(cause)),
            cause => Value::prose(election_text::brief_cause(cause)),
        })
        .more(|row| Value::prose(election_text::cause(&row.cause)))
        .shrinks()
        .grows(),
        vote::<0>(),
        vote::<1>(),
        vote::<2>(),
        vote::<3>(),
        vote::<4>(),
        vote::<5>(),
        vote::<6>(),
        Column::<Election>::new("TALLY", &["tally"], (5, 5), |_, row| {
            Value::known(row.granted_votes(), |n| Value::Count(n.into()))
        })
        .number(),
        Column::<Election>::new("NEED", &["need"], (4, 4), |_, row| Value::known(row.need, |n| Value::Count(n.into())))
            .number()
            .rank(4),
        Column::<Election>::new("RESULT", &["result"], (9, 9), |_, row| wording::outcome_word(row.outcome).0.into())
            .mark(|_, row| Some(wording::outcome_word(row.outcome).1)),
        Column::<Election>::new("NO WRITES", &["no_writes"], (6, 9), |_, row| match row.outage {
            Some(OutageDuration::Millis(ms)) => Value::Millis(ms),
            Some(OutageDuration::Unknown) => Value::Unknown,
            None => Value::Inapplicable,
        })
        .title(|model| Some(if model.layout() == Layout::Wide { "NO WRITES" } else { "OUTAGE" }.into()))
        .duration()
        .rank(2),
    ];
    /// The list keeps the order of its data, in which the newest election comes first.
    const SORT: Option<usize> = None;
    const CHANGES_OFTEN: bool = true;

    fn table(model: &Model) -> &TableState<ElectionKey> {
        &model.cluster.raft.elections.table
    }

    fn table_mut(model: &mut Model) -> &mut TableState<ElectionKey> {
        &mut model.cluster.raft.elections.table
    }

    fn count(model: &Model) -> usize {
        model.cluster.raft.elections.len()
    }

    fn row(model: &Model, at: usize) -> Option<&Election> {
        model.cluster.raft.elections.newest().nth(at)
    }

    fn key(row: &Election) -> ElectionKey {
        row.key()
    }

    fn is(row: &Election, key: &ElectionKey) -> bool {
        row.key() == *key
    }

    fn prepare(model: &mut Model) {
        model.cluster.raft.elections.voters = voters(model);
    }
}

/// The column with the answer of the voter at the position `AT`.
const fn vote<const AT: usize>() -> Column<Election> {
    fn voter<const AT: usize>(model: &Model) -> Option<Cow<'_, str>> {
        Some(model.cluster.raft.elections.voters.get(AT)?.into())
    }
    Column::<Election>::new("", &["vote"], (3, 9), |model, row| match model.cluster.raft.elections.voters.get(AT) {
        Some(voter) => wording::vote_answer_word(row.votes.get(voter).copied()).into(),
        None => Value::Empty,
    })
    .shrinks()
    .title(voter::<AT>)
    .rank(3)
}

/// The names of all voters in the Raft configuration or in any election.
fn voters(model: &Model) -> Vec<String> {
    let raft = &model.cluster.raft;
    let mut names: Vec<String> = raft.peers.iter().map(|peer| peer.node.clone()).filter(|n| !n.is_empty()).collect();
    for election in raft.elections.newest() {
        for voter in election.votes.keys() {
            if !names.contains(voter) {
                names.push(voter.clone());
            }
        }
    }
    names.sort();
    names.truncate(VOTER_COLUMNS_MAX);
    names
}

pub(crate) fn election_detail(model: &Model, election: &Election) -> Detail {
    let cause = if election.cause.is_empty() { "?" } else { election.cause.as_str() };
    let fields = vec![
        Field::new(t!("candidate"), &election.candidate).linked(MEMBERS.object(&election.candidate)),
        Field::new(t!("at"), format::when(election.at, model.cluster.now, model.setup.utc_offset_s)),
        Field::new(t!("cause"), cause),
        Field::new(t!("tally"), election_text::tally(election.granted_votes(), election.need)),
        Field::new(t!("result"), wording::outcome_word(election.outcome).0),
        Field::new(t!("no leader"), wording::outage(election.outage)),
    ];
    let mut detail = Detail::new(t!("Election of term {term}", term = election.term), fields);
    for (voter, answer) in &election.votes {
        detail.push(Field::new(t!("vote"), format!("{voter} {}", wording::vote_answer_word(Some(*answer)))));
    }
    if !election.steps.is_empty() {
        detail.begin_section();
    }
    for step in &election.steps {
        let at = format::clock_millis(step.at, model.setup.utc_offset_s);
        detail.push(Field::new(&at, format!("{}  {}", step.node, step.text)));
    }
    detail
}
