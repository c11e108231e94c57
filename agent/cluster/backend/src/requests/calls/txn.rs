//! The transaction that changes nothing, and the permissions for the reads of any transaction.

use agent_rpc::msgpack::StructWriter;
use agent_runtime::bulk;
use agent_store::command::{TxnError, TxnOutcome, TxnRead, TxnResult};
use agent_store::{Store, TooLarge, Topic};
use serde::{Deserialize, Serialize};
use shared_acl::{Access, Authorizer, Denial, ReadFilter, Resource};

use super::{AskConsul, Attempt, Read, retained};
use crate::requests::consul::{Server, transaction};
use crate::requests::permission::{Permission, reads_key, reads_node, reads_service};
use crate::requests::{Error, ReadOptions, Reply};

/// A transaction that changes nothing. If a HashiCorp client sends one, `agent-consul-rpc` parses it in the same way as
/// a transaction that writes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReadOnlyTxn {
    pub reads: Vec<TxnRead>,
}

impl Read for ReadOnlyTxn {
    type Reply = TxnOutcome;
    const METHOD: &'static str = "Txn.Read";

    fn permission(&self) -> Permission<'_> {
        Permission::PerOperation
    }

    /// This topic is never watched, because a transaction does not block.
    fn topic(&self) -> Topic {
        Topic::KvPrefix(String::new())
    }

    fn run(&self, store: &Store) -> Self::Reply {
        store.read_txn(&self.reads)
    }

    fn filter(&self, store: &Store, token: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        let errors = denied_operations(self.reads.iter().map(|read| may_read(read, token.token())));
        Ok(if errors.is_empty() { readable_results(self.run(store), token) } else { Err(errors) })
    }

    fn weight(&self, store: &Store) -> usize {
        self.reads.iter().map(|read| store.weight_of_read(read)).sum()
    }

    fn index(&self, _: &Store) -> u64 {
        1
    }

    fn check_size(&self, store: &Store) -> Result<(), TooLarge> {
        bulk::run_now(self.weight(store), || store.check_reads(&self.reads))
    }
}

impl ReadOnlyTxn {
    pub(crate) fn arguments(&self, out: StructWriter) -> StructWriter {
        out.field("Ops", &transaction::reads(&self.reads))
    }
}

impl AskConsul for ReadOnlyTxn {
    async fn ask_consul(&self, server: &Server<'_>, options: ReadOptions) -> Attempt<Self> {
        if let Some(outcome) = transaction::invalid_reads(&self.reads) {
            return Ok(Reply::without_index(outcome));
        }
        let arguments = self.arguments(server.caller.read_arguments(options));
        server.ask(Self::METHOD, arguments, transaction::decode_reply).await
    }
}

/// The errors of the operations that are not allowed.
pub(crate) fn denied_operations(decisions: impl Iterator<Item = Result<(), Denial>>) -> Vec<TxnError> {
    (0..).zip(decisions).filter_map(|(op, decision)| Some(TxnError { op, what: decision.err()?.to_string() })).collect()
}

/// Checks the permission for one read of a transaction. Consul filters the results of plain reads, and refuses only
/// comparisons, whose outcome reveals something of the key. For `check-not-exists`, Consul demands the permission to
/// write.
pub(crate) fn may_read(read: &TxnRead, token: &Authorizer) -> Result<(), Denial> {
    match read {
        TxnRead::CheckIndex { key, .. } | TxnRead::CheckSession { key, .. } | TxnRead::CheckNotExists { key } => {
            token.require(Resource::Key, key, Access::Read)
        }
        TxnRead::Invalid(_)
        | TxnRead::Get { .. }
        | TxnRead::GetOrEmpty { .. }
        | TxnRead::GetTree { .. }
        | TxnRead::Node { .. }
        | TxnRead::Service { .. }
        | TxnRead::Check { .. } => Ok(()),
    }
}

/// Removes the results that the token may not read.
pub(crate) fn readable_results(outcome: TxnOutcome, token: &ReadFilter<'_>) -> TxnOutcome {
    Ok(retained(outcome?, |result| match result {
        TxnResult::Kv(entry) => reads_key(token, &entry.key),
        TxnResult::Node(node) => reads_node(token, &node.fields.name),
        TxnResult::Service(service) => reads_service(token, &service.fields.name),
        TxnResult::Check(check) if check.service_name.is_empty() => reads_node(token, &check.node),
        TxnResult::Check(check) => reads_service(token, &check.service_name),
    }))
}
