//! Reads of the store with their topics, in one type, for tests that treat all reads alike.

use std::any::Any;
use std::fmt::{self, Debug};

use crate::command::CheckStatus;
use crate::query::NodeMeta;
use crate::{Store, Topic, fold_name};

pub(super) const ANY_NODE: &NodeMeta = &NodeMeta::new();

pub(super) struct Read {
    pub(super) topic: Topic,
    run: Box<Run>,
}

type Run = dyn Fn(&Store) -> Box<dyn Rows>;

impl Read {
    pub(super) fn new<I>(topic: Topic, run: impl Fn(&Store) -> I + 'static) -> Self
    where
        I: IntoIterator<Item: Debug + PartialEq + 'static>,
    {
        Self { topic, run: Box::new(move |store| Box::new(run(store).into_iter().collect::<Vec<_>>())) }
    }

    /// Runs the read on `store`, and returns the index of its topic and its rows.
    pub(super) fn of(&self, store: &Store) -> (u64, Box<dyn Rows>) {
        (store.index_of(&self.topic), (self.run)(store))
    }
}

impl Debug for Read {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.topic.fmt(out)
    }
}

pub(super) trait Rows: Any + Debug {
    fn count(&self) -> usize;
    fn equals(&self, other: &dyn Rows) -> bool;
}

impl<T: Debug + PartialEq + 'static> Rows for Vec<T> {
    fn count(&self) -> usize {
        self.len()
    }

    fn equals(&self, other: &dyn Rows) -> bool {
        (other as &dyn Any).downcast_ref() == Some(self)
    }
}

pub(super) fn kv_get(key: &'static str) -> Read {
    Read::new(Topic::KvKey(key.to_owned()), move |store| store.kv_entry(key))
}

pub(super) fn kv_list(prefix: &'static str) -> Read {
    Read::new(Topic::KvPrefix(prefix.to_owned()), move |store| store.kv_entries(prefix))
}

pub(super) fn kv_keys(prefix: &'static str, separator: &'static str) -> Read {
    Read::new(Topic::KvPrefix(prefix.to_owned()), move |store| store.kv_keys(prefix, separator))
}

pub(super) fn autopilot() -> Read {
    Read::new(Topic::Autopilot, Store::autopilot)
}

pub(super) fn nodes() -> Read {
    Read::new(Topic::Nodes, |store| store.nodes(ANY_NODE))
}

pub(super) fn services() -> Read {
    Read::new(Topic::Services, |store| store.service_names(ANY_NODE))
}

pub(super) fn node_checks(node: &'static str) -> Read {
    Read::new(Topic::NodeChecks(fold_name(node)), move |store| store.node_checks(node))
}

pub(super) fn checks_in(state: Option<CheckStatus>) -> Read {
    Read::new(Topic::Checks(state), move |store| store.checks_in_state(state, ANY_NODE))
}

pub(super) fn service_nodes(service: &'static str, tag: Option<&'static str>) -> Read {
    Read::new(Topic::ServiceNodes(fold_name(service)), move |store| store.service_nodes(service, tag, ANY_NODE))
}

pub(super) fn service_checks(service: &'static str) -> Read {
    Read::new(Topic::ServiceChecks(fold_name(service)), move |store| store.service_checks(service, ANY_NODE))
}

pub(super) fn service_health(service: &'static str, tag: Option<&'static str>, passing_only: bool) -> Read {
    Read::new(Topic::ServiceHealth(fold_name(service)), move |store| {
        store
            .service_health(service, tag, ANY_NODE)
            .into_iter()
            .filter(move |found| !passing_only || found.is_passing())
    })
}
