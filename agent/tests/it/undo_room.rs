//! Undo on hosts of unequal size: each server keeps what it can, and no write notices.

use std::thread::sleep;
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use rustix::process::Signal;

use crate::kv_trash::{keys, leading, run, said};
use crate::replaced_state::kept_files;
use crate::support::{Agent, Cluster, Lan, eventually, simulate};

const MIB: u64 = 1 << 20;

/// Three servers with disks of these sizes, of which the first leads.
fn cluster(disks_mib: [u64; 3]) -> (Lan, Cluster) {
    let lan = Lan::new(3);
    for (host, mib) in lan.hosts.iter().zip(disks_mib) {
        host.machine().set_disk_bytes(mib * MIB);
    }
    let cluster = Cluster::launch_on(&lan);
    cluster.wait_for_voters(cluster.leader(None), 3);
    leading(&cluster, 0);
    (lan, cluster)
}

/// Writes keys of a quarter of a mebibyte. No write may fail.
#[track_caller]
fn fill(agent: &Agent, folder: &str, count: u64) {
    let value = "v".repeat(256 << 10);
    for number in 0..count {
        let answer = agent.put(&format!("/v1/kv/{folder}{number}"), &value);
        assert_eq!(answer.body.trim(), "true", "{folder}{number}");
    }
}

fn churn(agent: &Agent, trees: u64) {
    for tree in 0..trees {
        fill(agent, &format!("job/{tree}/"), 2);
        run(agent, &format!("kv delete -recurse job/{tree}/"));
    }
}

#[test]
fn small_followers_drop_deleted_trees_and_a_restore_takes_them_from_the_large_server() {
    simulate!();
    let (_lan, cluster) = cluster([256, 16, 16]);
    fill(&cluster.servers[0], "state/", 4);
    churn(&cluster.servers[0], 48);
    let small = &cluster.servers[1];
    assert!(small.log().contains("dropped deleted keys"), "{}", small.log());
    let status = said(small, "kv history -status").1;
    assert!(status.contains("n0: ") && status.contains("deletions kept: 48, dropped: 0"), "{status}");
    assert_eq!(status.matches("dropped: 0").count(), 1, "{status}");
    leading(&cluster, 1);
    run(small, "kv restore -recurse job/0/");
    assert_eq!(keys(small, "job/"), 2);
    run(small, "kv history -disable-trash");
}

#[test]
fn a_load_takes_the_room_of_the_trash() {
    simulate!();
    let (_lan, cluster) = cluster([24; 3]);
    churn(&cluster.servers[0], 40);
    fill(&cluster.servers[0], "load/", 24);
    for _ in 0..4 {
        fill(&cluster.servers[0], "busy/", 1);
        sleep(Duration::from_secs(1));
    }
    assert_eq!(keys(&cluster.servers[1], "load/"), 24);
}

#[test]
fn a_restore_says_what_all_servers_have_dropped() {
    simulate!();
    let (_lan, cluster) = cluster([32; 3]);
    let agent = &cluster.servers[0];
    churn(agent, 40);
    let (code, text) = said(agent, "kv restore -recurse job/0/");
    assert!(
        code == 1 && text.contains(r#"nothing can be restored"#) && text.contains(r#""job/0/" with 2 keys"#),
        "{text}"
    );
    assert!(run(agent, "kv history -recurse job/0/").contains("dropped from the trash"));
    assert_eq!(agent.get("/v1/kv-restore/job/?recurse&to-index=1").status, 206);
    let (code, text) = said(agent, "kv restore -recurse -dry-run -index 1 job/");
    assert!(code == 1 && text.contains("The restore is not whole"), "{text}");
    let (code, text) = said(agent, "kv restore -recurse -index 1 job/1");
    let restored = keys(agent, "job/");
    assert!(code == 1 && !text.contains("Success"), "{text}");
    assert!(text.contains(&format!("({} in all)", 22 - restored)), "{restored}: {text}");
}

#[test]
fn a_dip_of_the_leaders_disk_costs_only_its_own_trash() {
    simulate!();
    let (lan, cluster) = cluster([64; 3]);
    let leader = &cluster.servers[0];
    churn(leader, 4);
    sleep(Duration::from_secs(1));
    lan.hosts[0].machine().set_disk_bytes(MIB);
    sleep(Duration::from_secs(4));
    lan.hosts[0].machine().set_disk_bytes(64 * MIB);
    assert!(leader.log().contains("the disk is nearly full"), "{}", leader.log());
    run(leader, "kv restore -recurse -index 1 job/");
    assert_eq!(keys(leader, "job/"), 8);
}

#[test]
fn a_tree_beyond_an_eighth_of_the_memory_is_kept_under_any_leader() {
    simulate!();
    let lan = Lan::new(3);
    lan.hosts[1].machine().set_memory_bytes(16 * MIB);
    let mut cluster = Cluster::launch_on(&lan);
    cluster.wait_for_voters(cluster.leader(None), 3);
    leading(&cluster, 1);
    fill(&cluster.servers[1], "app/", 12);
    run(&cluster.servers[1], "kv delete -recurse app/");
    sleep(Duration::from_secs(3));
    cluster.servers[0].stop(Signal::KILL);
    let done = run(&cluster.servers[1], "kv restore -recurse app/");
    assert_eq!(done, "Success! Restored 12 keys: 12 created, 0 updated, 0 deleted\n");
    eventually("the keys", || keys(&cluster.servers[2], "app/"), |count| *count == 12);
}

#[test]
fn of_the_replaced_states_the_oldest_goes_last() {
    simulate!();
    let (lan, cluster) = cluster([12, 256, 256]);
    let agent = &cluster.servers[0];
    // Random text shrinks little in an archive.
    let mut rng = SmallRng::seed_from_u64(0);
    let value = String::from_iter((0..500_000).map(|_| char::from(rng.random_range(b' '..=b'~'))));
    assert_eq!(agent.put("/v1/kv/large", &value).status, 200);
    let backup = cluster.dirs[1].path().join("backup.snap");
    run(agent, &format!("snapshot save {}", backup.display()));
    let restore = || lan.hosts[1].within(|| run(agent, &format!("snapshot restore {}", backup.display())));
    let files = || kept_files(cluster.dirs[0].path());
    restore();
    let oldest = files();
    for _ in 0..14 {
        sleep(Duration::from_secs(1));
        restore();
    }
    assert!(oldest.len() == 1 && files().contains(&oldest[0]) && files().len() < 15, "{:?}", files());
    assert!(said(agent, "kv history -status").1.contains("n0: has dropped"));
}
