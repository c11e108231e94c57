"""The manual's page on clouds, and an agent's search for its servers."""

import re

from drills.pages import BLOCK, DOCS
from stack.steps import CLUSTER, expect_in, kill, wait

PAGE = (DOCS / "cloud.md").read_text()
RESULT = re.compile(r"agent: (?:Discovered servers|Cannot discover address): (.*)\n")


def block(text: str) -> str:
    """Returns the one code block of the page that contains `text`."""
    (found,) = [code for _, code in BLOCK.findall(PAGE) if text in code]
    return str(found)


def search(entry: str, expected: str) -> None:
    """Starts an agent with this entry of `retry_join`, and expects a text in the result that it logs."""
    CLUSTER.log_file("client").unlink(missing_ok=True)
    CLUSTER.configure("client", {"retry_join": [entry]})
    CLUSTER.start("client")
    try:
        wait(lambda: bool(RESULT.search(CLUSTER.log("client"))), True)
    finally:
        kill("client")
    expect_in(RESULT.findall(CLUSTER.log("client"))[0], expected)
