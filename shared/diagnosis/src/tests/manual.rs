//! Generates the tables of `assets/docs/findings.md`. `UPDATE_DOCS=1 cargo test -p shared-diagnosis` rewrites them.
//!
//! IDs, the severities and fixes of conditions, and each threshold in braces come from the code. The other words are
//! here, so that the binaries do not carry them.

use shared_api::conditions::Severity::{Advice, Critical, Warning};
use shared_api::conditions::{Conditions, FLAPS_MIN, Kind, Severity};
use shared_testing::{assert_sections, table};

use super::healthy;
use crate::{
    Facts, REMEMBERED_US, Rule, SECOND_US, catalog, checks, gossip, hosts, log, paths, proportions, quorum, remedies,
    repetitions, security,
};

/// A rule, its usual severity, when it is found, and the fix.
type FindingRow = (Rule, Severity, &'static str, &'static str);
/// A kind of condition, its subject, and when it is set.
type ConditionRow = (Kind, &'static str, &'static str);

/// The rules that have a function. The others only report conditions, and are named in those rows.
const FINDINGS: &[FindingRow] = &[
    (
        Rule::BootstrapWaiting,
        Critical,
        "No cluster has been bootstrapped: servers are missing, differ in `bootstrap_expect`, or cannot reach port 8300.",
        "Start and join the missing servers, give all the same `bootstrap_expect`, and open port 8300; see [No leader](troubleshooting.md#no-leader).",
    ),
    (
        Rule::NoLeader,
        Critical,
        "There is no quorum, or no server wins an election.",
        "Start the missing servers, or open port 8300 between them; see [No leader](troubleshooting.md#no-leader).",
    ),
    (
        Rule::TwoLeaders,
        Critical,
        "Agents of one gossip pool follow different leaders.",
        "Keep one cluster, and rebuild the servers of the other; see [Split brain](troubleshooting.md#split-brain).",
    ),
    (
        Rule::StateDiffers,
        Critical,
        "Servers have different data at the same Raft index.",
        "Rebuild the server that differs from the majority; see [Compare replicas](operations.md#compare-replicas).",
    ),
    (
        Rule::ReplicationStalled,
        Critical,
        "A secondary datacenter has not replicated the primary's ACLs yet, or its last attempt failed.",
        "Give its servers a path to the primary, and a [replication token](federation.md#acls).",
    ),
    (
        Rule::DiskNearlyFull,
        Warning,
        "A data directory, or a Consul server's root file system, is {DISK_PERCENT_MAX} % full with less than {DISK_GIB_ENOUGH} GiB free. Critical on a server with less than {DISK_MIB_MIN} MiB.",
        "Make room.",
    ),
    (
        Rule::DescriptorsNearLimit,
        Warning,
        "80 % of the file descriptors are open. Consul reports them only with Prometheus metrics.",
        "Raise `LimitNOFILE`, or find the application that keeps so many connections.",
    ),
    (
        Rule::CertificateExpiring,
        Warning,
        "A certificate expires within {CERTIFICATE_NOTICE_DAYS} days. Critical once it has expired.",
        "[Renew it](security.md#renew-the-certificates).",
    ),
    (
        Rule::ClockSkew,
        Warning,
        "An agent's clock is {CLOCK_SKEW_SECONDS} s or more from the median of all agents.",
        "Run NTP on that host.",
    ),
    (
        Rule::DuplicateIdentity,
        Warning,
        "Two agents have one name or node ID, or the catalog reserves a member's name for another node ID.",
        "Change one `node_name`, [reset the cloned host](troubleshooting.md#a-host-was-cloned), or deregister the old node. A host that replaces a failed one needs nothing: it takes over the name after about 30 s.",
    ),
    (
        Rule::LoopbackAdvertised,
        Warning,
        "A member advertises a loopback address, while others have addresses in the network.",
        "Set its `bind_addr` or `advertise_addr` to an address of its network.",
    ),
    (
        Rule::AdvertisedAddressUnreachable,
        Warning,
        "Probes do not reach a member at its advertised address.",
        "Correct its `advertise_addr`, and open port 8301.",
    ),
    (
        Rule::GossipUdpBlocked,
        Warning,
        "A member answers probes only over TCP.",
        "Open UDP port 8301 in both directions.",
    ),
    (
        Rule::SlowDisk,
        Warning,
        "Syncs of the Raft log average {SLOW_SYNC_MS} ms over 10 seconds, or one took a second.",
        "Give the Raft log a faster disk, or one of its own.",
    ),
    (
        Rule::NoKnownServers,
        Warning,
        "A client gets no answer from any server.",
        "Join it to a server, and open port 8300; see [A client has no servers](troubleshooting.md#a-client-has-no-servers).",
    ),
    (
        Rule::ServerUnreachable,
        Warning,
        "A server is down or cut off, or fewer than `bootstrap_expect` remain.",
        "Start it, and open ports 8300 and 8301 in both directions; or [add another](operations.md#add-a-server).",
    ),
    (
        Rule::MemberFailed,
        Warning,
        "A member has [failed](failures.md#how-soon-a-member-fails). Advice while it is only suspect or leaving.",
        "Start it, or open port 8301. If it is gone for good, run `agent force-leave NODE`.",
    ),
    (
        Rule::NoFailureTolerance,
        Warning,
        "The next failure of a server ends the quorum. Advice in a cluster of one server.",
        "Bring back the missing servers before you restart another, or run three or five.",
    ),
    (
        Rule::DeadRaftPeer,
        Warning,
        "A Raft peer has failed, has left, or is no gossip member.",
        "If it will not return, run `agent operator raft remove-peer -id=ID`.",
    ),
    (
        Rule::FollowerLagging,
        Warning,
        "A follower answers, but [autopilot](failures.md#autopilot) reports it as unhealthy.",
        "Check its disk, its CPU and its link to the leader; `console get raft` shows whether it catches up.",
    ),
    (
        Rule::MembershipMismatch,
        Warning,
        "Raft, the catalog and gossip, or two servers, list different members.",
        "Open ports 8300 and 8301, and join the missing agent. The leader's log says why it cannot reconcile the lists.",
    ),
    (
        Rule::PathFailed,
        Warning,
        "A request to the servers, a probe or a sync with the catalog [fails](doctor.md#paths).",
        "Open the port that the finding names, and compare the TLS settings of both ends.",
    ),
    (
        Rule::ServiceNotSynced,
        Warning,
        "The catalog lacks an agent's service, or the status of its check.",
        "Restore the agent's contact with the servers, or register with a token that has `service:write`.",
    ),
    (
        Rule::NodeNotSynced,
        Warning,
        "A client has never written its node, or an application has overwritten it.",
        "Give the client an agent token with `node:write`, and open port 8300. Let applications register at `/v1/agent/service`.",
    ),
    (
        Rule::CheckFlapping,
        Warning,
        "A check has changed its status {FLAPS_MIN} times within 10 minutes.",
        "If the instance was healthy, raise the check's `timeout` or TTL, or set `failures_before_critical`.",
    ),
    (
        Rule::LockFlapping,
        Warning,
        "Within 10 minutes, a lock has [changed hands](console-reference.md#locks) {FLAPS_MIN} times after its holder lost it, or 10 times without a known release. Advice from 10 handovers of any kind.",
        "Renew the sessions earlier, raise their TTL, or bind them to fewer checks. A lock for short jobs needs nothing.",
    ),
    (
        Rule::ServiceDown,
        Warning,
        "All instances of a service are critical, and not all of them because of maintenance. Advice in the first {LONG_CRITICAL_SECONDS} s of a new service that nobody looks up.",
        "Repair the instances, or correct their check.",
    ),
    (
        Rule::DnsDenied,
        Warning,
        "The token for DNS lacks `node:read` or `service:read`. Advice if the agent has had no query, or if the doctor cannot tell whether `acl.tokens.dns` is set, as with Consul 1.17 or later.",
        "Set `acl.tokens.dns` to a token with both permissions.",
    ),
    (
        Rule::DnsMismatch,
        Warning,
        "DNS does not answer, or its answer differs from the healthy instances. A wrong answer may be only advice at an agent that gets no queries.",
        "Open the DNS port. `console dns SERVICE` explains each instance; see [A service is missing in DNS](troubleshooting.md#a-service-is-missing-in-dns).",
    ),
    (
        Rule::ServiceAddressUnusable,
        Warning,
        "An instance's address is invalid, or is a loopback address of a service that does not run on every host. Advice if several instances share address and port, if the port is closed, or if no node is in that private network.",
        "Register each instance once, with an address that others reach.",
    ),
    (
        Rule::QueryEmpty,
        Warning,
        "A prepared query fails, or finds nothing. Advice if its service has no passing instance anyway.",
        "Compare its service, tags, token and failover with the catalog.",
    ),
    (
        Rule::DatacenterUnreachable,
        Warning,
        "A datacenter does not answer within 1.5 seconds.",
        "Open port 8300 of its servers, or [remove it](operations.md#remove-a-datacenter).",
    ),
    (
        Rule::DatacenterOneWay,
        Warning,
        "Requests between two datacenters work in only one direction. The doctor sees this only if it reaches the HTTP port of a server in the other one.",
        "Open port 8300 between their servers in both directions.",
    ),
    (
        Rule::TwoPrimaries,
        Warning,
        "Several datacenters act as the primary, each with its own ACLs.",
        "Give all agents the same `primary_datacenter`.",
    ),
    (
        Rule::BindingRuleBindsNothing,
        Warning,
        "No role or policy matches a binding rule's `BindName`.",
        "Create the role or policy, or delete the rule.",
    ),
    (
        Rule::OrphanedCatalogEntry,
        Warning,
        "The catalog has a node whose agent has left, or a service that its agent does not know. Advice for a node that never had an agent, unless it has a session or the metadata `external-node=true`.",
        "Remove the entry with `/v1/catalog/deregister`, or register the service at its agent.",
    ),
    (
        Rule::BackupNotOnAllServers,
        Warning,
        "Only some servers have the [`backup` block](backups.md).",
        "Give it to all servers, and restart them.",
    ),
    (
        Rule::BackupFailing,
        Warning,
        "A server's last attempt to save, ship, list or remove backups failed.",
        "Search its log for `Backup failed`. For `Read-only file system`, [extend the systemd unit](backups.md#on-another-disk).",
    ),
    (
        Rule::BackupOverdue,
        Warning,
        "The last good backup is older than twice the interval.",
        "Search the leader's log for `Backup failed`, and check `backup.directory` and `backup.command`.",
    ),
    (
        Rule::AuditEventsLost,
        Warning,
        "An agent cannot write its [audit log](audit.md). Advice if it can again, but has dropped events.",
        "Check the space, speed and permissions at the `path` of each sink.",
    ),
    (
        Rule::FrequentElections,
        Warning,
        "The last hour had {LOSSES_MIN} lost leaders or {ELECTIONS_MIN} elections.",
        "Look for a slow disk, restarts, packet loss or a busy CPU; otherwise raise `performance.raft_multiplier`.",
    ),
    (
        Rule::WrongSuspicions,
        Warning,
        "A node keeps suspecting members that are alive, or is itself wrongly suspected, or its gossip health score is {HEALTH_SCORE_MIN} or more.",
        "Check that host for a busy CPU and packet loss, and open UDP port 8301 in both directions.",
    ),
    (
        Rule::BootstrapFlag,
        Warning,
        "One of several servers has `bootstrap`.",
        "Replace it by `bootstrap_expect` with the number of servers.",
    ),
    (
        Rule::VersionSkew,
        Warning,
        "Servers differ in version, or clients are newer than the servers. Advice if only clients are older.",
        "Finish the [upgrade](operations.md#upgrade), servers first.",
    ),
    (
        Rule::KeyringRotationUnfinished,
        Warning,
        "Several gossip keys are installed.",
        "Finish the rotation with `agent keyring -use NEW` and `agent keyring -remove OLD`.",
    ),
    (
        Rule::AccessWithoutToken,
        Warning,
        "A caller without a token may write, or read secrets, through the anonymous or the default token; or the default token does not exist. Advice if the anonymous token may only read keys, or if other hosts cannot reach an agent whose default token lacks `acl:write`.",
        "Give those applications their own tokens, and leave this one only `node:read` and `service:read`.",
    ),
    (
        Rule::MeshRequested,
        Advice,
        "A setting asks for the service mesh, which Quorate lacks. Nomad does not ask an agent without a gRPC port, and instead reports the unmet constraint `attr.consul.grpc`.",
        "Remove the settings of the mesh, or run these jobs on Consul.",
    ),
    (
        Rule::CheckFailing,
        Advice,
        "A check does not pass. A warning if it has been critical for {LONG_CRITICAL_SECONDS} s, if it is a check of a node that has services, or if DNS or applications no longer find the service.",
        "Repair the instance, correct its check, or deregister it.",
    ),
    (
        Rule::WanMemberFailed,
        Advice,
        "A server has failed in the WAN pool, but its datacenter answers.",
        "Start it, or open port 8302. If it is gone for good, run `agent force-leave -wan NODE.DATACENTER`.",
    ),
    (
        Rule::RequestFindsNothing,
        Advice,
        "An [application's request](doctor.md#requests-of-applications) finds nothing, has no effect or gets an incomplete answer.",
        "Correct the request or its token, or create what it asks for.",
    ),
    (
        Rule::TooManyRecords,
        Advice,
        "Records of one kind approach [their limit](#too-many-records). A warning beyond it.",
        "Find the application that creates them with `console top`, let it remove them, and delete the rest.",
    ),
    (
        Rule::HeavyLoad,
        Advice,
        "A [rate](#heavy-load) is high, or an agent runs over {GOROUTINES_MAX} goroutines or tasks; a server may have {GOROUTINES_PER_MEMBER} more for each member. A warning at a very high rate.",
        "Let that application write less often, use blocking queries instead of polling, and share its connections.",
    ),
    (
        Rule::PathSlow,
        Advice,
        "Even the quickest probe of a member takes {ROUND_TRIP_MS_MAX} ms, or a request has taken a second. A warning if most of an agent's probes take {OVERLOAD_MS} ms, and some time out.",
        "Check the link, disks and CPUs of both hosts. Distant hosts belong in a datacenter of their own.",
    ),
    (
        Rule::ChangeRepeats,
        Advice,
        "Within an hour, a node, instance or ACL record was deleted {DELETIONS_MIN} times, changed {REPEATS_MIN} times or changed by two tokens, most recently within {RECENT_MINUTES} minutes. Or {REPEATS_MIN} tokens of one name were created within {RECENT_MINUTES} minutes, and more keep coming.",
        "Look for an application that restarts, or for two that use one ID or undo each other's changes.",
    ),
    (
        Rule::RecentInterruption,
        Advice,
        "A leader, agent, check, session or lock was [interrupted](#recent-interruptions-and-deletions) within {REMEMBERED_MINUTES} minutes.",
        "If that was not planned, read the log of the agent that the finding names.",
    ),
    (
        Rule::RecentDeletion,
        Advice,
        "A service, node, check, prefix or ACL record was [deleted](#recent-interruptions-and-deletions) within {REMEMBERED_MINUTES} minutes.",
        "If that was not meant, `console get changes` lists what else happened then, and [history.md](history.md) restores keys.",
    ),
    (
        Rule::TimingWidened,
        Advice,
        "A slow link or disk has lengthened [Raft's timeouts](failures.md#timeouts).",
        "Check the link or disk that the finding names.",
    ),
    (
        Rule::CheckPassesWrongly,
        Advice,
        "A passing check's output has a word such as `DOWN`.",
        "Let the endpoint answer 503, or the script exit with 2.",
    ),
    (
        Rule::SettingsDiffer,
        Advice,
        "An agent's [settings](doctor.md#settings) differ from those of most of its peers.",
        "Compare their configuration files.",
    ),
    (
        Rule::InstancesDiffer,
        Advice,
        "The instances of a service differ in having a check or a port, in their kind of address, or in the case of their name.",
        "Register all instances with one definition.",
    ),
    (
        Rule::ServiceUnchecked,
        Advice,
        "No instance of a service has a check.",
        "Add one to its definition. A check that is registered separately needs `ServiceID`.",
    ),
    (
        Rule::HttpNotOnLoopback,
        Advice,
        "An agent serves plain HTTP, but not at 127.0.0.1:8500.",
        "Set `CONSUL_HTTP_ADDR` on that host, or add 127.0.0.1 to `client_addr`.",
    ),
    (Rule::EvenVoters, Advice, "The number of voters is even.", "Add a server, or remove one."),
    (
        Rule::SingleZone,
        Advice,
        "The failure of one [zone](console.md#find-what-a-zone-takes-with-it) would end the quorum, or take all healthy instances of a service.",
        "Spread them over more zones.",
    ),
    (
        Rule::ServerLeavesOnStop,
        Advice,
        "One of several servers has `leave_on_terminate`.",
        "Remove it from servers that you restart rather than replace.",
    ),
    (
        Rule::TokenExpiring,
        Advice,
        "A token that is not from a login expires within {TOKEN_NOTICE_DAYS} days.",
        "If it is still needed, hand out a new one with the same policies.",
    ),
    (
        Rule::ScriptChecksOpen,
        Advice,
        "Other hosts can register script checks. A warning if ACLs permit it without a token, and critical at a public address.",
        "Replace `enable_script_checks` by `enable_local_script_checks`.",
    ),
    (
        Rule::Unprotected,
        Advice,
        "ACLs, gossip encryption or TLS are off or optional. A warning at a public address.",
        "[Secure the cluster](security.md#secure-a-cluster).",
    ),
    (
        Rule::LargeValue,
        Advice,
        "A value has {LARGE_VALUE_KIB} KiB or more. A warning from {NEARLY_TOO_LARGE_KIB} KiB.",
        "Split or compress it, or store it elsewhere.",
    ),
    (
        Rule::NodeNameInvalid,
        Advice,
        "A node's name is no valid DNS label.",
        "Use only letters, digits and `-` in `node_name`.",
    ),
    (Rule::MemberLeft, Advice, "A client has left, and not returned.", "If it should run, start it with `retry_join`."),
    (
        Rule::UnknownCondition,
        Advice,
        "An agent of a later version reports a condition that this console does not know. It has the severity that the agent gives it.",
        "Upgrade the console.",
    ),
    (
        Rule::LogError,
        Advice,
        "No rule explains a warning or error that was [logged](doctor.md#logs) within {REMEMBERED_MINUTES} minutes. A warning while it [repeats](#repeated-events).",
        "Read the lines around it in that agent's log.",
    ),
    (
        Rule::LogRepeats,
        Advice,
        "An `INFO` line keeps repeating word for word: {QUICK_LOOP_MIN} times within {QUICK_LOOP_SECONDS} s, or {LOOP_MIN} times in all.",
        "Watch that agent's log with `agent monitor`.",
    ),
    (
        Rule::NotChecked,
        Advice,
        "The doctor could not check something. A warning if that was the members, the quorum or the conditions.",
        "Give it a token with [these permissions](doctor.md#permissions), or an address that answers.",
    ),
];

const LASTING_STATES: &[ConditionRow] = &[
    (
        Kind::DiskFull,
        "the data directory",
        "A write finds no space, or the disk is 90 % full and has less than 256 MiB or 8 inodes free; on a client, less than 1 MiB.",
    ),
    (Kind::DiskNearlyFull, "the data directory", "Its disk is 90 % full with less than 20 GiB or 100,000 inodes free."),
    (
        Kind::WriteFailed,
        "the data directory, a log or a metrics sink",
        "It is read-only or missing, hangs, or refuses a write.",
    ),
    (
        Kind::CertificateInvalid,
        "the file",
        "A certificate or the built-in CA's root has expired, or other agents would refuse it.",
    ),
    (Kind::CertificateExpiring, "the file", "A certificate expires within 30 days, or its renewal is overdue."),
    (Kind::ClockSkew, "none", "The clock is 3 s or more from the median of all agents."),
    (
        Kind::JoinFailed,
        "`LAN`, `WAN` or `cluster`",
        "For 10 s, `retry_join` has failed, or the agent has [waited for its cluster](troubleshooting.md#an-agent-waits-for-its-cluster).",
    ),
    (
        Kind::TwoClusters,
        "`cluster`, `recovery`",
        "For 10 s, the agent has seen two running clusters at its [join addresses](failures.md#join-addresses), or one besides its own; or a server [has writes that a recovery lacks](failures.md#after-a-recovery): a [split brain](troubleshooting.md#split-brain).",
    ),
    (Kind::Silent, "the polling server", "A live agent leaves four [polls](#collection) unanswered."),
    (
        Kind::AgentToken,
        "none, or `auto_encrypt`",
        "ACLs do not let the agent read or write its own node, or get its certificate. A deleted token shows within two minutes.",
    ),
    (
        Kind::RegistrationToken,
        "`service ID` or `check ID`",
        "ACLs do not let the agent write this service or check. A deleted token shows only when the registration next changes.",
    ),
    (
        Kind::CatalogSync,
        "none",
        "The agent cannot write to the catalog for a reason other than ACLs. If it knows no leader or no server, that must last 5 s.",
    ),
    (
        Kind::ConfigurationNotApplied,
        "a file or setting",
        "A reload has failed, a changed file has not been reloaded for 10 s, or a changed setting needs a restart.",
    ),
    (
        Kind::WatchFailed,
        "the handler and a hash of the watch",
        "The handler's last run has failed, or has lasted 30 s while a change waits.",
    ),
];

const REPEATED_EVENTS: &[ConditionRow] = &[
    (Kind::NameServer, "none", "The name servers in `/etc/resolv.conf` fail, or do not answer."),
    (Kind::UdpBlocked, "the member", "It answers probes over TCP, but not UDP."),
    (
        Kind::WrongAddress,
        "the member",
        "Probes for that member arrive at another agent, or it counts as failed but sends from an address that it does not advertise.",
    ),
    (
        Kind::ServerUnreachable,
        "the server, if one is known",
        "A request gets no answer. Also ends when the agent reaches that server with its report, or the server fails or leaves.",
    ),
    (
        Kind::CallerRefused,
        "address, accessor ID and missing permission",
        "A request gets 403, or ACLs hide all its results.",
    ),
    (
        Kind::RequestsFailing,
        "method and endpoint; for a TTL update or a session's renewal, also the unknown ID",
        "A request gets an error other than 403. If one other node has the unknown ID, the finding names that node. It is only advice for a deregistration of what is already gone, and in the first minute of updates to an unknown TTL check.",
    ),
    (
        Kind::DnsEmpty,
        "the service, `NAME.node` or `NAME.query`",
        "DNS answers NXDOMAIN, because nothing healthy has that name and tag. The finding names a service with a similar name.",
    ),
    (
        Kind::EmptyLookup,
        "the service",
        "A lookup over HTTP finds no instance, or DNS finds none for a name with a resolver's search domain, such as `example.com.service.consul`. The finding is a warning if the service does not exist, but one with a similar name does.",
    ),
    (
        Kind::Recursor,
        "its address",
        "A recursor fails, or forwards a query back to this agent. Also ends with one answer.",
    ),
    (
        Kind::RepeatedError,
        "the message",
        "A warning or error that no other type covers is logged, whatever the `log_level`.",
    ),
];

const SINGLE_EVENTS: &[ConditionRow] = &[
    (
        Kind::Descriptors,
        "none",
        "80 % of the file descriptors are open, or a connection cannot be accepted for lack of one. Ends after 10 s.",
    ),
    (
        Kind::GossipKey,
        "the sender; none if the agent's own join fails",
        "No key decrypts the gossip, or only one side encrypts. Ends when the join succeeds, or after 100 s.",
    ),
    (
        Kind::WrongDatacenter,
        "the member; none if the agent's own join fails",
        "An agent of another datacenter tries to join the LAN pool. Ends when the join succeeds, or after 100 s.",
    ),
    (
        Kind::NodeIdConflict,
        "the member; none if the agent's own join fails",
        "A join is refused because of its node ID. Ends when the join succeeds, or after 100 s.",
    ),
    (
        Kind::NodeNameConflict,
        "the name",
        "Agents at two addresses claim one name; the other members report it, or those two if they know no other live member. Ends when a member with that name joins, or after 100 s.",
    ),
    (
        Kind::Stranger,
        "the server",
        "A Consul server, or one with another [cluster ID](failures.md#which-cluster-an-agent-joins), is refused. Ends when it joins, stops, or misses three pings 5 s apart; in a cluster of several servers, also after 15 minutes.",
    ),
    (
        Kind::Tls,
        "the other address",
        "A handshake on port 8300 is refused, or the peer has no TLS. Ends when a handshake succeeds, or after 45 s.",
    ),
    (
        Kind::RegistrationUndone,
        "the service ID",
        "Anti-entropy undoes a change that this agent did not make, such as one through `/v1/catalog` or a restore. Ends when the service is changed at the agent, when a full sync finds no difference, or after 150 s.",
    ),
    (Kind::ConnectionLimit, "the caller's address", "A limit refuses a connection. Ends after 30 s."),
    (Kind::RateLimit, "`limits.rpc_rate` or `limits.request_limits`", "That limit refuses a request. Ends after 30 s."),
    (
        Kind::Limit,
        "its name in [limits.md](limits.md#load), or [`agent-cache`](limits.md#caches)",
        "Work is queued, refused or evicted at that limit. Ends after 30 s.",
    ),
    (
        Kind::DnsDenied,
        "the service; none if the token does not exist",
        "A DNS answer is empty, because the token for DNS may not read the service or its nodes. Ends when DNS answers or gets a new token, or within 2 minutes.",
    ),
    (
        Kind::CheckFlapping,
        "the check ID",
        "After its first result, the check has switched between getting worse and getting better {FLAPS_MIN} times in 10 minutes. Ends after three times the average time between its switches: at least 30 s, at most 5 minutes.",
    ),
    (Kind::MeshRequested, "the feature", "An application asks for the service mesh. Ends after 5 minutes."),
    (
        Kind::InstanceRemoved,
        "the service",
        "`deregister_critical_service_after` removes an instance, or a different one takes its ID. The finding is a warning while lookups of the service find nothing. Ends when that agent gets a new instance of the service, or after 15 minutes.",
    ),
];

/// Replaces each name in braces by its threshold.
fn with_thresholds(text: &str) -> String {
    let minute_us = 60 * SECOND_US;
    let thresholds = [
        ("{CERTIFICATE_NOTICE_DAYS}", (security::CERTIFICATE_NOTICE_US / security::DAY_US).to_string()),
        ("{CLOCK_SKEW_SECONDS}", (hosts::CLOCK_SKEW_MS / 1_000).to_string()),
        ("{DELETIONS_MIN}", repetitions::DELETIONS_MIN.to_string()),
        ("{DISK_GIB_ENOUGH}", (hosts::DISK_BYTES_ENOUGH >> 30).to_string()),
        ("{DISK_MIB_MIN}", (hosts::DISK_BYTES_MIN >> 20).to_string()),
        ("{DISK_PERCENT_MAX}", hosts::DISK_PERCENT_MAX.to_string()),
        ("{ELECTIONS_MIN}", quorum::ELECTIONS_MIN.to_string()),
        ("{FLAPS_MIN}", FLAPS_MIN.to_string()),
        ("{GOROUTINES_MAX}", proportions::GOROUTINES_MAX.to_string()),
        ("{GOROUTINES_PER_MEMBER}", proportions::GOROUTINES_PER_MEMBER.to_string()),
        ("{HEALTH_SCORE_MIN}", gossip::HEALTH_SCORE_MIN.to_string()),
        ("{LARGE_VALUE_KIB}", (catalog::VALUE_BYTES_MAX / 2 / 1_024).to_string()),
        ("{LONG_CRITICAL_SECONDS}", (checks::LONG_CRITICAL_US / SECOND_US).to_string()),
        ("{LOOP_MIN}", log::LOOP_MIN.to_string()),
        ("{LOSSES_MIN}", quorum::LOSSES_MIN.to_string()),
        ("{NEARLY_TOO_LARGE_KIB}", (catalog::VALUE_BYTES_MAX * 9 / 10 / 1_024).to_string()),
        ("{OVERLOAD_MS}", paths::OVERLOAD_MS.to_string()),
        ("{QUICK_LOOP_MIN}", log::QUICK_LOOP_MIN.to_string()),
        ("{QUICK_LOOP_SECONDS}", log::QUICK_LOOP_SECONDS.to_string()),
        ("{RECENT_MINUTES}", (repetitions::RECENT_US / minute_us).to_string()),
        ("{REMEMBERED_MINUTES}", (REMEMBERED_US / minute_us).to_string()),
        ("{REPEATS_MIN}", repetitions::REPEATS_MIN.to_string()),
        ("{ROUND_TRIP_MS_MAX}", paths::ROUND_TRIP_MS_MAX.to_string()),
        ("{SLOW_SYNC_MS}", hosts::SLOW_SYNC_MS.to_string()),
        ("{TOKEN_NOTICE_DAYS}", (security::TOKEN_NOTICE_US / security::DAY_US).to_string()),
    ];
    let mut filled = text.to_owned();
    for (name, value) in thresholds {
        filled = filled.replace(name, &value);
    }
    assert!(!filled.contains('{'), "unknown threshold in {text:?}");
    filled
}

/// The findings of one severity, by ID.
fn findings(severity: Severity) -> String {
    let cells = |(rule, _, when, fix): &FindingRow| vec![format!("`{rule}`"), with_thresholds(when), (*fix).to_owned()];
    let mut rows: Vec<Vec<String>> = FINDINGS.iter().filter(|row| row.1 == severity).map(cells).collect();
    rows.sort();
    table(&["finding", "found when", "fix"], rows)
}

/// The conditions of one group by type, each with the fix that the doctor prints at a Quorate agent.
fn conditions(group: &[ConditionRow]) -> String {
    let mut cluster = healthy();
    cluster.survey.conditions = Some(Conditions::default());
    let facts = Facts { here: "", ..cluster.facts() };
    let cells = |(kind, subject, when): &ConditionRow| {
        vec![
            format!("`{}`", kind.name()),
            format!("`{}`", Rule::of(*kind)),
            kind.severity().word().to_owned(),
            (*subject).to_owned(),
            with_thresholds(when),
            remedies::fix(&facts, *kind),
        ]
    };
    let mut rows: Vec<Vec<String>> = group.iter().map(cells).collect();
    rows.sort();
    table(&["condition", "finding", "severity", "subject", "set when", "fix"], rows)
}

#[test]
fn every_kind_of_condition_has_one_row() {
    let rows = [LASTING_STATES, REPEATED_EVENTS, SINGLE_EVENTS].concat();
    let mut kinds: Vec<Kind> = rows.iter().map(|row| row.0).collect();
    kinds.sort_unstable();
    assert_eq!(kinds, Kind::ALL);
}

#[test]
fn every_rule_has_one_row_or_reports_a_condition() {
    for rule in Rule::ALL {
        let rows = FINDINGS.iter().filter(|row| row.0 == *rule).count();
        let has_condition = Kind::ALL.iter().any(|kind| Rule::of(*kind) == *rule);
        let rows_min = usize::from(!has_condition);
        assert!((rows_min..=1).contains(&rows), "{rule} has {rows} rows in FINDINGS");
    }
}

#[test]
fn the_tables_of_the_manual_are_current() {
    let sections = [
        ("critical", findings(Critical)),
        ("warnings", findings(Warning)),
        ("advice", findings(Advice)),
        ("lasting states", conditions(LASTING_STATES)),
        ("repeated events", conditions(REPEATED_EVENTS)),
        ("single events", conditions(SINGLE_EVENTS)),
    ];
    assert_sections("findings.md", &sections);
}
