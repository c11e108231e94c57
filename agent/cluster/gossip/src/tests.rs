//! Pools on loopback, through the public handle.

use std::time::Duration;

use shared_events::MemberStatus;

use super::*;

fn options(name: &str) -> Options {
    let ip = IpAddr::from([127, 0, 0, 1]);
    Options {
        pool: Pool::Lan,
        name: name.to_owned(),
        bind: SocketAddr::new(ip, 0),
        also_bind: Vec::new(),
        advertise: ip,
        advertise_port: 0,
        tags: BTreeMap::from([("role".to_owned(), "node".to_owned())]),
        timing: agent_swim::timing::Timing::lan().for_dev_mode(),
        server: true,
        keyring: Keyring::new(Vec::new(), true, true),
        keyring_file: None,
        serf_events: mpsc::channel(1).0,
        coordinates: true,
        admission: None,
        membership: None,
        has_join_addresses: false,
        standing: None,
        catalog: None,
        snapshot: None,
    }
}

async fn open(name: &str, tasks: &Tasks) -> (Gossip, mpsc::Receiver<MemberEvent>) {
    let (sender, notices) = mpsc::channel(64);
    (Gossip::open(options(name), tasks, sender).await.expect("free ports"), notices)
}

#[tokio::test]
async fn each_usable_address_receives_and_answers_its_own_family() {
    let ips = ["127.0.0.1", "::1", "192.0.2.1"].map(|ip| ip.parse::<IpAddr>().expect("an address"));
    let bound = sockets::bind(&Options { also_bind: ips[1..].to_vec(), ..options("one") }).expect("free ports");
    // The host lacks the last address, and perhaps IPv6.
    for ip in ips.into_iter().filter(|ip| ip.is_loopback() && std::net::UdpSocket::bind((*ip, 0)).is_ok()) {
        let address = SocketAddr::new(ip, bound.address.port());
        let exchange = async {
            let (connected, _accepted) =
                tokio::join!(tokio::net::TcpStream::connect(address), bound.listeners.accept());
            connected.expect("connected");
            let peer = tokio::net::UdpSocket::bind((ip, 0)).await.expect("a port");
            peer.send_to(b"ping", address).await.expect("sent");
            let mut buffer = [0; 8];
            bound.udp.readable().await.expect("readable");
            let (_, from) = bound.udp.try_recv_from(&mut buffer).expect("a packet");
            bound.udp.send_to(b"ack", from).await.expect("sent");
            let answer = peer.recv_from(&mut buffer).await.expect("received");
            // The driver reads until no packet is left, which ends the readiness.
            assert_eq!(bound.udp.try_recv_from(&mut buffer), None);
            answer
        };
        assert_eq!(timeout(Duration::from_secs(30), exchange).await, Ok((3, address)));
    }
}

#[tokio::test]
async fn pool_on_the_unspecified_address_supports_ipv6() {
    // Without IPv6 on this host, the test uses IPv4.
    let has_ipv6 = std::net::UdpSocket::bind("[::1]:0").is_ok();
    let ip: IpAddr = if has_ipv6 { "::1" } else { "127.0.0.1" }.parse().expect("an address");
    let tasks = Tasks::new();
    let mut pool = Vec::new();
    for name in ["one", "two"] {
        let (sender, notices) = mpsc::channel(64);
        let bind = "0.0.0.0:0".parse().expect("an address");
        let options = Options { bind, advertise: ip, ..options(name) };
        pool.push((Gossip::open(options, &tasks, sender).await.expect("free ports"), notices));
    }
    let port = pool[0].0.local.port();
    let address = SocketAddr::new(ip, port);
    assert_eq!(
        pool[1].0.join(vec![address.to_string()]).await,
        JoinOutcome { contacted: 1, addresses: vec![address], ..JoinOutcome::default() }
    );
    for (gossip, _) in &pool {
        eventually("both see both", gossip, &[("one", MemberStatus::Alive), ("two", MemberStatus::Alive)]).await;
    }
    pool[1].0.leave().await;
    eventually("the leave is seen", &pool[0].0, &[("one", MemberStatus::Alive), ("two", MemberStatus::Left)]).await;
    assert!(tasks.end(Duration::from_secs(5)).await);
}

async fn eventually(what: &str, gossip: &Gossip, wanted: &[(&str, MemberStatus)]) {
    let mut members = gossip.members();
    let is_so = |list: &Arc<Vec<MemberState>>| {
        let found: Vec<_> = list.iter().map(|member| (member.name.as_str(), member.status)).collect();
        found == wanted
    };
    let waited = timeout(Duration::from_secs(15), members.wait_for(is_so)).await.is_ok();
    assert!(waited, "{what}: last seen {:?}", gossip.members().borrow());
}

#[tokio::test]
async fn pool_of_one_can_join_itself() {
    let tasks = Tasks::new();
    let (gossip, mut notices) = open("one", &tasks).await;
    assert!(matches!(notices.recv().await, Some(MemberEvent::Joined(report)) if report.state.name == "one"));
    let joined = gossip.join(vec!["127.0.0.1".to_owned()]).await;
    assert_eq!(joined, JoinOutcome { contacted: 1, addresses: vec![gossip.local], ..JoinOutcome::default() });
    gossip.leave().await;
    assert!(matches!(notices.recv().await, Some(MemberEvent::Leaving(_))));
    assert!(matches!(notices.recv().await, Some(MemberEvent::Left(_))));
    assert!(tasks.end(Duration::from_secs(5)).await);
}

#[tokio::test]
async fn failed_join_has_gos_error_text() {
    let tasks = Tasks::new();
    let (gossip, _notices) = open("one", &tasks).await;
    let port = 1;
    let joined = gossip.join(vec![format!("127.0.0.1:{port}")]).await;
    let expected = format!(
        "1 error occurred:\n\t* Failed to join 127.0.0.1: dial tcp 127.0.0.1:{port}: connect: connection refused\n\n"
    );
    assert_eq!(joined.error_text(), Some(expected));
    let unknown = gossip.force_leave("nobody".to_owned(), false).await;
    assert_eq!(unknown.map_err(|error| error.to_string()), Err("agent: No node found with name 'nobody'".to_owned()));
    assert!(tasks.end(Duration::from_secs(5)).await);
}

#[tokio::test]
async fn two_agents_join_and_one_leaves() {
    let tasks = Tasks::new();
    let second_tasks = Tasks::new();
    let (first, _first_notices) = open("one", &tasks).await;
    let (second, _second_notices) = open("two", &second_tasks).await;
    let joined = second.join(vec![first.local.to_string()]).await;
    assert_eq!(joined.contacted, 1);
    let both = [("one", MemberStatus::Alive), ("two", MemberStatus::Alive)];
    eventually("both see both", &first, &both).await;
    eventually("both see both", &second, &both).await;
    second.leave().await;
    eventually("the leave is seen", &first, &[("one", MemberStatus::Alive), ("two", MemberStatus::Left)]).await;
    assert!(second_tasks.end(Duration::from_secs(5)).await);
    assert!(tasks.end(Duration::from_secs(5)).await);
}

#[tokio::test]
async fn stopped_agent_fails_and_can_be_forced_to_leave() {
    let tasks = Tasks::new();
    let second_tasks = Tasks::new();
    let (first, _first_notices) = open("one", &tasks).await;
    let (second, _second_notices) = open("two", &second_tasks).await;
    second.join(vec![first.local.to_string()]).await;
    eventually("they meet", &first, &[("one", MemberStatus::Alive), ("two", MemberStatus::Alive)]).await;
    assert!(second_tasks.end(Duration::from_secs(5)).await);
    drop(second);
    eventually("the failure is seen", &first, &[("one", MemberStatus::Alive), ("two", MemberStatus::Failed)]).await;
    first.force_leave("two".to_owned(), false).await.expect("a known name");
    eventually("it is left", &first, &[("one", MemberStatus::Alive), ("two", MemberStatus::Left)]).await;
    first.force_leave("two".to_owned(), true).await.expect("a known name");
    eventually("it is pruned", &first, &[("one", MemberStatus::Alive)]).await;
    assert!(tasks.end(Duration::from_secs(5)).await);
}

#[tokio::test]
async fn snapshot_restores_members_and_lamport_times() {
    let tasks = Tasks::new();
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("serf/local.snapshot");
    std::fs::create_dir(dir.path().join("serf")).expect("a directory");
    std::fs::write(&path, "alive: two 127.0.0.1:1\nclock: 41\nevent-clock: 7\nquery-clock: 3\n").expect("written");
    let snapshot = Some(snapshot::Options { path: path.clone(), rejoin_after_leave: false });
    let (sender, _notices) = mpsc::channel(64);
    let gossip = Gossip::open(Options { snapshot, ..options("one") }, &tasks, sender).await.expect("free ports");
    let stats = gossip.stats();
    assert_eq!((stats.member_time, stats.event_time, stats.query_time), (42, 8, 4));
    assert!(gossip.has_nodes_to_rejoin() && !gossip.has_live_peers());
    assert!(matches!(gossip.rejoin().await, Ok(crate::Rejoined::Nobody)), "nobody is there");
    assert!(tasks.end(Duration::from_secs(5)).await);
    let text = std::fs::read_to_string(&path).expect("a file");
    assert!(text.contains("alive: two 127.0.0.1:1\n"), "members that were not reached stay: {text}");
    assert!(text.contains("alive: one 127.0.0.1:") && text.contains("clock: 41\n"), "{text}");
}

#[tokio::test]
async fn join_error_tells_what_is_wrong_with_the_keys() {
    const PLAIN: &[u8] = &[];
    let tasks = Tasks::new();
    let open = async |name: &str, key: &[u8]| {
        let keys = if key.is_empty() { vec![] } else { vec![keyring::Key::new(key).expect("a key's size")] };
        let options = Options { keyring: Keyring::new(keys, true, true), ..options(name) };
        Gossip::open(options, &tasks, mpsc::channel(64).0).await.expect("free ports")
    };
    let cases: [(&[u8], &[u8], &str); 3] = [
        (PLAIN, &[1; 16], "Remote state is encrypted and encryption is not configured"),
        (&[1; 16], PLAIN, "Encryption is configured but remote state is not encrypted"),
        (&[1; 16], &[2; 16], "No installed keys could decrypt the message"),
    ];
    for (ours, theirs, reason) in cases {
        let one = open("one", ours).await;
        let two = open("two", theirs).await;
        let joined = one.join(vec![two.local.to_string()]).await;
        assert_eq!(joined.errors, [format!("Failed to join 127.0.0.1: {reason}")]);
        assert_eq!(two.keyring().decrypt_failures(), 1, "{reason}");
    }
    assert!(tasks.end(Duration::from_secs(5)).await);
}
