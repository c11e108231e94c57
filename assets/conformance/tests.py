"""Tests of the comparison itself: it must see differences, and its list of known ones must not rot."""

import contextlib
import io
import signal
import subprocess
import tempfile
import unittest
from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any
from unittest import mock

from conformance import compare, later, normalise
from conformance.compare import (
    ATTEMPTS_MAX,
    Known,
    StaleEntryError,
    Verdict,
    is_repeated,
    judge,
    judge_all,
    known_steps,
)
from conformance.lookup import judge as lookups
from conformance.lookup.generate import draw_case
from conformance.sequence import generate, lockstep
from conformance.sequence.__main__ import RUNS_MAX, decide
from conformance.sequence.judge import Judge
from conformance.sequence.lockstep import Outcome
from conformance.sequence.shrink import shrink
from conformance.side import Side
from conformance.start import __main__ as starts
from conformance.start import generate as hosts
from conformance.start import lockstep as host_lockstep
from conformance.start import mutations
from conformance.steps import Answer, Scenario, Step
from lab.launcher import ExitedError, Launcher

ONE, TWO = "0b1d3c80-8c3f-4d2e-9d21-6a3f6f2e1a01", "ffffffff-0000-1111-2222-333333333333"
SAME: list[tuple[Any, Any]] = [
    ({"ID": ONE}, {"ID": TWO}),
    ({ONE: 1}, {TWO: 1}),
    ({"ModifyIndex": 12}, {"ModifyIndex": 900}),
    ({"Build": "1.8.7:"}, {"Build": "0.1.0:abcdef"}),
    ({"T": "2026-11-20T23:38:00.1Z"}, {"T": "2020-01-02T03:04:05Z"}),
    ({"Hash": "x="}, {"Hash": "y="}),
]
DIFFERENT: list[tuple[Any, Any]] = [
    ({"ID": ONE}, {"ID": ""}),
    ({"ModifyIndex": 12}, {"ModifyIndex": 0}),
    ({"ModifyIndex": 12}, {"ModifyIndex": "12"}),
    ({"Hash": "x="}, {"Hash": ""}),
    ({"Port": 80}, {"Port": 81}),
    ({"Node": "a"}, {"Node": "b"}),
    ({"Addr": "172.20.20.10"}, {"Addr": "172.20.20.11"}),
    ({"a": 1, "b": 2}, {"a": 1}),
    ({"a": None}, {"a": []}),
    ({"a": None}, {}),
    ({"a": True}, {"a": 1}),
    ([1, 2], [2, 1]),
    (["a", "b"], ["b", "a"]),
    ([1], [1, 1]),
]
DIG = """;; ->>HEADER<<- opcode: QUERY, status: NOERROR, id: 7
;; flags: qr aa; QUERY: 1, ANSWER: 1, AUTHORITY: 1, ADDITIONAL: 1

; EDNS: version: 0, flags:; udp: 1232
;; ANSWER SECTION:
one.node.consul.\t0\tIN\tA\t10.0.0.1

;; AUTHORITY SECTION:
consul. 0 IN SOA ns.consul. hostmaster.consul. 1700000000 3600 600 86400 0

"""


def is_same(one: Any, other: Any, **options: Any) -> bool:
    return not list(normalise.differences(normalise.body(one, **options), normalise.body(other, **options)))


def answer(status: int, body: str = "") -> Answer:
    return Answer({"status": status, "body": body}, body, status=status)


class Normalising(unittest.TestCase):
    def test_values_of_one_run_are_hidden(self) -> None:
        for one, other in SAME:
            self.assertTrue(is_same(one, other), (one, other))

    def test_other_values_are_compared(self) -> None:
        for one, other in DIFFERENT:
            self.assertFalse(is_same(one, other) or is_same(other, one), (one, other))

    def test_options_hide_order_and_values_but_not_keys(self) -> None:
        self.assertTrue(is_same([1, 2], [2, 1], unordered=True))
        self.assertTrue(is_same({"a": {"b": 1}}, {"a": {"b": 2}}, ignore=["a.b"]))
        self.assertFalse(is_same({"a": {"b": 1}}, {"a": {}}, ignore=["a.b"]))

    def test_tables_keep_addresses_and_lose_widths_and_versions(self) -> None:
        self.assertEqual(normalise.lines("a     b\n"), ["a  b"])
        self.assertEqual(normalise.VERSION.sub("V", "172.20.20.10:8301  1.8.7"), "172.20.20.10:8301  V")

    def test_only_consuls_headers_count(self) -> None:
        self.assertEqual(normalise.headers([("X-Consul-Index", "17"), ("Date", "x")]), {"x-consul-index": "<index>"})

    def test_dns_records_are_read(self) -> None:
        soa = "consul. 0 IN SOA ns.consul. hostmaster.consul. <serial> 3600 600 86400 0"
        sections = {"answer": ["one.node.consul. 0 IN A 10.0.0.1"], "authority": [soa], "additional": []}
        self.assertEqual(
            normalise.dig(DIG, False), {"status": "NOERROR", "flags": ["aa", "qr"], "edns": 1232} | sections
        )


class Judging(unittest.TestCase):
    def test_verdicts(self) -> None:
        plain, expecting = Step("http"), Step("http", status=200)
        known = Known("kv", "", "http", "a reason", ["status: Consul 200, Quorate 403"])
        error = Answer({"error": "timed out"})
        for step, consul, quorate, entry, verdict in [
            (plain, answer(200), answer(200), None, Verdict.PASS),
            (plain, answer(200), answer(403), None, Verdict.DIFF),
            (plain, error, error, None, Verdict.DIFF),
            (expecting, answer(500), answer(500), None, Verdict.DIFF),
            (expecting, answer(500), answer(200), None, Verdict.CONSUL),
            (plain, answer(200), answer(403), known, Verdict.KNOWN),
            (plain, answer(200), answer(500), known, Verdict.DIFF),
            (plain, answer(200), answer(403, "more"), known, Verdict.DIFF),
            (plain, answer(200), answer(200), known, Verdict.STALE),
        ]:
            result = judge(step, consul, quorate, entry, [])
            self.assertEqual(result.verdict, verdict, result)
            self.assertEqual(result.has_failed(), verdict not in (Verdict.PASS, Verdict.KNOWN))

    def test_only_a_failure_that_consul_may_have_caused_is_repeated(self) -> None:
        for consul, quorate, repeats in [
            (answer(200), answer(200), False),
            (answer(500), answer(200), True),
            (answer(200, "odd"), answer(200), True),
            (answer(200), answer(500), False),
            (answer(500), answer(500), False),
        ]:
            results = [judge(Step("http", status=200), consul, quorate, None, [])]
            self.assertEqual(is_repeated(results, []), repeats, results)
            self.assertFalse(is_repeated(results, results * (ATTEMPTS_MAX - 1)))

    def test_a_repetition_excuses_a_race_of_consul_and_none_of_quorate(self) -> None:
        step = Step("http")
        usual = answer(200)
        odd = answer(200, "odd")
        for consul, quorate, verdict in [(odd, usual, Verdict.PASS), (usual, odd, Verdict.DIFF)]:
            disputed = judge(step, consul, quorate, None, []).disputed
            assert disputed
            self.assertEqual(judge_all(step, usual, [usual, disputed], None, []).verdict, verdict)

    def test_only_listed_additions_are_left_out(self) -> None:
        additions = later.load(Path(__file__).with_name("later.toml").read_text())
        check = {"Name": "c", "Interval": "1s"}
        for consul, quorate, verdict in [
            ([{"Name": "c"}], [check], Verdict.PASS),
            ([{"Name": "c"}], [{**check, "Other": 1}], Verdict.DIFF),
            ([{**check, "Interval": "2s"}], [check], Verdict.DIFF),
            ("ACL not found", "token does not exist: ACL not found", Verdict.PASS),
            ("ACL not found", "no such token: ACL not found", Verdict.DIFF),
            ("Bad request: Missing ID", "Missing ID", Verdict.PASS),
            ("Bad request: Missing ID", "Missing name", Verdict.DIFF),
        ]:
            result = judge(Step("http"), Answer({"body": consul}), Answer({"body": quorate}), None, additions)
            self.assertEqual(result.verdict, verdict, result)

    def test_command_that_times_out_on_both_sides_fails(self) -> None:
        late = Answer({"exit": "timeout"})
        self.assertEqual(judge(Step("cli"), late, late, None, []).verdict, Verdict.DIFF)

    def test_trigger_must_succeed(self) -> None:
        for kind, trigger, verdict in [
            ("http", answer(200), Verdict.PASS),
            ("http", answer(500), Verdict.DIFF),
            ("http", Answer({"error": "timed out"}), Verdict.DIFF),
            ("cli", Answer({"exit": 0}), Verdict.PASS),
            ("cli", Answer({"exit": 1}), Verdict.DIFF),
        ]:
            step, both = Step("blocking", inner=Step("http"), trigger=Step(kind)), Answer({}, trigger=trigger)
            self.assertEqual(judge(step, both, both, None, []).verdict, verdict, trigger)

    def test_entry_must_name_exactly_one_step(self) -> None:
        text = 'difference = [{ scenario = "kv", section = "", step = "cli n1 info", reason = "r", shows = ["s"] }]'
        step = Step("cli", "n1", "info")
        self.assertEqual(list(known_steps(text, [Scenario("kv", "", 1, [step])])), [step])
        for steps in [Step("cli", "n1", "members")], [step, step]:
            self.assertRaises(StaleEntryError, known_steps, text, [Scenario("kv", "", 1, steps)])


class Running(unittest.TestCase):
    def setUp(self) -> None:
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.side = Side("agent", "consul", mock.Mock(), 1, self.directory)
        self.enterContext(mock.patch("lab.launcher.subprocess")).Popen.return_value.poll.return_value = None
        self.request = self.enterContext(mock.patch.object(self.side, "request"))

    def test_save_must_find_a_value(self) -> None:
        self.request.return_value = 200, [], b'{"Zero": 0, "Empty": "", "Null": null}'
        self.side.do(Step("http", "n1", save={"x": "Zero"}))
        self.assertEqual(self.side.saved["x"], 0)
        for path in "Empty", "Null", "Missing", "header:Missing":
            self.assertIn("nothing to save", self.side.do(Step("http", "n1", save={"x": path})).seen["error"])
        self.assertRaises(LookupError, self.side.output, Step("cli", save={"x": "ID: (.+)"}), "cli", 0, "other", "")

    def test_start_fails_if_the_http_port_never_answers(self) -> None:
        self.request.side_effect = ConnectionRefusedError
        self.assertIn("does not answer", self.side.do(Step("start", "n1", timeout=0)).seen["error"])

    def test_nolog_fails_on_a_matching_line(self) -> None:
        self.side.do(Step("start", "n1", wait=False))
        (self.directory / "n1/agent-1.log").write_text("started replication\n")
        self.assertEqual(self.side.do(Step("nolog", "n1", "stopped")).seen, {})
        self.assertIn("unexpected line", self.side.do(Step("nolog", "n1", "started")).seen["error"])

    def test_out_refuses_a_directory_that_no_run_made(self) -> None:
        (self.directory / "tls").mkdir()
        argv = [str(Path(__file__).with_name("run")), "--agent", "false", "--out", str(self.directory), "tls"]
        done = subprocess.run(argv, capture_output=True, text=True, check=False, timeout=60)
        self.assertIn("is not from an earlier run", done.stderr)


class Sequences(unittest.TestCase):
    def test_a_seed_decides_the_case(self) -> None:
        self.assertEqual(generate.draw_case(7, 50), generate.draw_case(7, 50))
        self.assertNotEqual(generate.draw_case(7, 50), generate.draw_case(9, 50))

    def test_a_sequence_fails_if_a_difference_repeats_or_no_run_passes(self) -> None:
        case = generate.draw_case(0, 5)
        same = Outcome(case)
        differs = Outcome(case, ["answer.status: Consul 200, Quorate 500"])
        void = Outcome(case, ["Consul fails: timed out"], is_void=True)
        for runs, last in [
            ([differs, differs, same], same),
            ([differs, void, differs, differs, same], differs),
            ([void, void, void, same], same),
            ([void] * RUNS_MAX + [same], void),
        ]:
            with contextlib.redirect_stdout(io.StringIO()):
                self.assertIs(decide(mock.Mock(side_effect=runs), 0, 5), last)

    def test_shrinking_leaves_the_steps_and_fields_that_matter(self) -> None:
        def fails(case: generate.Case) -> bool:
            return any(step.target == "cause" and "needed" in step.body for step in case.steps)

        cause = generate.Step("server", "PUT", "cause", {"needed": 1, "other": 2})
        effect = generate.Step("client", "PUT", "effect")
        for seed in range(20):
            noise = generate.draw_case(seed, 30).steps
            case = generate.Case(True, (*noise[:seed], cause, *noise[seed:], effect))
            small = shrink(case, lambda cases: next(filter(fails, cases), None), 3, 200)
            self.assertEqual(list(map(str, small.steps)), ['server: PUT cause {"needed": 1}', "client: PUT effect"])
            self.assertFalse(small.has_acls)


class MockedSequences(unittest.TestCase):
    """Runs sequences on mocked clusters. A test gives each program one behaviour for each run: a status or an error."""

    def decide(self, consul: Sequence[int | Exception], quorate: Sequence[int | Exception], crash: bool = False) -> str:
        behaviours = {"consul": iter(consul), "agent": iter(quorate)}

        def cluster(program: str, *_: object) -> mock.Mock:
            behaviour = next(behaviours[program])
            mocked = mock.Mock(**{"observe.return_value": {}, "perform.return_value": {"status": behaviour}})
            if isinstance(behaviour, Exception):
                mocked.perform.side_effect = behaviour
            if crash and program == "agent":
                mocked.check_crashes.side_effect = ExitedError("server exited with -6")
            return mocked

        run = partial(lockstep.run, consul="consul", agent="agent", judge=Judge())
        patch = mock.patch.multiple(lockstep, SequenceSide=cluster, isolate_thread=mock.Mock())
        with patch, contextlib.redirect_stdout(io.StringIO()):
            return "".join(decide(run, 0, 1).lines[:1])

    def test_exit_or_hang_of_quorate_is_not_repeated(self) -> None:
        for fault in ExitedError("exited with 101"), TimeoutError("timed out"), ConnectionRefusedError():
            self.assertIn("Quorate fails", self.decide([200, 200], [fault, 200]))
            self.assertIn("Quorate fails", self.decide([fault, 200], [fault, 200]))
            self.assertIn("Quorate fails", self.decide([500, 200, 200], [200, fault, 200]))

    def test_crash_that_no_request_notices_fails(self) -> None:
        for first in 200, 500, TimeoutError():
            self.assertIn("exited with -6", self.decide([first, 200], [200, 200], crash=True))

    def test_unsteady_consul_is_repeated(self) -> None:
        for fault in 500, ExitedError("exited with 2"), TimeoutError("timed out"):
            self.assertEqual(self.decide([fault, 200], [200, 200]), "")

    def test_one_odd_response_of_quorate_fails(self) -> None:
        self.assertIn("Consul 200, Quorate 500", self.decide([200] * RUNS_MAX, [500] + [200] * RUNS_MAX))


class MockedScenarios(unittest.TestCase):
    def attempt(self, consul: Answer, quorate: Answer, faults: list[str]) -> list[compare.Result]:
        sides = [mock.Mock(answer=consul), mock.Mock(answer=quorate, **{"faults.return_value": faults})]
        side = mock.Mock(side_effect=sides, do=lambda it, _step: it.answer)
        with mock.patch.multiple(compare, Lab=mock.Mock(), Side=side):
            return compare.run(Scenario("kv", "", 2, [Step("cli")]), "consul", "agent", {}, [], Path(), [])

    def test_crash_or_hang_of_quorate_ends_the_attempts(self) -> None:
        usual, odd, late = (Answer({"exit": code}) for code in (0, 1, "timeout"))
        for consul, quorate, faults, repeats in [
            (odd, usual, [], True),
            (late, usual, [], True),
            (odd, usual, ["n2/agent-2 exited with -6"], False),
            (usual, usual, ["n2/agent-2 hangs"], False),
            (usual, late, [], False),
        ]:
            results = self.attempt(consul, quorate, faults)
            self.assertTrue(results[-1].has_failed())
            self.assertEqual(is_repeated(results, []), repeats, results)


class RandomLookups(unittest.TestCase):
    def test_each_known_difference_quotes_the_manual(self) -> None:
        manual = (Path(__file__).parent.parent / "docs/compat.md").read_text()
        self.assertEqual([it.manual for it in lookups.KNOWN if it.manual not in manual], [])

    def test_reason_explains_only_the_outcome_that_go_has_on_the_amended_case(self) -> None:
        case = replace(draw_case(0, 0), behaviours={"::1": "refers with EDNS"}, names=["same", "known", "wrong"])
        theirs = ["10.0.0.1", "no such host", "no such host"]

        def observe_go(seen: Any) -> list[str]:
            return ["10.0.0.1", "10.0.0.2", "10.0.0.3"] if seen.behaviours == {"::1": "refers"} else theirs

        found = lookups.differences(case, ["10.0.0.1", "10.0.0.2", "10.0.0.9"], theirs, observe_go)
        self.assertEqual([(it.name, len(it.reasons)) for it in found], [("known", 1), ("wrong", 0)])


class RandomHosts(unittest.TestCase):
    def test_each_known_difference_quotes_the_manual(self) -> None:
        manual = (Path(__file__).parent.parent / "docs/compat.md").read_text()
        self.assertEqual([it.manual for it in host_lockstep.KNOWN if it.manual not in manual], [])

    def test_known_difference_needs_its_cause_and_explains_no_other_line(self) -> None:
        refusal = "only Consul refuses to start: invalid character"
        for story, lines, is_explained in (
            (["conf/base.json bom", "start"], [refusal], True),
            (["conf/base.json crlf", "start"], [refusal], False),
            (["conf/base.json bom", "start"], [refusal, "ports: only Consul has it: 8500"], False),
        ):
            self.assertEqual(bool(host_lockstep.explain(["base"], story, lines)), is_explained, (story, lines))

    def test_refusal_of_a_server_does_not_explain_that_of_a_client(self) -> None:
        story = ["start", "flags/id-flag.json .node-id misspelt", "restart"]
        lines = ["only Quorate refuses to start: data directory data belongs to node 1"]
        self.assertTrue(host_lockstep.explain(["base", "server"], story, lines))
        self.assertFalse(host_lockstep.explain(["base"], story, lines))

    def test_slow_agent_is_no_difference_but_a_crash_is(self) -> None:
        def run(line: str, case: hosts.Case, patience_s: float) -> host_lockstep.Outcome:
            return host_lockstep.Outcome(case, lines=[line] if patience_s < starts.PATIENCES_S[-1] else [])

        for line, verdict in ("handlers: none", "both started"), ("Quorate crashes: panic", "differences"):
            self.assertEqual(starts.verdict(starts.decide(partial(run, line), hosts.draw_case(0))), verdict)

    def test_difference_shrinks_to_its_edit(self) -> None:
        cause, noise = mutations.Edit("data/node-id", "bom"), mutations.Edit("conf", "symlink")
        steps = hosts.Step("start", (noise,)), hosts.Step("restart", (noise, cause))

        def run(case: hosts.Case, _patience_s: float) -> host_lockstep.Outcome:
            has_cause = any(cause in step.edits for step in case.steps[1:])
            return host_lockstep.Outcome(case, lines=["node ID: differs"] * has_cause)

        found = starts.smallest(run, run(hosts.Case(("base", "logs", "pid"), steps), 0), 50)
        self.assertEqual(found.case, hosts.Case(("base",), (hosts.Step("start"), hosts.Step("restart", (cause,)))))

    def test_mutation_reaches_each_value_that_it_changes(self) -> None:
        found = list(mutations.mutated({"a": ["x", 1], "b": "Y"}, "upper-case"))
        self.assertEqual(found, [(("a", 0), {"a": ["X", 1], "b": "Y"})])
        [(_, twice)] = mutations.mutated({"a": 1}, "repeated-key")
        self.assertEqual(mutations.as_json(twice).split(), ["{", '"a":', "1,", '"a":', "2", "}"])


class Crashes(unittest.TestCase):
    @contextlib.contextmanager
    def launcher(self) -> Iterator[Launcher]:
        with Launcher(env={}) as launcher:
            yield launcher

    def test_restart_does_not_hide_a_crash(self) -> None:
        with self.launcher() as launcher:
            launcher.launch("one", ["/bin/sh", "-c", "exit 1"]).wait()
            launcher.stop("one")
            launcher.launch("one", ["/bin/sleep", "60"])
            self.assertEqual(launcher.crashes(), [("one", 1)])

    def test_panic_during_a_stop_is_a_crash(self) -> None:
        with self.launcher() as launcher:
            process = launcher.launch("one", ["/bin/sh", "-c", "echo thread panicked at main.rs; exit 1"])
            launcher.expected_exits.add(process)
            process.wait()
            self.assertEqual(launcher.crashes(), [("one", 1)])

    def test_stop_excuses_only_its_own_exit_codes(self) -> None:
        for how, crashes in (signal.SIGTERM, []), (signal.SIGUSR1, [("one", -signal.SIGUSR1)]):
            with self.launcher() as launcher:
                launcher.launch("one", ["/bin/sleep", "60"])
                launcher.stop("one", how)
                self.assertEqual(launcher.crashes(), crashes)
