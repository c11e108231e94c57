"""The share of the code that past changes would rebuild in the package graph of a revision."""

import argparse
import dataclasses
import functools
import statistics
import subprocess
import tomllib
from collections import Counter
from collections.abc import Iterable
from pathlib import Path, PurePosixPath

ROOT = Path(__file__).resolve().parents[2]
FOLDERS = ["agent", "console", "shared"]


@dataclasses.dataclass
class Package:
    folder: str
    dependencies: set[str]
    # Lines of Rust below `src`, unit tests included.
    lines: int = 0
    # Lines of Rust below `tests`.
    test_lines: int = 0


type Graph = dict[str, Package]


def git(*args: str) -> str:
    return subprocess.check_output(["git", "-C", str(ROOT), *args], text=True)


def owner(graph: Graph, path: str, below: str = "src") -> str | None:
    """Returns the package that has the file below this folder."""
    return next((name for name, package in graph.items() if path.startswith(f"{package.folder}/{below}/")), None)


def read_graph(revision: str) -> Graph:
    graph: Graph = {}
    for path in git("ls-tree", "-r", "--name-only", revision, *FOLDERS).splitlines():
        if path.endswith("/Cargo.toml"):
            manifest = tomllib.loads(git("show", f"{revision}:{path}"))
            tables = [manifest, *manifest.get("target", {}).values()]
            names = {name for table in tables for name in table.get("dependencies", {})}
            graph[manifest["package"]["name"]] = Package(str(PurePosixPath(path).parent), names)
    for package in graph.values():
        package.dependencies &= graph.keys()
    for row in git("grep", "--count", "", revision, "--", "*.rs").splitlines():
        _, path, lines = row.rsplit(":", 2)
        if name := owner(graph, path):
            graph[name].lines += int(lines)
        elif name := owner(graph, path, "tests"):
            graph[name].test_lines += int(lines)
    return graph


def read_changes(until: str, count: int, revision: str) -> list[set[str]]:
    """Returns the Rust files that each of the last commits up to `until` edits, by their paths in `revision`."""
    commits = git("rev-list", "--no-merges", f"--max-count={count}", until).split()
    changes: list[set[str]] = []
    log = ["log", "--reverse", "--topo-order", "--find-renames", "--name-status", "--format=%x00%H"]
    for entry in git(*log, revision, "--not", f"{commits[-1]}^@").split("\0")[1:]:
        commit, *lines = entry.splitlines()
        rows = [line.split("\t") for line in lines if line]
        renames = {row[1]: row[2] for row in rows if row[0].startswith("R")}
        changes = [{renames.get(path, path) for path in change} for change in changes]
        if commit in commits:
            changes.append({row[-1] for row in rows if row[-1].endswith(".rs")})
    return changes


def with_dependents(graph: Graph, names: Iterable[str]) -> set[str]:
    found = set(names)
    while more := {name for name, package in graph.items() if package.dependencies & found} - found:
        found |= more
    return found


def longest_chain(graph: Graph) -> list[str]:
    @functools.cache
    def chain(name: str) -> list[str]:
        return [*max(map(chain, sorted(graph[name].dependencies)), key=len, default=[]), name]

    return max(map(chain, graph), key=len)


def report(graph: Graph, edits: list[set[str]]) -> None:
    all_lines = {name: package.lines + package.test_lines for name, package in graph.items()}
    source_lines = {name: package.lines for name, package in graph.items()}

    def share(names: set[str], lines: dict[str, int]) -> float:
        return sum(lines[name] for name in names) / sum(lines.values())

    rebuilt = [with_dependents(graph, names) for names in edits]
    chain = longest_chain(graph)
    print(f"{len(graph)} packages, {len(edits)} changes; the median rebuilds {statistics.median(map(len, rebuilt)):g}")
    for label, lines in ("src and tests", all_lines), ("src", source_lines):
        shares = [share(names, lines) for names in rebuilt]
        median, mean = statistics.median(shares), statistics.mean(shares)
        print(f"{label}: {sum(lines.values()):,} lines, median {median:.1%}, mean {mean:.1%}")
    print(f"depth {len(chain)}: {' < '.join(chain)}\n")
    print(f"{'package':24}{'changes':>8}{'rebuilds':>10}")
    for name, count in Counter(name for names in edits for name in sorted(names)).most_common(20):
        print(f"{name:24}{count:8}{share(with_dependents(graph, [name]), all_lines):10.1%}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("revision", nargs="?", default="HEAD", help="the revision whose graph is measured")
    parser.add_argument("--until", help="the last commit of the changes; the revision or an ancestor of it")
    parser.add_argument("--commits", type=int, default=300, help="the number of commits to read (%(default)s)")
    args = parser.parse_args()
    until = args.until or args.revision
    if git("rev-list", "--max-count=1", until, "--not", args.revision):
        parser.error(f"{until} is no ancestor of {args.revision}")
    if args.commits < 1:
        parser.error("--commits must be at least 1")

    graph = read_graph(args.revision)
    changes = read_changes(until, args.commits, args.revision)
    edits = [names for paths in changes if (names := {name for path in paths if (name := owner(graph, path))})]
    if not edits:
        parser.error("none of these commits edits a package; raise --commits")
    report(graph, edits)


if __name__ == "__main__":
    main()
