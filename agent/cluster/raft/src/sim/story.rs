//! Fixed schedules: regressions, and scenarios that every build should run.

use super::chaos::{report, seeds};
use super::schedule::{Fault, Schedule};
use super::world::live;

const RUNS: u64 = 2;

#[track_caller]
fn check(faults: Vec<(u64, Fault)>) {
    for seed in seeds(RUNS) {
        let schedule = Schedule::of(seed, faults.clone());
        let run_result = live(&schedule, None);
        assert!(run_result.violations.is_empty(), "{:#?}\n{}", run_result.violations, report(&schedule, None));
    }
}

#[test]
fn power_fails_everywhere_while_all_write() {
    check(vec![(2_000, Fault::Power(vec![0, 1, 2], 3)), (4_500, Fault::Power(vec![0, 1, 2], 11))]);
}

/// Regression: data that a failed sync left in memory was considered synced, and the log was reported as damaged.
#[test]
fn a_sync_fails_and_later_so_does_the_power() {
    check(vec![(1_500, Fault::SyncFails(2, 5)), (3_500, Fault::Power(vec![2], 2)), (4_000, Fault::SyncFails(1, 9))]);
}

/// Regression: the wiped server with the lowest ID proposed a new cluster, and its agreement let it vote.
#[test]
fn a_wiped_server_elects_no_server_that_lacks_acknowledged_writes() {
    for (wiped, behind) in [(0, 2), (1, 0)] {
        check(vec![(1_500, Fault::Wipe(wiped, behind))]);
    }
}

#[test]
fn a_disk_is_full_for_a_while() {
    check(vec![(1_300, Fault::Full(0)), (2_000, Fault::Full(1)), (4_000, Fault::Room(1)), (4_500, Fault::Room(0))]);
}

#[test]
fn a_server_that_was_away_gets_a_snapshot_and_loses_power_over_it() {
    check(vec![
        (1_300, Fault::Split(vec![2])),
        (3_000, Fault::Heal),
        (3_010, Fault::Power(vec![2], 6)),
        (4_500, Fault::Add(3)),
        (4_700, Fault::Power(vec![3], 30)),
    ]);
}

/// Regression: entries that contradict a snapshot were truncated in memory only, and the log was reported as damaged.
#[test]
fn a_leader_that_was_cut_off_loses_power_over_the_snapshot_of_the_next_one() {
    let cut_off = |who: usize| {
        let install = (1_310, Fault::PowerInInstall(who, 0));
        check(vec![(1_300, Fault::Split(vec![who])), install, (4_500, Fault::Heal), (6_500, Fault::Heal)]);
    };
    (0..3).for_each(cut_off);
}

#[test]
fn leaders_hand_over_while_servers_come_and_go() {
    check(vec![
        (1_300, Fault::Add(3)),
        (1_800, Fault::Transfer),
        (2_200, Fault::Remove(0)),
        (2_300, Fault::Transfer),
        (3_000, Fault::Add(4)),
        (3_200, Fault::Remove(1)),
        (4_000, Fault::Add(0)),
    ]);
}

#[test]
fn a_leader_accepts_transfers_and_removals_from_its_first_moment() {
    check(vec![(300, Fault::Add(3)), (2_500, Fault::Relay)]);
}

#[test]
fn all_servers_come_back_with_new_addresses_and_then_with_each_others() {
    check(vec![
        (1_500, Fault::Move(vec![0, 1, 2])),
        (4_000, Fault::Swap(0, 1)),
        (4_000, Fault::Move(vec![2])),
        (6_000, Fault::Swap(1, 2)),
    ]);
}

/// Regression: the server never received the lost entries, but counted for the majority.
#[test]
fn a_server_comes_back_with_an_older_disk() {
    check(vec![
        (1_300, Fault::BackUp(1)),
        (3_000, Fault::Restore(1)),
        (3_500, Fault::BackUp(2)),
        (4_500, Fault::Restore(2)),
    ]);
}

/// Regression: the server with the newest backup kept other entries under the same terms and indexes, or was stuck.
#[test]
fn a_server_whose_backup_is_newer_than_the_others_stops() {
    (0..3).for_each(|newest| check(vec![(1_300, Fault::RestoreAll(newest))]));
}

/// Regression: the simulation lacked what autopilot does with a voter that has no log.
#[test]
fn a_voter_comes_back_with_its_disk_from_before_it_had_a_log() {
    check(vec![(1_300, Fault::Add(3)), (1_400, Fault::BackUp(3)), (4_000, Fault::Restore(3))]);
}

#[test]
fn a_copied_machine_takes_no_part_also_when_the_first_is_gone() {
    check(vec![(1_500, Fault::Copy(2)), (2_000, Fault::Kill(vec![2])), (2_100, Fault::Kill(vec![0]))]);
}

/// Regression: the leader stayed, and took no write once its segment was full.
#[test]
fn a_leader_whose_disk_hangs_hands_over() {
    for who in [0, 1] {
        check(vec![(1_500, Fault::Hang(who)), (9_000, Fault::Probe), (12_000, Fault::Quick(who))]);
    }
}

/// Regression: the old leader refused its vote, or the voters waited for the target, and writes stopped for 12 s.
#[test]
fn writes_resume_after_a_transfer_to_a_server_whose_disk_hangs() {
    for after_ms in [0, 30] {
        check(vec![(2_000, Fault::TransferToHanging(after_ms))]);
    }
}

#[test]
fn a_transfer_to_a_server_that_reports_its_hanging_disk_is_refused() {
    check(vec![(2_000, Fault::TransferToHanging(1_500))]);
}

/// Regression: a disk counted as hanging after one second, and the write failed.
#[test]
fn a_write_waits_for_followers_whose_disks_are_slow() {
    check(vec![(2_000, Fault::SlowFollowers(3_500))]);
}

/// Regression: the log's time stood still until the wall clock had reached it.
#[test]
fn lock_delays_end_after_a_clock_was_wrong() {
    const DAY_MS: i64 = 86_400_000;
    check(vec![(1_500, Fault::Wall(-DAY_MS / 24)), (2_000, Fault::Probe)]);
    check(vec![
        (1_300, Fault::Wall(DAY_MS)),
        (1_400, Fault::Transfer),
        (2_400, Fault::Wall(-DAY_MS)),
        (2_500, Fault::Transfer),
        (3_500, Fault::Probe),
    ]);
}

#[test]
fn a_leader_that_is_taken_for_dead_keeps_its_lease_beside_a_successor_but_passes_no_barrier() {
    check(vec![(1_300, Fault::FalseDeath)]);
}
