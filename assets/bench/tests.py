"""Tests of the rows of `width`. They need no agent."""

import unittest
from string import Template

from bench.width import inventory
from bench.width.draw import Draw
from bench.width.rows import Request
from bench.width.run import all_rows


class Width(unittest.TestCase):
    def test_each_endpoint_command_verb_and_page_has_a_row(self) -> None:
        self.assertEqual(inventory.mismatches(all_rows()), [])

    def test_a_missing_row_is_noticed(self) -> None:
        for name in "GET /v1/acl/token/self", "agent kv put", "console get locks", "GET /ui/east/elections":
            rows = [row for row in all_rows() if not row.name.startswith(name)]
            self.assertEqual(inventory.mismatches(rows), [f"{name} has no row"])

    def test_each_placeholder_has_a_value(self) -> None:
        for row in all_rows():
            body = row.body if isinstance(row, Request) else None
            for name in Template(f"{row.text} {body}").get_identifiers():
                self.assertTrue(hasattr(Draw, name), f"{name} in {row.name}")
