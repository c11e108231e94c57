"""Removes from observations what differs between two correct runs, and lists the remaining differences."""

import difflib
import json
import re
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

UUID = re.compile(r"\b[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}\b", re.I)
SHORT_ID = re.compile(r"(?<![\w.-])(?=[0-9a-f]*\d)[0-9a-f]{8}(?![\w.-])")
RFC3339 = re.compile(
    r"\b\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(\.\d+)?( ?(Z|[+-]\d\d:?\d\d))?( (UTC|[A-Z]{3,4}))?( m=[+-][\d.]+)?"
)
DURATION = re.compile(r"(?<![\w.])(\d+h)?(\d+m)?\d+(\.\d+)?(µs|us|ns|ms|s)(?![\w])")
CLIENT_PORT = re.compile(r"(?<=:)\d{4,5}(?=->)|(?<=->)([\d.]+|\[[0-9a-f:]+\]):\d{5}\b")
KEPT_INDEX = re.compile(r"(?<=modify index )\d+ != \d+")
VERSION = re.compile(r"(?<![\w.])v?\d+\.\d+\.\d+(-[0-9a-z]+)?(\+[0-9a-z.]+)?(:[0-9a-f]{0,8})?(?![\d.])")

INDEXES = {"CreateIndex", "ModifyIndex", "Index", "LastIndex", "RaftIndex"}
VERSIONS = {"Build", "build", "Version", "version", "Revision"}
HASHES = re.compile(r"(?<=Hash:)\s+[0-9a-f]{64}$")  # The hash of a token, policy or role in the output of a command.
FLOATS = {"Vec", "Error", "Adjustment", "Height", "Coord"}
HEADERS = (
    "content-type",
    "content-encoding",
    "vary",
    "allow",
    "location",
    "x-consul-index",
    "x-consul-contenthash",
    "x-consul-knownleader",
    "x-consul-lastcontact",
    "x-consul-effective-consistency",
    "x-consul-translate-addresses",
    "x-consul-query-backend",
    "x-cache",
    "age",
    "retry-after",
)


def text(value: str, durations: bool = True) -> str:
    value = UUID.sub("<uuid>", value)
    value = RFC3339.sub("<time>", value)
    value = CLIENT_PORT.sub("<port>", value)
    value = KEPT_INDEX.sub("<index> != <index>", value)
    return DURATION.sub("<duration>", value) if durations else value


def lines(output: str) -> list[str]:
    """Returns the lines of a command, with two blanks between columns. A help text ends with its `Usage:` line."""
    found = []
    for raw in output.replace("\r", "").split("\n"):
        line = HASHES.sub(" <hash>", SHORT_ID.sub("<id>", text(raw.rstrip())))
        line = re.sub(r"""(?:(?<=Usage: )|(?<=[`"])|(?<=\$ ))(consul|agent)(?= )""", "<program>", line)
        found.append(re.sub(r"(?<=\S)\s{2,}", "  ", line))
        if line.startswith("Usage:"):
            break
    while found and not found[-1]:
        found.pop()
    return found


def body(value: Any, ignore: Sequence[str] = (), unordered: bool = False, key: str = "", path: str = "") -> Any:
    """Returns a JSON value without its IDs, times, indexes, versions and the values of ignored keys."""
    if any(rule == key or path.endswith("." + rule) for rule in ignore):
        return "<ignored>"
    if isinstance(value, dict):
        fields: dict[str, Any] = {}
        for inner_key, inner in value.items():
            name = UUID.sub("<uuid>", inner_key)
            while name in fields:
                name += "'"
            fields[name] = body(inner, ignore, unordered, inner_key, f"{path}.{inner_key}")
        return fields
    if isinstance(value, list):
        items = [body(inner, ignore, unordered, key, path + ".*") for inner in value]
        return sorted(items, key=repr) if unordered else items
    if isinstance(value, bool) or value is None:
        return value
    if isinstance(value, int | float):
        if key in INDEXES and isinstance(value, int):
            return "<index>" if value > 1 else value
        return "<number>" if key in FLOATS else value
    if key in ("Hash", "ContentHash") and value:
        return "<hash>"
    return "<version>" if key in VERSIONS and VERSION.match(value) else text(value, durations=False)


def shape(value: Any) -> Any:
    """Returns the keys and types of a JSON value."""
    if isinstance(value, dict):
        return {key: shape(inner) for key, inner in value.items()}
    if isinstance(value, list):
        return [shape(inner) for inner in value[:1]]
    return {str: "string", bool: "boolean", int: "number", float: "number"}.get(type(value), "null")


def headers(pairs: Iterable[tuple[str, str]]) -> dict[str, str]:
    found: dict[str, str] = {}
    for name, value in ((name.lower(), value) for name, value in pairs):
        if name == "x-consul-index" and value not in ("0", "1"):
            found.setdefault(name, "<index>")
        elif name in ("x-consul-lastcontact", "age") and value.isdigit():
            found.setdefault(name, "<number>")
        elif name == "x-consul-contenthash" and value:
            found.setdefault(name, "<hash>")
        elif name in HEADERS:
            found.setdefault(name, value)
    return found


def dig(output: str, count_only: bool) -> dict[str, Any]:
    """Returns the response in the output of `dig`, with sorted sections and without SOA serials."""
    header = re.search(r"status: (\w+).*\n;; flags:([^;]*);", output)
    if not header:
        raise TimeoutError("no DNS response")
    edns = re.search(r"EDNS: .* udp: (\d+)", output)
    response = {"status": header[1], "flags": sorted(header[2].split()), "edns": edns and int(edns[1])}
    for section in "answer", "authority", "additional":
        block = output.partition(f";; {section.upper()} SECTION:\n")[2].partition("\n\n")[0]
        records = [text(" ".join(line.split()), durations=False) for line in block.splitlines()]
        records = [re.sub(r"( SOA \S+ \S+) \d+", r"\1 <serial>", record) for record in records]
        response[section] = len(records) if count_only else sorted(records)
    return response


def differences(reference: Any, subject: Any, path: str = "") -> Iterator[str]:
    if isinstance(reference, dict) and isinstance(subject, dict):
        for key in {**reference, **subject}:
            here = f"{path}.{key}" if path else str(key)
            if key not in subject:
                yield f"{here}: only Consul has it: {brief(reference[key])}"
            elif key not in reference:
                yield f"{here}: only Quorate has it: {brief(subject[key])}"
            else:
                yield from differences(reference[key], subject[key], here)
    elif isinstance(reference, list) and isinstance(subject, list):
        if all(isinstance(item, str) for item in reference + subject):
            changes = list(difflib.unified_diff(reference, subject, lineterm="", n=0))[2:]
            sides = {"-": "Consul", "+": "Quorate"}
            yield from (f"{path}: only {sides[line[0]]} has it: {line[1:]}" for line in changes if line[0] in sides)
            return
        for index, pair in enumerate(zip(reference, subject, strict=False)):
            yield from differences(*pair, path=f"{path}[{index}]")
        yield from (f"{path}: only Consul has it: {brief(extra)}" for extra in reference[len(subject) :])
        yield from (f"{path}: only Quorate has it: {brief(extra)}" for extra in subject[len(reference) :])
    elif reference != subject or type(reference) is not type(subject):
        yield f"{path}: Consul {brief(reference)}, Quorate {brief(subject)}"


def brief(value: object) -> str:
    shown = json.dumps(value, ensure_ascii=False)
    return shown if len(shown) <= 300 else shown[:297] + "..."
