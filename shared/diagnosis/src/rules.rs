//! The table of rules: their IDs, their functions, and the conditions that they report.

use std::fmt;

use serde::Serialize;
use shared_api::conditions::Kind;

use super::{
    Facts, Finding, backups, catalog, checks, deletions, federation, gossip, hosts, instances, interruptions, locks,
    log, paths, proportions, quorum, repetitions, replicas, requests, security, servers, settings, zones,
};

/// Defines [`Rule`] by one row for each: `Name = "id", function => kinds of conditions`.
macro_rules! rules {
    ($($rule:ident = $id:literal $(, $find:path)? $(=> $($kind:ident)|+)?;)*) => {
        /// A rule of the doctor. Findings of one severity are sorted in this order, which puts causes before their
        /// effects.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
        pub enum Rule {
            $(#[serde(rename = $id)] $rule,)*
            /// Something that the doctor could not check.
            #[default]
            #[serde(rename = "not-checked")]
            NotChecked,
        }

        impl Rule {
            pub const ALL: &[Self] = &[$(Self::$rule),*];

            /// The ID of the rule. It must never change, because scripts compare it.
            pub fn id(self) -> &'static str {
                match self {
                    $(Self::$rule => $id,)*
                    Self::NotChecked => "not-checked",
                }
            }

            pub(super) fn of(kind: Kind) -> Self {
                match kind {
                    $($($(Kind::$kind)|+ => Self::$rule,)?)*
                }
            }

            /// The rule's findings from the facts alone. Those from the agents' conditions are added separately.
            pub(super) fn find(self, facts: &Facts<'_>) -> Vec<Finding> {
                match self {
                    $($(Self::$rule => $find(facts),)?)*
                    _ => Vec::new(),
                }
            }
        }
    };
}

rules! {
    DiskNearlyFull = "disk-nearly-full", hosts::disk_nearly_full => DiskFull | DiskNearlyFull;
    WriteFailed = "write-failed" => WriteFailed;
    DescriptorsNearLimit = "descriptors-near-limit", hosts::descriptors_near_limit => Descriptors;
    CertificateExpiring = "certificate-expiring", security::certificates => CertificateInvalid | CertificateExpiring;
    ClockSkew = "clock-skew", hosts::clock_skew => ClockSkew;
    GossipKeyMismatch = "gossip-key-mismatch" => GossipKey;
    WrongDatacenter = "wrong-datacenter" => WrongDatacenter;
    DuplicateIdentity = "duplicate-identity", gossip::duplicates => NodeIdConflict | NodeNameConflict;
    TlsMismatch = "tls-mismatch" => Tls;
    BootstrapWaiting = "bootstrap-waiting", quorum::bootstrap_waiting;
    NoLeader = "no-leader", quorum::no_leader;
    TwoLeaders = "two-leaders", quorum::two_leaders;
    StateDiffers = "state-differs", replicas::state_differs;
    TwoClusters = "two-clusters" => TwoClusters;
    ServerOfAnotherCluster = "server-of-another-cluster" => Stranger;
    DnsRecursorFailing = "dns-recursor-failing" => NameServer | Recursor;
    JoinFailed = "join-failed" => JoinFailed;
    LoopbackAdvertised = "loopback-advertised", gossip::loopback_advertised;
    AdvertisedAddressUnreachable = "advertised-address-unreachable", gossip::wrong_address => WrongAddress;
    GossipUdpBlocked = "gossip-udp-blocked", gossip::udp_blocked => UdpBlocked;
    AgentTokenRefused = "agent-token-refused" => AgentToken;
    ConnectionLimit = "connection-limit" => ConnectionLimit;
    RateLimit = "rate-limit" => RateLimit;
    Limit = "limit" => Limit;
    SlowDisk = "slow-disk", hosts::slow_disk;
    NoKnownServers = "no-known-servers", servers::no_known_servers;
    ServerUnreachable = "server-unreachable", servers::unreachable;
    MemberFailed = "member-failed", gossip::failed;
    NoFailureTolerance = "no-failure-tolerance", quorum::no_failure_tolerance;
    DeadRaftPeer = "dead-raft-peer", servers::dead_peer;
    FollowerLagging = "follower-lagging", servers::lagging;
    MembershipMismatch = "membership-mismatch", gossip::mismatch;
    PathFailed = "path-failed", paths::failed => ServerUnreachable;
    AgentSilent = "agent-silent" => Silent;
    ServiceNotSynced = "service-not-synced", catalog::service_not_synced => RegistrationToken | CatalogSync;
    NodeNotSynced = "node-not-synced", catalog::node_not_synced;
    CheckFlapping = "check-flapping", checks::flapping => CheckFlapping;
    LockFlapping = "lock-flapping", locks::flapping;
    ServiceDown = "service-down", checks::services_down;
    DnsDenied = "dns-denied", paths::dns_denied => DnsDenied;
    DnsMismatch = "dns-mismatch", paths::dns_mismatch;
    ServiceAddressUnusable = "service-address-unusable", paths::bad_addresses;
    QueryEmpty = "query-empty", paths::empty_queries;
    MeshRequested = "mesh-requested", settings::mesh_requested => MeshRequested;
    CheckFailing = "check-failing", checks::failing;
    ConfigurationNotApplied = "configuration-not-applied" => ConfigurationNotApplied;
    DatacenterUnreachable = "datacenter-unreachable", federation::unreachable;
    WanMemberFailed = "wan-member-failed", federation::failed_servers;
    DatacenterOneWay = "datacenter-one-way", federation::one_way;
    TwoPrimaries = "two-primaries", federation::primaries;
    ReplicationStalled = "replication-stalled", federation::stalled;
    BindingRuleBindsNothing = "binding-rule-binds-nothing", security::binding_rules;
    CallerRefused = "caller-refused" => CallerRefused;
    RequestsFailing = "requests-failing" => RequestsFailing;
    WatchFailed = "watch-failed" => WatchFailed;
    RegistrationUndone = "registration-undone" => RegistrationUndone;
    SilentRemoval = "silent-removal" => InstanceRemoved;
    RequestFindsNothing = "request-finds-nothing", requests::empty => DnsEmpty | EmptyLookup;
    TooManyRecords = "too-many-records", proportions::too_many;
    HeavyLoad = "heavy-load", proportions::heavy_load;
    PathSlow = "path-slow", paths::slow;
    ChangeRepeats = "change-repeats", repetitions::find;
    RecentInterruption = "recent-interruption", interruptions::find;
    RecentDeletion = "recent-deletion", deletions::find;
    OrphanedCatalogEntry = "orphaned-catalog-entry", catalog::orphans;
    TimingWidened = "timing-widened", quorum::timing_widened;
    BackupNotOnAllServers = "backup-not-on-all-servers", backups::not_on_all_servers;
    BackupFailing = "backup-failing", backups::failing;
    BackupOverdue = "backup-overdue", backups::overdue;
    AuditEventsLost = "audit-events-lost", hosts::audit_events_lost;
    FrequentElections = "frequent-elections", quorum::frequent_elections;
    WrongSuspicions = "wrong-suspicions", gossip::wrong_suspicions;
    CheckPassesWrongly = "check-passes-wrongly", instances::doubtful_checks;
    SettingsDiffer = "settings-differ", settings::differing;
    InstancesDiffer = "instances-differ", instances::differing;
    ServiceUnchecked = "service-unchecked", instances::unchecked;
    HttpNotOnLoopback = "http-not-on-loopback", settings::http_not_on_loopback;
    EvenVoters = "even-voters", quorum::even_voters;
    SingleZone = "single-zone", zones::single_zone;
    BootstrapFlag = "bootstrap-flag", quorum::bootstrap_flag;
    ServerLeavesOnStop = "server-leaves-on-stop", servers::leave_on_stop;
    VersionSkew = "version-skew", gossip::version_skew;
    KeyringRotationUnfinished = "keyring-rotation-unfinished", security::keyring;
    TokenExpiring = "token-expiring", security::tokens;
    ScriptChecksOpen = "script-checks-open", security::script_checks;
    AccessWithoutToken = "access-without-token", security::tokenless_access;
    Unprotected = "unprotected", security::unprotected;
    LargeValue = "large-value", catalog::large_values;
    NodeNameInvalid = "node-name-invalid", gossip::invalid_names;
    MemberLeft = "member-left", gossip::left;
    UnknownCondition = "unknown-condition" => Other;
    LogError = "log-error", log::unexplained => RepeatedError;
    LogRepeats = "log-repeats", log::loops;
}

impl Rule {
    /// Whether a healthy cluster also passes through this state, so that a single observation does not prove a problem.
    pub fn is_transient(self) -> bool {
        let of_raft = [Self::NoLeader, Self::TwoLeaders, Self::NoFailureTolerance, Self::FollowerLagging];
        let of_servers = [Self::NoKnownServers, Self::ServerUnreachable, Self::DeadRaftPeer, Self::MembershipMismatch];
        let of_catalog = [Self::ServiceNotSynced, Self::NodeNotSynced, Self::OrphanedCatalogEntry];
        let of_services = [Self::ServiceDown, Self::QueryEmpty];
        [&of_raft[..], &of_servers, &of_catalog, &of_services].iter().any(|rules| rules.contains(&self))
    }

    /// Whether the rule warns of harm that is still to come. Such a warning explains no other finding, and is sorted
    /// after the other warnings.
    pub(super) fn is_forecast(self) -> bool {
        matches!(self, Self::DiskNearlyFull | Self::CertificateExpiring)
    }
}

impl fmt::Display for Rule {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.id())
    }
}
