"""Draws figures of a benchmark as bars, in SVG."""

import statistics
from collections.abc import Sequence
from html import escape

from bench.cluster import Table

COLORS = ("#8c8c8c", "#1f6feb", "#d97706")
LEFT, BAR_WIDTH, ROW = 190, 420, 18


def bars(programs: Sequence[str], table: Table, metrics: Sequence[str]) -> str:
    """One panel for each metric, with a linear scale of its own from 0, and a bar for each case and program."""
    parts, y = [], 4
    for metric in metrics:
        cases = {case: values for (case, name), values in table.items() if name == metric}
        rows = [
            (case, it, statistics.median(cases[case][it])) for case in cases for it in programs if it in cases[case]
        ]
        y += ROW + 8
        parts.append(f'<text x="10" y="{y}" font-weight="bold">{escape(metric)}</text>')
        for case, program, value in rows:
            y += ROW
            width = max(1, BAR_WIDTH * value / max(row[2] for row in rows))
            color = COLORS[programs.index(program) % len(COLORS)]
            parts.append(f'<text x="{LEFT - 8}" y="{y}" text-anchor="end">{escape(f"{case}, {program}")}</text>')
            parts.append(f'<rect x="{LEFT}" y="{y - 11}" width="{width:.0f}" height="13" fill="{color}"/>')
            parts.append(f'<text x="{LEFT + width + 6:.0f}" y="{y}">{value:,.{0 if value >= 100 else 1}f}</text>')
    size = f'width="{LEFT + BAR_WIDTH + 70}" height="{y + 14}"'
    head = f'<svg xmlns="http://www.w3.org/2000/svg" {size} font-family="sans-serif" font-size="13">'
    return "\n".join([head, f'<rect {size} fill="white"/>', *parts, "</svg>\n"])
