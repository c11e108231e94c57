"""The ways in which people and their tools change a value, a text or a file, whichever setting it holds."""

import json
import os
import re
import shutil
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

# The agents run as `nobody`.
USER = 65534
# A suffix that lets a dict hold a key twice. The suffix is removed when the document is written.
TWIN = "\0"

type Pointer = tuple[str | int, ...]


@dataclass(frozen=True)
class Edit:
    # A path, or a pattern that stands for its first match.
    target: str
    mutation: str
    # Chooses among the values of a document that the mutation would change.
    pick: int = 0


def of_text(change: Callable[[str], Any]) -> Callable[[Any], Any]:
    return lambda value: change(value) if isinstance(value, str) else value


def of_number(change: Callable[[int], Any]) -> Callable[[Any], Any]:
    return lambda value: change(value) if type(value) is int else value


def successor(text: str, kind: str = "0-8a-yA-Y") -> str:
    """Replaces the last character of this kind by the next one."""
    return re.sub(f"[{kind}](?=[^{kind}]*$)", lambda it: chr(ord(it[0]) + 1), text)


def changed(value: Any) -> Any:
    """Returns another value that is likely to be valid too."""
    if isinstance(value, bool):
        return not value
    if isinstance(value, str):
        return successor(value, "0-8") if re.search("[0-8]", value) else successor(value)
    return value + 1 if isinstance(value, int) else value


VALUES: dict[str, Callable[[Any], Any]] = {
    "null": lambda _: None,
    "empty": lambda it: type(it)(),
    "changed": changed,
    "misspelt": of_text(successor),
    "upper-case": of_text(str.upper),
    "space-before": of_text(lambda it: f" {it}"),
    "space-after": of_text(lambda it: f"{it} "),
    "line-end": of_text(lambda it: f"{it}\n"),
    "windows-line-end": of_text(lambda it: f"{it}\r\n"),
    "slash-after": of_text(lambda it: f"{it}/"),
    "shortened": of_text(lambda it: it[:-1]),
    "accented": of_text(lambda it: f"{it}é"),
    "unquoted": of_text(lambda it: int(digits[0]) if (digits := re.fullmatch(r"\d+(?=[smh]?$)", it)) else it),
    "quoted": lambda it: json.dumps(it) if isinstance(it, int) else it,
    "as-digit": lambda it: int(it) if isinstance(it, bool) else it,
    "negative": of_number(lambda it: -it),
    "as-float": of_number(float),
    "in-a-list": lambda it: [it],
    "out-of-its-list": lambda it: it[0] if isinstance(it, list) and it else it,
    "repeated-item": lambda it: [*it, it[0]] if isinstance(it, list) and it else it,
    "unknown-key": lambda it: it | {"comment": "text"} if isinstance(it, dict) else it,
}
# Mutations of a key. Each returns the entries that replace one entry of an object.
KEYS: dict[str, Callable[[str, Any], dict[str, Any]]] = {
    "missing-key": lambda _key, _value: {},
    "upper-case-key": lambda key, value: {key.upper(): value},
    "lower-case-key": lambda key, value: {key.lower(): value},
    "camel-case-key": lambda key, value: {key.title().replace("_", ""): value},
    "repeated-key": lambda key, value: {key: value, key + TWIN: changed(value)},
}
TEXTS: dict[str, Callable[[bytes], bytes]] = {
    "emptied": lambda _: b"",
    "blank": lambda _: b"\n",
    "bom": lambda it: b"\xef\xbb\xbf" + it,
    "utf-16": lambda it: it.decode(errors="replace").encode("utf-16"),
    "crlf": lambda it: it.rstrip(b"\n").replace(b"\n", b"\r\n") + b"\r\n",
    "newline-added": lambda it: it + b"\n",
    "newline-removed": lambda it: it.rstrip(b"\n"),
    "indented": lambda it: b"".join(b"  " + line for line in it.splitlines(keepends=True)),
    "trailing-spaces": lambda it: it.replace(b"\n", b" \n") + b" ",
    "capitals": bytes.upper,
    "appended-twice": lambda it: 2 * (it.rstrip(b"\n") + b"\n"),
    "comment-before": lambda it: b"# caf\xc3\xa9\n" + it,
    "latin-1-comment-after": lambda it: it + b"\n# caf\xe9\n",
    "cut-in-half": lambda it: it[: len(it) // 2],
    "zeroed": lambda it: bytes(len(it)),
}


def remove(path: Path) -> None:
    if path.is_dir() and not path.is_symlink():
        shutil.rmtree(path)
    else:
        path.unlink()


def give_to_user(path: Path) -> None:
    os.chown(path, USER, USER, follow_symlinks=False)


def link_elsewhere(path: Path, host: Path) -> None:
    elsewhere = host / f"moved-{len(os.listdir(host))}"
    path.rename(elsewhere)
    path.symlink_to(elsewhere)
    give_to_user(path)


def link_to_nothing(path: Path, host: Path) -> None:
    remove(path)
    path.symlink_to(host / f"gone-{path.name}")
    give_to_user(path)


def swap_kind(path: Path, _host: Path) -> None:
    """Puts a directory in the place of a file, as Docker does for a missing mount, or the reverse."""
    create = path.touch if path.is_dir() else path.mkdir
    remove(path)
    create()
    give_to_user(path)


def copy_beside(name: str) -> Callable[[Path, Path], None]:
    def copy(path: Path, _host: Path) -> None:
        if path.is_file():
            give_to_user(Path(shutil.copy(path, path.with_name(name.format(path.name)))))

    return copy


def add_lost_and_found(path: Path, _host: Path) -> None:
    ((path if path.is_dir() else path.parent) / "lost+found").mkdir(0o700, exist_ok=True)


def give_to_root(mode: int | None) -> Callable[[Path, Path], None]:
    def give(path: Path, _host: Path) -> None:
        os.chown(path, 0, 0)
        if mode is not None:
            path.chmod(mode | (0o111 if path.is_dir() else 0))

    return give


def set_mode(mode: int) -> Callable[[Path, Path], None]:
    """Returns a mutation that sets a file's mode. A directory also gets the search bit for each read bit."""
    return lambda path, _: path.chmod(mode | ((mode & 0o444) >> 2 if path.is_dir() else 0))


# Mutations of a file as a whole. Each gets the file's path and the directory of the host.
FILES: dict[str, Callable[[Path, Path], None]] = {
    "removed": lambda path, _: remove(path),
    "owned-by-root": give_to_root(None),
    "owned-by-root-and-readable": give_to_root(0o644),
    "owned-by-root-and-writable": give_to_root(0o666),
    "mode-000": set_mode(0),
    "read-only": set_mode(0o400),
    "world-writable": set_mode(0o666),
    "symlink": link_elsewhere,
    "dangling-symlink": link_to_nothing,
    "other-kind": swap_kind,
    "backup-beside": copy_beside("{}.bak"),
    "hidden-copy-beside": copy_beside(".{}"),
    "lost+found": add_lost_and_found,
}
# The mutation by which a file is absent at first, and appears at the step of the edit.
LATE = "comes-late"
AS_HCL = "as-hcl"


def find(edit: Edit, host: Path) -> Path | None:
    return min((path for path in host.glob(edit.target) if path.exists()), default=None)


def apply(edit: Edit, host: Path) -> str | None:
    """Returns a description of the edit, or None if it changes nothing."""
    path = find(edit, host)
    if path is None:
        return None
    if edit.mutation in FILES:
        FILES[edit.mutation](path, host)
        return f"{edit.target} {edit.mutation}"
    if not path.is_file():
        return None
    content = path.read_bytes()
    if edit.mutation in TEXTS:
        path.write_bytes(TEXTS[edit.mutation](content))
        return f"{edit.target} {edit.mutation}"
    try:
        document = json.loads(content)
    except ValueError:
        return None
    if edit.mutation == AS_HCL:
        if not isinstance(document, dict):
            return None
        path.write_text(hcl_body(document))
        path.rename(path.with_suffix(".hcl"))
        return f"{edit.target} {edit.mutation}"
    variants = sorted(mutated(document, edit.mutation), key=lambda it: str(it[0]))
    if not variants:
        return None
    pointer, document = variants[edit.pick % len(variants)]
    path.write_text(as_json(document))
    return f"{edit.target} .{'.'.join(map(str, pointer))} {edit.mutation}"


def mutated(value: Any, mutation: str, at: Pointer = ()) -> Iterator[tuple[Pointer, Any]]:
    """Yields a copy of the value for each place at which the mutation changes it."""
    if mutation in VALUES and repr(other := VALUES[mutation](value)) != repr(value):
        yield at, other
    if isinstance(value, list):
        for index, item in enumerate(value):
            for pointer, other in mutated(item, mutation, (*at, index)):
                yield pointer, [*value[:index], other, *value[index + 1 :]]
    if isinstance(value, dict):
        for key, item in value.items():
            if mutation in KEYS and (entries := KEYS[mutation](key, item)) != {key: item}:
                yield (*at, key), {name: it for name, it in value.items() if name != key} | entries
            for pointer, other in mutated(item, mutation, (*at, key)):
                yield pointer, value | {key: other}


def as_json(document: Any) -> str:
    return json.dumps(document, indent=2, ensure_ascii=False).replace(r"\u0000", "") + "\n"


def hcl_body(settings: dict[str, Any]) -> str:
    names = {key: key if key.isidentifier() else json.dumps(key) for key in settings}
    return "".join(f"{names[key]} = {hcl(value)}\n" for key, value in settings.items() if value is not None)


def hcl(value: Any) -> str:
    if isinstance(value, dict):
        return f"{{\n{hcl_body(value)}}}"
    if isinstance(value, list):
        return f"[{', '.join(map(hcl, value))}]"
    return json.dumps(value, ensure_ascii=False)
