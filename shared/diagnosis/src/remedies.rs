//! The words for each kind of condition: what it means for its culprit, and the fix.

use shared_api::conditions::Kind;
use shared_i18n::t;

use super::Facts;
use super::losses::Loss;

pub(super) fn cause(kind: Kind) -> &'static str {
    match kind {
        Kind::DiskFull => t!("its disk is full"),
        Kind::DiskNearlyFull => t!("its data directory is running out of room"),
        Kind::WriteFailed => t!("it cannot write"),
        Kind::Descriptors => t!("it is running out of file descriptors"),
        Kind::CertificateInvalid => t!("its certificate is not valid"),
        Kind::CertificateExpiring => t!("its certificate ends soon"),
        Kind::ClockSkew => t!("its clock is wrong"),
        Kind::GossipKey => t!("its gossip key is not that of the pool"),
        Kind::WrongDatacenter => t!("it tries to join the LAN pool of another datacenter"),
        Kind::NodeIdConflict => t!("two agents have one node ID"),
        Kind::NodeNameConflict => t!("two agents have this name"),
        Kind::Stranger => t!("it is a server of another cluster, and is shut out"),
        Kind::TwoClusters => t!("its join addresses lead to two clusters"),
        Kind::NameServer => t!("the name servers of its host fail, so checks, joins and watches by host name do too"),
        Kind::JoinFailed => t!("it cannot join"),
        Kind::UdpBlocked => t!("gossip with it works over TCP and not over UDP"),
        Kind::WrongAddress => t!("probes do not reach it at the address that it advertises"),
        Kind::Tls => t!("TLS between it and other agents fails"),
        Kind::ServerUnreachable => t!("requests to the servers fail"),
        Kind::Silent => t!("it is alive in gossip, but polls over UDP get no answer"),
        Kind::AgentToken => t!("the servers refuse its agent token"),
        Kind::RegistrationToken => t!("ACLs block the registration"),
        Kind::CatalogSync => t!("the sync with the catalog fails"),
        Kind::RegistrationUndone => {
            t!("its services were changed in the catalog and not at the agent, which has undone that")
        }
        Kind::ConnectionLimit => t!("it refuses connections from an address that has too many"),
        Kind::RateLimit => t!("requests exceed its rate limit"),
        Kind::Limit => t!("it has reached one of its limits"),
        Kind::CallerRefused => t!("ACLs refuse an application again and again"),
        Kind::RequestsFailing => t!("the requests of an application fail again and again"),
        Kind::WatchFailed => t!("a watch or its handler fails"),
        Kind::DnsEmpty | Kind::EmptyLookup => t!("applications look for a name, and find no instance"),
        Kind::DnsDenied => t!("ACLs keep its DNS from answering"),
        Kind::Recursor => t!("a recursor does not answer its DNS queries"),
        Kind::CheckFlapping => t!("a check is flapping"),
        Kind::ConfigurationNotApplied => t!("its configuration has changed, and is not in effect"),
        Kind::MeshRequested => t!("an application asks it for the service mesh, which Quorate does not serve"),
        Kind::RepeatedError => t!("logged again and again"),
        Kind::InstanceRemoved => t!("an instance has gone although nobody asked for that"),
        Kind::Other => t!("it reports a condition that this version does not know"),
    }
}

pub(super) fn fix(facts: &Facts<'_>, kind: Kind) -> String {
    let template = match kind {
        Kind::DiskFull | Kind::DiskNearlyFull => t!("make room in its data directory"),
        Kind::WriteFailed => {
            t!("check the owner, the mode and the mount of that path, or the receiver at that address")
        }
        Kind::Descriptors => {
            t!("raise `LimitNOFILE` in its systemd unit, or find the application that keeps so many connections")
        }
        Kind::CertificateInvalid | Kind::CertificateExpiring => t!(
            "replace it by a valid one of the cluster's CA, then `{program} reload`; with `auto_encrypt`, check its agent token"
        ),
        Kind::ClockSkew => {
            t!("run NTP on this host (`timedatectl set-ntp true`): certificates and tokens expire by the clock")
        }
        Kind::GossipKey => {
            t!("give it the pool's `encrypt`, delete `serf/*.keyring` in its data directory, and restart it")
        }
        Kind::WrongDatacenter => {
            t!("correct its `datacenter` or its `retry_join`; datacenters join each other by `retry_join_wan`")
        }
        Kind::NodeIdConflict => {
            t!("on the copy, stop the agent and move aside the contents of its data directory, with `node-id`")
        }
        Kind::NodeNameConflict => t!("give one of them another `node_name`"),
        Kind::Stranger => t!(
            "stop it, or correct its `retry_join`; to make it a server of this cluster, move the contents of its data directory aside and start this version without `-dev` and `bootstrap`"
        ),
        Kind::TwoClusters => t!(
            "stop the servers of the wrong cluster, move the contents of their data directories aside, and start them without `bootstrap`; to keep both, correct `retry_join`"
        ),
        Kind::NameServer => t!("check the name servers in its /etc/resolv.conf, and the path to them"),
        Kind::JoinFailed => {
            t!(
                "take the step that it names, or check the addresses in its `retry_join` and open port 8301 for TCP and UDP (`retry_join_wan`: 8302)"
            )
        }
        Kind::UdpBlocked => {
            t!(
                "open UDP port 8301 (for the WAN pool 8302) to it and from it, or repair its link if that loses packets; check its `advertise_addr`"
            )
        }
        Kind::WrongAddress => {
            t!("set its `advertise_addr` to an address at which the others reach it, on port 8301 by TCP and UDP")
        }
        Kind::Tls => t!(
            "give it `verify_outgoing` and a valid certificate of the cluster's CA; a server's names `server.DATACENTER.consul`"
        ),
        Kind::ServerUnreachable => t!(
            "open the servers' RPC port (8300/TCP, or their `ports.server`) between these hosts, and compare their TLS settings"
        ),
        Kind::Silent => t!("see whether its process hangs, and whether UDP port 8301 is open to it and from it"),
        Kind::AgentToken => {
            t!("set its `acl.tokens.agent` to a token with node:write for its name, then `{program} reload`")
        }
        Kind::RegistrationToken => {
            t!("register it again with a token that exists and has service:write for it (`token` in the definition)")
        }
        Kind::CatalogSync => {
            t!("remove the cause in this error; until then the catalog has old services and checks of this node")
        }
        Kind::RegistrationUndone => t!(
            "register and deregister by `/v1/agent/service` on that host, or use a node without an agent; after a restore of a snapshot, do nothing"
        ),
        Kind::ConnectionLimit => t!(
            "find the application that keeps them (`ss -tnp`), or raise `limits.http_max_conns_per_client` (for port 8300: `limits.rpc_max_conns_per_client`) and send the agent SIGHUP, since the command `reload` needs a connection too"
        ),
        Kind::RateLimit => {
            t!("find the application that sends them, or raise `limits.rpc_rate` or `limits.request_limits`")
        }
        Kind::Limit => t!("find the application that causes this load; limits.md says what happens at each limit"),
        Kind::CallerRefused => {
            t!("give that application a token that exists and has the permission; `console why` tests one")
        }
        Kind::RequestsFailing => t!("correct that application's request, or remove the cause that this error names"),
        Kind::WatchFailed => t!("run the handler by hand as the agent's user, and check the watch's `token`"),
        Kind::DnsEmpty | Kind::EmptyLookup => {
            t!("correct the name, tag or datacenter that they ask for, or create that service, node or prepared query")
        }
        Kind::DnsDenied => t!(
            "set its `acl.tokens.dns` to a token with node:read and service:read, then `{program} reload`; before Consul 1.17, `default` for `dns`"
        ),
        Kind::Recursor => t!("check the addresses in `recursors`; none may forward back to this agent"),
        Kind::CheckFlapping => {
            t!("if the instance was well, raise the check's `timeout` or TTL, or set `failures_before_critical`")
        }
        Kind::ConfigurationNotApplied => {
            t!("`{program} reload` there reads the files again, or says what is wrong; some settings need a restart")
        }
        Kind::MeshRequested => {
            t!("remove `connect` from the job or service and the mesh's settings from the agent, or run them on Consul")
        }
        Kind::RepeatedError => t!("it repeats, and no rule knows its cause; `{program} monitor` there shows each line"),
        Kind::InstanceRemoved => {
            t!("if that is not meant, see whether its application runs, and whether each instance has an ID of its own")
        }
        Kind::Other => t!("a newer console explains it"),
    };
    let fix = shared_i18n::fill(template, &[("program", &facts.program())]);
    match kind {
        Kind::GossipKey => Loss::SavedKeyring.after(fix),
        Kind::NodeIdConflict => Loss::DataDirectory.after(fix),
        Kind::Stranger | Kind::TwoClusters => Loss::Cluster.after(Loss::DataDirectory.after(fix)),
        _ => fix,
    }
}
