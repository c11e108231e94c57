"""Tests of the comparisons: additions pass, losses and changes do not."""

import tempfile
import unittest
from pathlib import Path
from unittest import mock

from upgrade.__main__ import record
from upgrade.counters import faults
from upgrade.interfaces import lost
from upgrade.storage import is_kept


class Comparing(unittest.TestCase):
    def test_answers_may_gain_only_fields(self) -> None:
        was = [{"Key": "a", "Flags": 1}]
        self.assertTrue(is_kept(was, [{"Key": "a", "Flags": 1, "New": 0}]))
        for now in [{"Key": "a", "Flags": 2}], [{"Key": "a"}], [], was * 2, None:
            self.assertFalse(is_kept(was, now), now)

    def test_list_items_match_one_to_one_in_any_order(self) -> None:
        self.assertFalse(is_kept(["a", "a"], ["a", "b"]))
        self.assertFalse(is_kept(["a", "a", "b"], ["a", "b", "b"]))
        self.assertTrue(is_kept(["a", "a", "b"], ["b", "a", "a"]))
        self.assertTrue(is_kept([{"A": 1}, {"A": 1, "B": 2}], [{"A": 1, "B": 2}, {"A": 1, "C": 3}]))

    def test_interfaces_may_only_grow(self) -> None:
        was = {"flags": ["-a"], "path": [200, "json", [".A"]]}
        self.assertEqual(list(lost(was, {"flags": ["-a", "-b"], "path": [200, "json", [".A", ".B"]]}, "")), [])
        changes: list[dict[str, object]] = [{"flags": []}, {"path": [200, "json", []]}, {"path": [404, None, [".A"]]}]
        for change in changes:
            self.assertEqual(len(list(lost(was, {**was, **change}, ""))), 1, change)


class Counting(unittest.TestCase):
    def test_increment_takes_effect_as_it_was_answered(self) -> None:
        answers = {0: True, 1: False}
        for stored, expected in ([0], None), ([0, 2], None), ([2], "missing"), ([0, 1], "applied twice"):
            found = list(faults(stored, answers))
            self.assertEqual([str(expected) in it for it in found], [True] if expected else [], stored)


class Recording(unittest.TestCase):
    def test_failed_recording_leaves_no_directory(self) -> None:
        for error in OSError, KeyboardInterrupt:
            with tempfile.TemporaryDirectory() as data, mock.patch("upgrade.storage.record", side_effect=error):
                self.assertRaises(error, record, "agent", "console", Path(data, "release"))
                self.assertEqual(list(Path(data).iterdir()), [])

    def test_only_the_newest_release_keeps_its_interfaces(self) -> None:
        with (
            tempfile.TemporaryDirectory() as data,
            mock.patch("upgrade.storage.record"),
            mock.patch("upgrade.__main__.interfaces", return_value={}),
        ):
            for release in "old", "new":
                record("agent", "console", Path(data, release))
            self.assertEqual(list(Path(data).glob("*/*")), [Path(data, "new/interfaces.json")])
