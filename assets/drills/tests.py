"""Tests of the steps of the recovery drill, and of the judges of recovery, hiccups and limits. They need no agent."""

import unittest
from collections import Counter
from dataclasses import replace
from typing import Any

from drills import pages
from drills.hiccups.judge import Outcome, worse_columns
from drills.limits import judge as limits
from drills.limits.neighbours import judge as neighbours
from drills.limits.neighbours import plan as scenes
from drills.limits.phases import HEALTHY
from drills.limits.plan import CHECKS, DOMAIN_DNS, FULL, KINDS, READS, SMALL
from drills.limits.run import complaints, excesses
from drills.recovery import goals, model
from drills.recovery.cases import CASES, OPERATOR_CASES
from drills.recovery.judge import REASONS, TOLERANCE_S, Checkpoint, Exit, Record, judge
from drills.recovery.model import OPERATIONS, is_valid, parse
from drills.recovery.perform import Performance

THREE = "form s1 s2 s3 c1"
RESTART = f"{THREE}; kill s1; start s1; await"


def record(text: str, seconds: float | None = 1, voters: str = "s1 s2 s3", **more: Any) -> Record:
    steps = parse(text)
    configurations = [it.split() for it in voters.split(";")]
    return Record(steps, [Checkpoint({"clients": seconds}, len(steps), configurations)], **more)


def verdicts(ours: Record, theirs: Record | None = None, must_recover: bool = False) -> list[str]:
    return [it.reason or it.kind for it in judge(ours, theirs, must_recover)]


class Parsing(unittest.TestCase):
    def test_the_cases_are_valid_and_each_verb_is_performed(self) -> None:
        self.assertTrue(all(is_valid(parse(it)) for it in (CASES | OPERATOR_CASES).values()))
        for verb in OPERATIONS:
            self.assertTrue(hasattr(Performance, "do_" + verb.replace("-", "_")), verb)
        self.assertEqual(set(goals.GOALS), set(model.GOALS))

    def test_senseless_steps_are_refused(self) -> None:
        for text in "start s1", "wipe s1", "stop s9", "restore s4", "stop s1; peers s1", "wait x", "await x", "fly":
            self.assertFalse(is_valid(parse(f"{THREE}; {text}")), text)


class Judging(unittest.TestCase):
    def test_quorate_must_be_as_quick_as_consul(self) -> None:
        for ours, theirs, expected in [
            (5 + TOLERANCE_S, 5, []),
            (6 + TOLERANCE_S, 5, ["slow"]),
            (None, 50, ["slow"]),
            (50, None, []),
            (None, None, []),
        ]:
            self.assertEqual(verdicts(record(RESTART, ours), record(RESTART, theirs)), expected, (ours, theirs))

    def test_named_case_must_recover_even_if_consul_does_not(self) -> None:
        self.assertEqual(verdicts(record(RESTART, None), record(RESTART, None), must_recover=True), ["slow"])

    def test_only_writes_that_the_operator_gave_up_may_be_lost(self) -> None:
        self.assertEqual(verdicts(record(RESTART, missing={"a"}, given_up={"a"})), [])
        self.assertEqual(verdicts(record(RESTART, missing={"a", "b"}, given_up={"a"})), ["lost"])

    def test_harm_fails_even_if_consul_suffers_it_too(self) -> None:
        harms: dict[str, dict[str, Any]] = {
            "exit": {"exits": [Exit("s2", 1, "diverged")]},
            "crash": {"exits": [Exit("s2", -6, "panicked")]},
            "hang": {"hangs": ["s2 does not answer"]},
            "takeover": {"takeovers": {("c1", "x1")}},
        }
        for kind, harm in harms.items():
            self.assertEqual(verdicts(record(RESTART, **harm), record(RESTART, **harm)), [kind])

    def test_reason_of_safety_needs_its_situation_and_advice(self) -> None:
        wiped = f"{THREE}; kill s1 s2; wipe s1 s2; start s1 s2; await"
        advice = "recover with raft/peers.json"
        self.assertEqual(verdicts(record(wiped, None, said=advice), record(wiped)), ["wiped voters do not vote"])
        self.assertEqual(verdicts(record(wiped, None), record(wiped)), ["no advice"])
        one = f"{THREE}; stop s2; kill s1; wipe s1; start s1 s2; await"
        self.assertEqual(verdicts(record(one, None, "s1 s3", said=advice), record(one)), ["wiped voters do not vote"])
        self.assertEqual(verdicts(record(one, None, said=advice), record(one)), ["slow"])
        self.assertEqual(verdicts(record(one, None, "s1 s3; s1", said=advice), record(one)), ["slow"])
        self.assertEqual(verdicts(record(RESTART, None, said=advice), record(RESTART)), ["slow"])

    def test_a_smaller_restored_cluster_excuses_one_minute(self) -> None:
        said = "this agent waits a minute for its own servers"
        for servers, seconds, verdict in [
            ("s4", 65, "a client waits a minute"),
            ("s4", 80, "slow"),
            ("s4", None, "slow"),
            ("s4 s5 s6", 65, "slow"),
        ]:
            steps = f"{THREE}; save s1; stop s1 s2 s3; restore {servers}; await"
            self.assertEqual(verdicts(record(steps, seconds, said=said), record(steps)), [verdict])

    def test_a_smaller_empty_cluster_excuses_the_clients_until_a_join(self) -> None:
        said = "it does not follow a smaller cluster that began empty"
        for procedure, verdict in [("s1", "a client needs a join"), ("s1; join s1 c1", "slow"), ("s1 s2 s3", "slow")]:
            steps = f"{THREE}; stop s1 s2 s3; reinstall {procedure}; await"
            self.assertEqual(verdicts(record(steps, None, said=said), record(steps)), [verdict])

    def test_empty_servers_on_other_hosts_excuse_the_clients_for_a_minute(self) -> None:
        said = "this agent waits a minute for its own servers"
        for servers, seconds, verdict in [
            ("s4 s5 s6", 65, "a client waits for its former hosts"),
            ("s4 s5 s6", 80, "slow"),
            ("s1 s2 s3", 65, "slow"),
        ]:
            steps = f"{THREE}; stop s1 s2 s3; reinstall {servers}; await"
            self.assertEqual(verdicts(record(steps, seconds, said=said), record(steps)), [verdict])

    def test_only_the_copy_may_stop_and_it_may_not_crash(self) -> None:
        cloned = f"{THREE}; image s1; copy s1 x1; start x1; await"
        for host, code, expected in ("x1", 1, "a copy stops"), ("s1", 1, "exit"), ("x1", -6, "crash"):
            self.assertEqual(verdicts(record(cloned, exits=[Exit(host, code, "is a copy")])), [expected])

    def test_excused_exit_of_a_member_explains_its_missed_goals(self) -> None:
        changed = f"{THREE}; stop s1; new-id s1; start s1; await"
        ours = record(changed, None, exits=[Exit("s1", 1, "give it -node-id=1")])
        self.assertEqual(verdicts(ours, record(changed)), ["data stays with its node ID"])

    def test_manual_gives_each_reason(self) -> None:
        manual = "".join((pages.DOCS / page).read_text() for page in ("compat.md", "failures.md"))
        for reason in REASONS:
            self.assertTrue(reason.compat in manual, reason.compat)


class Hiccups(unittest.TestCase):
    USUAL = Outcome(6, 1, 80, Counter(refused=2), longest_write_s=3, out_of_dns_s=2, figure_s=5)

    def test_counts_are_strict_and_times_have_a_tolerance(self) -> None:
        cases: list[tuple[dict[str, Any], list[str]]] = [
            ({}, []),
            ({"locks_lost": 0, "errors": Counter(), "longest_write_s": 4, "out_of_dns_s": 3, "figure_s": 6}, []),
            ({"locks_lost": 2}, ["locks lost"]),
            ({"errors": Counter(refused=2, reset=1), "writes": 800}, ["writes failed"]),
            ({"longest_write_s": 4.1}, ["longest write"]),
            ({"out_of_dns_s": 3.1, "figure_s": 6.1}, ["out of DNS", "own figure"]),
        ]
        for changes, expected in cases:
            ours = [self.USUAL, replace(self.USUAL, **changes)]
            self.assertEqual(worse_columns(ours, [self.USUAL] * 2), expected, changes)


class Limits(unittest.TestCase):
    @staticmethod
    def outcome(kind: str = READS, failed: int = 0) -> limits.Outcome:
        tallies = {it: limits.Tally(1000, {"no answer": failed if it == kind else 0}) for it in KINDS}
        return limits.Outcome(tallies, limits.Figures(0, 0, 0))

    def test_only_kinds_that_consul_answers_are_judged_and_only_dns_has_a_tolerance(self) -> None:
        for kind, ours, theirs, is_worse in [
            (READS, 0, 0, False),
            (READS, 1, 0, True),
            (CHECKS, 1, 0, True),
            (READS, 50, 50, False),
            (READS, 51, 50, True),
            (READS, 1000, 51, False),
            (DOMAIN_DNS, 10, 0, False),
            (DOMAIN_DNS, 11, 0, True),
        ]:
            found = complaints("a fault", {"Quorate": self.outcome(kind, ours), "Consul": self.outcome(kind, theirs)})
            self.assertEqual(found, [f"WORSE: {kind}"] if is_worse else [], (kind, ours, theirs))

    def test_drill_fails_if_it_could_compare_nothing(self) -> None:
        for consul, expected in (None, "was not measured"), (self.outcome(READS, 1000), "does not answer reads"):
            found = complaints(HEALTHY, {"Quorate": self.outcome(), "Consul": consul})
            self.assertEqual(found, [f"FAILED: Consul {expected}"])

    def test_figures_may_exceed_neither_consuls_nor_the_growth_of_the_size(self) -> None:
        more, grows = "MORE than Consul: ", "GROWS faster than the size: "
        for ours, theirs, small, expected in [
            ((9000, 100, 50), (9000, 100, 50), (900, 10, 5), []),
            ((9001, 101, 51), (9000, 100, 50), (9000, 100, 50), [f"{more}log, CPU, memory"]),
            ((9001, 101, 51), (9001, 101, 51), (900, 10, 5), [f"{grows}log, CPU, memory"]),
            ((limits.REPORT_BYTES, 1, 1), (0, 1, 1), (0, 1, 1), []),
            ((limits.REPORT_BYTES + 1, 1, 1), (0, 1, 1), (0, 1, 1), [f"{more}log", f"{grows}log"]),
        ]:
            figures = {(FULL, "Quorate"): ours, (FULL, "Consul"): theirs, (SMALL, "Quorate"): small}
            results = {
                run: {HEALTHY: replace(self.outcome(), figures=limits.Figures(*it))} for run, it in figures.items()
            }
            self.assertEqual(excesses(results, FULL, HEALTHY), expected, ours)

    def test_an_outage_may_be_reported_but_not_for_each_request(self) -> None:
        for log_bytes, expected in (limits.OUTAGE_REPORT_BYTES, []), (150_000, ["MORE than Consul: log"]):
            theirs = self.outcome(READS, failed=1000)
            ours = replace(theirs, figures=limits.Figures(log_bytes, 0, 0))
            results = {(SMALL, "Quorate"): {"a fault": ours}, (SMALL, "Consul"): {"a fault": theirs}}
            self.assertEqual(excesses(results, SMALL, "a fault"), expected)

    def test_cpu_time_is_not_judged_while_the_programs_share_the_cores(self) -> None:
        figures = {(SMALL, "Quorate"): (0, 2, 2), (SMALL, "Consul"): (0, 1, 1)}
        results = {run: {HEALTHY: replace(self.outcome(), figures=limits.Figures(*it))} for run, it in figures.items()}
        self.assertEqual(excesses(results, SMALL, HEALTHY), ["MORE than Consul: memory"])


def sample(*parts: tuple[int, float], failed: int = 0) -> neighbours.Sample:
    """Each part is a number of requests, and their latency."""
    latencies = [latency for count, latency in parts for _ in range(count)]
    return neighbours.Sample(latencies, limits.Tally(len(latencies), {"no answer": failed}))


class Neighbours(unittest.TestCase):
    QUICK = dict.fromkeys(scenes.KINDS, sample((1000, 1)))
    USUAL = neighbours.Round(QUICK, QUICK, limits.Tally(200, {}), limits.Figures(0, 100, 50))

    def complaints(self, *rounds: neighbours.Round, judges_time: bool = True) -> list[str]:
        outcomes = {"Quorate": neighbours.Outcome(rounds), "Consul": neighbours.Outcome([self.USUAL])}
        return neighbours.complaints(outcomes, judges_time)

    def beside(self, kind: str, its_sample: neighbours.Sample) -> neighbours.Round:
        return replace(self.USUAL, beside=self.QUICK | {kind: its_sample})

    def test_the_p99_of_each_kind_may_double(self) -> None:
        for kind in scenes.KINDS:
            for beside, is_delayed in [
                (sample((1000, 2)), False),
                (sample((1000, 2.01)), True),
                (sample((10, 500), (990, 1)), False),
                (sample((11, 500), (989, 1)), True),
            ]:
                self.assertEqual(self.complaints(self.beside(kind, beside)), [f"DELAYED: {kind}"] * is_delayed)

    def test_a_stall_in_one_round_is_not_outvoted_by_the_others(self) -> None:
        stalled = self.beside(scenes.DNS, sample((31, 500), (969, 1)))
        self.assertEqual(self.complaints(self.USUAL, stalled, self.USUAL), ["DELAYED: DNS"])

    def test_a_p99_of_few_requests_does_not_pass(self) -> None:
        short = replace(self.USUAL, beside=dict.fromkeys(scenes.KINDS, sample((500, 1))))
        self.assertEqual(self.complaints(short), ["FAILED: too few requests for a p99"])
        self.assertEqual(self.complaints(short, short), [])

    def test_one_failed_request_fails_in_any_round(self) -> None:
        failing = self.QUICK | {scenes.WRITES: sample((1000, 1), failed=1)}
        cases: dict[str, Any] = {"alone": failing, "beside": failing, "neighbour": limits.Tally(200, {"429": 1})}
        for name, failure in cases.items():
            for judges_time in True, False:
                found = self.complaints(self.USUAL, replace(self.USUAL, **{name: failure}), judges_time=judges_time)
                self.assertEqual(found, [f"FAILED requests: {name}"])

    def test_a_quick_run_judges_only_the_log_of_the_figures(self) -> None:
        costly = replace(self.beside(scenes.READS, sample((1000, 9))), figures=limits.Figures(5000, 101, 51))
        self.assertEqual(self.complaints(costly), ["DELAYED: reads", "MORE than Consul: log, CPU, memory"])
        self.assertEqual(self.complaints(costly, judges_time=False), ["MORE than Consul: log"])

    def test_drill_fails_if_it_could_compare_nothing(self) -> None:
        usual = neighbours.Outcome([self.USUAL])
        broken = neighbours.Outcome([replace(self.USUAL, alone={scenes.DNS: sample((9, 1), failed=9)})])
        for ours, theirs, expected in [
            (None, usual, "Quorate was not measured"),
            (usual, None, "Consul was not measured"),
            (usual, broken, "Consul fails requests without a neighbour"),
        ]:
            self.assertEqual(neighbours.complaints({"Quorate": ours, "Consul": theirs}, True), [f"FAILED: {expected}"])
