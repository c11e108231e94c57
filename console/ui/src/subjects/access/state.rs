//! Sessions, tokens, policies and auth methods. Never part of the history or of a recording.

use serde::{Deserialize, Serialize};
use shared_api::acl::{Link, NodeIdentity, PolicyStub, ServiceIdentity, TemplatedPolicy};
use shared_api::login::AuthMethod;
use shared_api::session::Session;

use crate::model::panes::Pane;
use crate::model::table_state::TableState;

/// A row of `/v1/acl/tokens`. It has no field for the secret, which the agent lists.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct TokenRow {
    #[serde(rename = "AccessorID")]
    pub accessor: String,
    pub description: String,
    pub policies: Option<Vec<Link>>,
    pub roles: Option<Vec<Link>>,
    pub service_identities: Option<Vec<ServiceIdentity>>,
    pub node_identities: Option<Vec<NodeIdentity>>,
    pub templated_policies: Option<Vec<TemplatedPolicy>>,
    /// Empty unless a login has created it.
    pub auth_method: String,
    pub expiration_time: Option<String>,
}

impl TokenRow {
    /// Its policies, then its roles and identities with their kinds.
    pub fn grants(&self) -> Vec<String> {
        let policies = self.policies.iter().flatten().map(|it| it.name.clone());
        let roles = self.roles.iter().flatten().map(|it| format!("role:{}", it.name));
        let services = self.service_identities.iter().flatten().map(|it| format!("service:{}", it.service));
        let nodes = self.node_identities.iter().flatten().map(|it| format!("node:{}", it.node));
        let templates = self.templated_policies.iter().flatten().map(TemplatedPolicy::label);
        policies.chain(roles).chain(services).chain(nodes).chain(templates).collect()
    }
}

/// The rows of one list, which are found again by their IDs.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Listed<R> {
    pub rows: Vec<R>,
    pub known: bool,
    pub table: TableState<String>,
}

impl<R> Listed<R> {
    pub fn set(&mut self, rows: Vec<R>) {
        (self.rows, self.known) = (rows, true);
        self.table.invalidate();
    }

    fn selected(&self) -> Option<&R> {
        self.rows.get(self.table.selected()?)
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Access {
    pub sessions: Listed<Session>,
    pub tokens: Listed<TokenRow>,
    pub policies: Listed<PolicyStub>,
    pub methods: Listed<AuthMethod>,
}

impl Access {
    /// `None` also if `focus` is another pane.
    pub fn selected_session(&self, focus: Pane) -> Option<&Session> {
        self.sessions.selected().filter(|_| focus == Pane::Sessions)
    }

    /// `None` also if `focus` is another pane.
    pub fn selected_token(&self, focus: Pane) -> Option<&TokenRow> {
        self.tokens.selected().filter(|_| focus == Pane::Tokens)
    }

    pub fn selected_policy(&self) -> Option<&PolicyStub> {
        self.policies.selected()
    }

    pub fn selected_method(&self) -> Option<&AuthMethod> {
        self.methods.selected()
    }
}
