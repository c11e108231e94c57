"""Reads the procedures out of the manual's pages."""

import re
import textwrap
from dataclasses import dataclass
from pathlib import Path

DOCS = Path(__file__).resolve().parent.parent / "docs"
PAGES = ("operations", "security", "backups", "federation", "migrate", "upgrades")
BLOCK = re.compile(r"^ *```(\w*)\n(.*?)^ *```\n", re.M | re.S)


@dataclass(frozen=True, eq=False)
class Step:
    """The lines of a code block from one comment `# on PLACE` to the next."""

    language: str
    place: str
    text: str

    def is_only_for_secured(self) -> bool:
        return "only if secured" in self.text.partition("\n")[0]


@dataclass(frozen=True)
class Section:
    prose: str
    steps: list[Step]

    def is_procedure(self) -> bool:
        return bool(self.steps or re.search(r"^(1\.|(- )?To) ", self.prose, re.M))


def steps_of(language: str, block: str) -> list[Step]:
    steps = []
    for text in filter(None, re.split(r"^(?=# on )", textwrap.dedent(block), flags=re.M)):
        place = re.match(r"# on ([^:\n]+)", text)
        steps.append(Step(language, place[1] if place else "a server", text))
    return steps


def read() -> dict[str, Section]:
    """Returns the sections by PAGE#ANCHOR."""
    sections = {}
    for page in PAGES:
        for text in re.split(r"^(?=##+ )", (DOCS / f"{page}.md").read_text(), flags=re.M):
            title = text.splitlines()[0].lstrip("# ")
            anchor = re.sub(r"[^\w -]", "", title).replace(" ", "-").lower()
            steps = [step for language, block in BLOCK.findall(text) for step in steps_of(language, block)]
            sections[f"{page}#{anchor}"] = Section(BLOCK.sub("", text), steps)
    return sections
