//! Parses the operations of a transaction, and finds the errors that Consul reports before it tries any of them.

use agent_store::command::{Deregistration, KvCommand, LockFields, NodeFields, TxnOp, TxnRead};
use bytes::Bytes;
use shared_api::txn::TxnError;
use shared_go::unmarshal::{Decoding, Fields, GoType, INDEX, JsonError, Struct, TEXT, TEXT_MAP, field, parse_list};

use super::service_schema::{ENTERPRISE, LOCALITY, PEERING};
use super::{DefinitionError, catalog};

const OPERATIONS_MAX: usize = 128;

static OPERATIONS: GoType = GoType::List("api.TxnOps", &GoType::Struct(&OPERATION));

static OPERATION: Struct = Struct {
    name: "TxnOp",
    go_type: "api.TxnOp",
    decoding: Decoding::Inline,
    fields: &[
        field("KV", GoType::Struct(&KV)),
        field("Node", GoType::Struct(&NODE)),
        field("Service", GoType::Struct(&SERVICE)),
        field("Check", GoType::Struct(&CHECK)),
    ],
};

static KV: Struct = Struct {
    name: "KVTxnOp",
    go_type: "api.KVTxnOp",
    decoding: Decoding::Inline,
    fields: &[
        field("Verb", GoType::Text("api.KVOp")),
        field("Key", TEXT),
        field("Value", GoType::Bytes),
        field("Flags", INDEX),
        field("Index", INDEX),
        field("Session", TEXT),
        field("Namespace", TEXT),
        field("Partition", ENTERPRISE),
    ],
};

static NODE: Struct = Struct {
    name: "NodeTxnOp",
    go_type: "api.NodeTxnOp",
    decoding: Decoding::Inline,
    fields: &[field("Verb", GoType::Text("api.NodeOp")), field("Node", GoType::Struct(&NODE_FIELDS))],
};

static NODE_FIELDS: Struct = Struct {
    name: "Node",
    go_type: "api.Node",
    decoding: Decoding::Inline,
    fields: &[
        field("ID", TEXT),
        field("Node", TEXT),
        field("Address", TEXT),
        field("Datacenter", TEXT),
        field("TaggedAddresses", TEXT_MAP),
        field("Meta", TEXT_MAP),
        field("Partition", ENTERPRISE),
        field("PeerName", PEERING),
        field("Locality", GoType::Struct(&LOCALITY)),
        field("CreateIndex", INDEX),
        field("ModifyIndex", INDEX),
    ],
};

static SERVICE: Struct = Struct {
    name: "ServiceTxnOp",
    go_type: "api.ServiceTxnOp",
    decoding: Decoding::Inline,
    fields: &[
        field("Verb", GoType::Text("api.ServiceOp")),
        field("Node", TEXT),
        field("Service", GoType::Struct(&super::service_schema::CATALOG_SERVICE)),
    ],
};

static CHECK: Struct = Struct {
    name: "CheckTxnOp",
    go_type: "api.CheckTxnOp",
    decoding: Decoding::Inline,
    fields: &[field("Verb", GoType::Text("api.CheckOp")), field("Check", GoType::Struct(&catalog::CHECK))],
};

#[derive(Debug, Default, PartialEq)]
pub struct Transaction {
    pub operations: Vec<TxnOp>,
    /// Errors that end the transaction before any operation is tried.
    pub errors: Vec<TxnError>,
    /// Whether Consul runs the transaction as a read-only query, with the parameters and response headers of a query.
    pub is_query: bool,
}

/// An operation, or the error that prevents the whole transaction.
type Parsed = Result<TxnOp, DefinitionError>;

/// Why a request body is not a valid transaction.
#[derive(Debug, thiserror::Error)]
pub enum BodyError {
    #[error("Failed to parse body: {0}")]
    Json(#[from] JsonError),
    #[error("Failed to parse body: {0}")]
    Value(#[from] shared_go::base64::Error),
    #[error("Transaction contains too many operations ({0} > {OPERATIONS_MAX})")]
    TooManyOperations(usize),
}

pub fn parse(body: &[u8], datacenter: &str) -> Result<Transaction, BodyError> {
    let list = parse_list(body, &OPERATIONS)?;
    if list.len() > OPERATIONS_MAX {
        return Err(BodyError::TooManyOperations(list.len()));
    }
    let mut transaction = Transaction { is_query: true, ..Transaction::default() };
    for fields in list {
        let value = fields.get("KV").and_then(|kv| kv["Value"].as_str()).unwrap_or_default();
        let value = shared_go::base64::decode(value.as_bytes())?;
        transaction.add(fields, value.into(), datacenter);
    }
    Ok(transaction)
}

impl Transaction {
    /// Adds an operation; `value` is the value of its key. Consul: if an operation has several parts, the first is
    /// used, and an operation without any is skipped.
    pub fn add(&mut self, mut fields: Fields, value: Bytes, datacenter: &str) {
        let (parsed, is_query) = if let Some(kv) = fields.take_object("KV") {
            let verb = kv.str("Verb");
            (parse_kv(&kv, verb, value), !is_kv_write(verb))
        } else if let Some(node) = fields.take_object("Node") {
            (parse_node(&node, datacenter), node.text("Verb") == GET)
        } else if let Some(service) = fields.take_object("Service") {
            (parse_service(&service), service.text("Verb") == GET)
        } else if let Some(check) = fields.take_object("Check") {
            (parse_check(&check), check.text("Verb") == GET)
        } else {
            return;
        };
        let op_index = self.operations.len();
        self.is_query &= is_query;
        self.operations.push(parsed.unwrap_or_else(|error| {
            self.errors.push(TxnError { op_index, what: error.to_string() });
            invalid(error.to_string())
        }));
    }
}

const GET: &str = "get";

/// Returns an operation that fails with `reason` when the transaction reaches it.
fn invalid(reason: impl Into<String>) -> TxnOp {
    TxnOp::Read(TxnRead::Invalid(reason.into()))
}

fn unknown_verb(kind: &str, verb: &str) -> DefinitionError {
    DefinitionError::Invalid(format!("unknown {kind} operation: {verb}"))
}

/// Whether a KV verb makes its transaction a write. As in Consul, an unknown verb does not.
fn is_kv_write(verb: &str) -> bool {
    matches!(verb, "set" | "cas" | "lock" | "unlock" | "delete" | "delete-cas" | "delete-tree")
}

pub fn parse_kv(fields: &Fields, verb: &str, value: Bytes) -> Parsed {
    let key = fields.text("Key");
    let session = fields.text("Session");
    let flags = fields.number("Flags");
    let index = fields.number("Index");
    if key.is_empty() && verb != "delete-tree" {
        return Err(DefinitionError::Invalid("Must provide key".to_owned()));
    }
    let command = match verb {
        GET => return Ok(TxnOp::Read(TxnRead::Get { key })),
        "get-or-empty" => return Ok(TxnOp::Read(TxnRead::GetOrEmpty { key })),
        "get-tree" => return Ok(TxnOp::Read(TxnRead::GetTree { prefix: key })),
        "check-index" => return Ok(TxnOp::Read(TxnRead::CheckIndex { key, index })),
        "check-session" => return Ok(TxnOp::Read(TxnRead::CheckSession { key, session })),
        "check-not-exists" => return Ok(TxnOp::Read(TxnRead::CheckNotExists { key })),
        "set" => KvCommand::Set { key, value, flags },
        "cas" => KvCommand::Cas { key, value, flags, index },
        "delete" => KvCommand::Delete { key },
        "delete-cas" => KvCommand::DeleteCas { key, index },
        "delete-tree" => KvCommand::DeleteTree { prefix: key },
        "lock" | "unlock" if session.is_empty() => return Ok(invalid("missing session")),
        "lock" | "unlock" => match agent_backend::id::parse(&session, "session") {
            Ok(session) if verb == "lock" => KvCommand::Lock(Box::new(LockFields { key, value, flags, session })),
            Ok(session) => KvCommand::Unlock(Box::new(LockFields { key, value, flags, session })),
            Err(error) if verb == "lock" => return Ok(invalid(error.to_string())),
            Err(_) => {
                let reason = format!("failed to unlock key {key:?}, lock isn't held, or is held by another session");
                return Ok(invalid(reason));
            }
        },
        _ => return Err(unknown_verb("KV", verb)),
    };
    Ok(TxnOp::Kv(command))
}

fn parse_node(fields: &Fields, datacenter: &str) -> Parsed {
    let verb = fields.text("Verb");
    let fields = fields.object("Node").unwrap_or_default();
    let id = fields.text("ID");
    let name = fields.text("Node");
    let id_fault = catalog::node_id_error(&id);
    if verb == GET {
        return Ok(match id_fault {
            Some(reason) => invalid(format!("node lookup by ID failed, wrong UUID: {reason} for '{id}'")),
            None => TxnOp::Read(TxnRead::Node { id, name }),
        });
    }
    if name.is_empty() {
        return Err(DefinitionError::Invalid("Must provide node".to_owned()));
    }
    if let Some(reason) = id_fault {
        return Err(DefinitionError::Invalid(format!("Bad node ID: {reason}")));
    }
    let given = fields.text("Datacenter");
    let node = NodeFields {
        name: name.clone(),
        id,
        address: fields.text("Address"),
        datacenter: if given.is_empty() { datacenter.to_owned() } else { given },
        tagged_addresses: fields.text_map("TaggedAddresses"),
        meta: fields.text_map("Meta"),
        locality: catalog::locality(&fields),
        empty_maps: catalog::empty_maps(&fields, "Meta"),
    };
    Ok(match (write_of(&verb), condition(&verb, &fields)) {
        (Some(Write::Set), index) => TxnOp::Node { node: Box::new(node), index },
        (Some(Write::Delete), index) => TxnOp::Deregister { what: Deregistration::Node { node: name }, index },
        (None, _) => return Err(unknown_verb("node", &verb)),
    })
}

fn parse_service(fields: &Fields) -> Parsed {
    let verb = fields.text("Verb");
    let node = fields.text("Node");
    let fields = fields.object("Service").unwrap_or_default();
    let id = fields.text("ID");
    if verb == GET {
        return Ok(TxnOp::Read(TxnRead::Service { node, id }));
    }
    let index = condition(&verb, &fields);
    Ok(match write_of(&verb) {
        Some(Write::Set) => {
            let service = Box::new(catalog::service(&fields)?);
            match catalog::service_meta_error(&node, &service) {
                Some(reason) => invalid(reason),
                None => TxnOp::Service { node, service, index },
            }
        }
        Some(Write::Delete) => {
            let service_id =
                if id.is_empty() { fields.text("Service") } else { catalog::service_name_and_id(&fields)?.1 };
            TxnOp::Deregister { what: Deregistration::Service { node, service_id }, index }
        }
        None => return Err(unknown_verb("service", &verb)),
    })
}

fn parse_check(fields: &Fields) -> Parsed {
    let verb = fields.text("Verb");
    let fields = fields.object("Check").unwrap_or_default();
    let node = fields.text("Node");
    let id = fields.text("CheckID");
    if verb == GET {
        return Ok(TxnOp::Read(TxnRead::Check { node, id }));
    }
    let check_id = if id.is_empty() { fields.text("Name") } else { id };
    let index = condition(&verb, &fields);
    Ok(match write_of(&verb) {
        Some(Write::Set) if check_id.is_empty() => invalid("failed inserting check: object missing primary index"),
        Some(Write::Set) => match catalog::check(&fields, &node) {
            Ok(check) => TxnOp::Check { node, check: Box::new(check), index },
            Err(error) => invalid(error.to_string()),
        },
        Some(Write::Delete) => TxnOp::Deregister { what: Deregistration::Check { node, check_id }, index },
        None => return Err(unknown_verb("check", &verb)),
    })
}

enum Write {
    Set,
    Delete,
}

fn write_of(verb: &str) -> Option<Write> {
    match verb {
        "set" | "cas" => Some(Write::Set),
        "delete" | "delete-cas" => Some(Write::Delete),
        _ => None,
    }
}

/// Returns the modify index that a `cas` or `delete-cas` operation requires its object to have. `None` for other verbs.
fn condition(verb: &str, fields: &Fields) -> Option<u64> {
    matches!(verb, "cas" | "delete-cas").then(|| fields.number("ModifyIndex"))
}
