//! The body of `/v1/operator/conditions`, which Consul does not have: what is wrong with each agent, as the agent
//! itself reports it.

use serde::{Deserialize, Serialize};
use shared_time::WallTime;

pub const PATH: &str = "/v1/operator/conditions";
/// A check is flapping from this many changes of its status in ten minutes.
pub const FLAPS_MIN: usize = 3;

/// The conditions of a datacenter's agents.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Conditions {
    /// The server that collected the conditions. Empty if no server answered: the list then has only the conditions of
    /// the agent that was asked.
    pub collector: String,
    /// Why no server answered.
    pub error: String,
    /// The conditions, worst first, then by node.
    pub conditions: Vec<Condition>,
    /// The number of conditions left out because an agent's report, the server's table or this response reached its
    /// size limit.
    pub omitted: usize,
    /// The number of agents whose report is current, with or without conditions.
    pub reporting: usize,
    /// The number of live agents that have not reported to the server yet, because the server or they have just
    /// started.
    pub pending: usize,
    /// The number of live agents that keep no conditions: those of Consul.
    pub unsupported: usize,
    /// ACLs have removed conditions, or their subjects and evidence.
    pub filtered: bool,
}

/// One thing that is wrong with one agent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Condition {
    pub node: String,
    #[serde(rename = "Type")]
    pub kind: Kind,
    pub severity: Severity,
    /// The thing that the condition is about, as documented for its [`Kind`]. Empty if that is the agent as a whole, or
    /// if the subject is withheld.
    pub subject: String,
    /// The agent's latest observation, in English. Empty if it is withheld.
    pub evidence: String,
    /// When the condition began, by the clock of the agent that answers the request.
    pub since: WallTime,
    /// How often the agent has observed the condition since it began.
    pub count: u64,
}

/// The severity of a condition. The variants are ordered from worst to mildest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    Critical,
    #[default]
    Warning,
    Advice,
}

impl Severity {
    pub fn word(self) -> &'static str {
        match self {
            Self::Critical => "critical",
            Self::Warning => "warning",
            Self::Advice => "advice",
        }
    }
}

/// Defines [`Kind`]. Each row has one kind of condition, its name in the API and in metrics, and its severity.
macro_rules! kinds {
    ($($(#[$doc:meta])* $kind:ident = $name:literal, $severity:ident;)*) => {
        /// The kind of a condition. The variants are ordered so that causes come before their effects.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        pub enum Kind {
            $($(#[$doc])* #[serde(rename = $name)] $kind,)*
            /// A kind that this version does not know, reported by a later one.
            #[default]
            #[serde(other, rename = "other")]
            Other,
        }

        impl Kind {
            pub const ALL: &[Self] = &[$(Self::$kind),*];

            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$kind => $name,)*
                    Self::Other => "other",
                }
            }

            pub fn severity(self) -> Severity {
                match self {
                    $(Self::$kind => Severity::$severity,)*
                    Self::Other => Severity::Warning,
                }
            }
        }
    };
}

kinds! {
    /// Writes to the data directory fail for lack of space, or are about to. The subject is the directory.
    DiskFull = "disk-full", Critical;
    /// The file system of the data directory, which is the subject, has little room.
    DiskNearlyFull = "disk-nearly-full", Warning;
    /// The agent cannot write to the subject: its data directory, an output of its log or metrics, or an audit log.
    WriteFailed = "write-failed", Warning;
    /// Most or all of the file descriptors that the process may have are open.
    Descriptors = "descriptors", Warning;
    /// The agent's own certificate has expired, or others will refuse it. The subject is its file.
    CertificateInvalid = "certificate-invalid", Critical;
    /// A certificate expires soon, or its renewal is overdue. The subject is its file.
    CertificateExpiring = "certificate-expiring", Warning;
    /// The agent's clock differs from those of the other agents. The server that collects the conditions sets this one.
    ClockSkew = "clock-skew", Warning;
    /// Gossip cannot be decrypted. The subject is the sender's address; it is empty if the agent's own join has failed
    /// for this reason.
    GossipKey = "gossip-key", Warning;
    /// The subject is a member of another datacenter. It is empty if the agent's own join has failed because the
    /// datacenters differ.
    WrongDatacenter = "wrong-datacenter", Warning;
    /// Two agents have the same node ID. The subject is the other agent; it is empty if the agent's own join has failed
    /// because of the conflict.
    NodeIdConflict = "node-id-conflict", Warning;
    /// Two agents have the same node name. The subject is that name.
    NodeNameConflict = "node-name-conflict", Warning;
    /// The subject is a server of another cluster, which the agent keeps out.
    Stranger = "stranger", Warning;
    /// Two running clusters are at the agent's join addresses, or one that is not its own.
    TwoClusters = "two-clusters", Critical;
    /// The name servers of the agent's host are silent, or fail.
    NameServer = "name-server", Warning;
    /// `retry_join` has not succeeded yet. The subject is the pool: `LAN` or `WAN`.
    JoinFailed = "join-failed", Warning;
    /// Probes of the member that is the subject are answered over TCP and not over UDP.
    UdpBlocked = "udp-blocked", Warning;
    /// The member that is the subject is not at the address that it advertises.
    WrongAddress = "wrong-address", Warning;
    /// TLS with another agent fails because a certificate is invalid or missing. The subject is that agent's name or IP
    /// address.
    Tls = "tls", Warning;
    /// Calls to the server that is the subject get no answer. Without a subject, the client knows no server.
    ServerUnreachable = "server-unreachable", Warning;
    /// The agent is alive in the gossip pool, but does not answer the server that collects the conditions. That server
    /// sets this condition.
    Silent = "silent", Warning;
    /// The servers refuse the agent's own token. The subject is `auto_encrypt` if they refuse it a certificate.
    AgentToken = "agent-token", Warning;
    /// The servers refuse the token of a registration. The subject is `service ID` or `check ID`.
    RegistrationToken = "registration-token", Warning;
    /// The catalog lacks changes of this agent for another reason than a token.
    CatalogSync = "catalog-sync", Warning;
    /// Anti-entropy has undone what somebody else wrote to the catalog. The subject is the ID of the service.
    RegistrationUndone = "registration-undone", Warning;
    /// Connections are refused at a limit for each address. The subject is that address.
    ConnectionLimit = "connection-limit", Warning;
    /// Requests are refused at a rate limit. The subject is the configuration key of the limit.
    RateLimit = "rate-limit", Warning;
    /// Work waits or is refused at one of the agent's own limits. The subject is the name of that limit.
    Limit = "limit", Warning;
    /// ACLs refuse the requests of a program again and again. The subject is its address, followed by the accessor ID
    /// of its token and the missing permission if those are known.
    CallerRefused = "caller-refused", Warning;
    /// The requests of a program fail again and again. The subject is their method and endpoint.
    RequestsFailing = "requests-failing", Warning;
    /// DNS returns nothing for the service that is the subject, since its token may not read it. Without a subject, the
    /// token is unknown.
    DnsDenied = "dns-denied", Warning;
    /// DNS finds nothing for the subject, again and again: a service, `NAME.node` or `NAME.query`.
    DnsEmpty = "dns-empty", Warning;
    /// The recursor that is the subject does not answer, or sends queries back.
    Recursor = "recursor", Warning;
    /// The check whose ID is the subject changes its status again and again.
    CheckFlapping = "check-flapping", Warning;
    /// The agent's configuration files have changes that are not in effect. The subject is a file, or a setting that
    /// needs a restart.
    ConfigurationNotApplied = "configuration-not-applied", Warning;
    /// The last run of the watch handler that is the subject has failed.
    WatchFailed = "watch-failed", Warning;
    /// A program asks for the service mesh. The subject is the feature.
    MeshRequested = "mesh-requested", Warning;
    /// The agent logs a warning or an error again and again, and no other kind covers it. The subject is its message.
    RepeatedError = "repeated-error", Warning;
    /// An instance has gone although nobody asked for that. The subject is its service.
    InstanceRemoved = "instance-removed", Advice;
    /// A program looks up the service that is the subject again and again, and gets no instance.
    EmptyLookup = "empty-lookup", Advice;
}

impl Condition {
    /// Clears subject and evidence, which may name services, checks, callers and files, and so must not travel by
    /// gossip. Conditions that explain a broken path to the servers keep both, since only gossip can deliver them then.
    pub fn withhold_names(&mut self) {
        let is_about_path = matches!(
            self.kind,
            Kind::ServerUnreachable | Kind::Tls | Kind::CertificateInvalid | Kind::Descriptors | Kind::Silent
        );
        if !is_about_path {
            self.subject.clear();
            self.evidence.clear();
        }
    }
}
