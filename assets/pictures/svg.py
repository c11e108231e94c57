"""Converts the screens that `tmux capture-pane -e` prints to SVG: one as a still picture, or several as an animation.

Lines and blocks are shapes, and each text has a position and a length, so the grid holds with any font.
"""

import html
import re
import unicodedata
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import groupby

CELL_WIDTH, CELL_HEIGHT, BASELINE, PADDING = 9, 19, 14, 12
FONT = 'font-size="15" font-family="DejaVu Sans Mono, Menlo, Consolas, monospace"'
FOREGROUND, BACKGROUND = "#d4d4d4", "#16181d"
PALETTE = (
    *("#16181d", "#d7875f", "#5fafa7", "#ffd75f", "#5f87af", "#d787af", "#5fafa7", "#bcbcbc"),
    *("#8a8a8a", "#ff875f", "#5fd7c7", "#ffd75f", "#87afd7", "#ffafd7", "#5fd7d7", "#ffffff"),
)


def rgb(levels: list[int]) -> str:
    return "#" + bytes(levels).hex()


def indexed_colour(index: int) -> str:
    """Returns one of xterm's 256 colours."""
    if index < 16:
        return PALETTE[index]
    if index >= 232:
        return rgb([8 + 10 * (index - 232)] * 3)
    return rgb([(0, 95, 135, 175, 215, 255)[(index - 16) // step % 6] for step in (36, 6, 1)])


@dataclass(frozen=True)
class Style:
    foreground: str = FOREGROUND
    background: str = BACKGROUND
    # The SGR codes that are on: 1 bold, 2 dim, 4 underlined, 7 reversed.
    attributes: frozenset[int] = frozenset()

    def after(self, codes: list[int]) -> Style:
        """Returns the style after the parameters of an SGR sequence."""
        match codes:
            case []:
                return self
            case [0, *rest]:
                return Style().after(rest)
            case [1 | 2 | 4 | 7 as code, *rest]:
                return replace(self, attributes=self.attributes | {code}).after(rest)
            case [22 | 24 | 27 as code, *rest]:
                return replace(self, attributes=self.attributes - ({1, 2} if code == 22 else {code - 20})).after(rest)
            case [38 | 48 as code, 5, index, *rest]:
                colour = indexed_colour(index)
            case [38 | 48 as code, 2, red, green, blue, *rest]:
                colour = rgb([red, green, blue])
            case [39 | 49 as code, *rest]:
                colour = FOREGROUND if code == 39 else BACKGROUND
            case [code, *rest] if code // 10 in (3, 4, 9, 10):
                colour = PALETTE[code % 10 + (8 if code >= 90 else 0)]
            case _:
                return self.after(codes[1:])
        is_foreground = code // 10 in (3, 9)
        return (replace(self, foreground=colour) if is_foreground else replace(self, background=colour)).after(rest)


@dataclass(frozen=True)
class Cell:
    column: int
    character: str
    style: Style


def rows(screen: str) -> Iterator[list[Cell]]:
    """Parses the output of `tmux capture-pane -e`, in which a style lasts beyond its line."""
    style = Style()
    for line in screen.splitlines():
        cells, column = [], 0
        for codes, character in re.findall(r"\x1b\[([0-9;:]*)m|([^\x0e\x0f])", line):
            if character:
                cells.append(Cell(column, character, style))
                column += 2 if unicodedata.east_asian_width(character) == "W" else 1
            else:
                style = style.after([int(code or 0) for code in re.split("[;:]", codes)])
        yield cells


@dataclass(frozen=True, order=True)
class Element:
    # The order of drawing. Backgrounds are in layer 0, so that they cover nothing.
    layer: int
    # Elements with the same attributes share a group.
    attributes: str
    markup: str


# The paths of the corners, from the top left of their cell.
CORNERS = {
    "┌": "m4.5 19v-9.5h4.5",
    "┐": "m4.5 19v-9.5h-4.5",
    "└": "m4.5 0v9.5h4.5",
    "┘": "m4.5 0v9.5h-4.5",
    "╒": "m4.5 19v-11.5h4.5m0 4h-4.5",
    "╕": "m4.5 19v-11.5h-4.5m0 4h4.5",
    "│": "m4.5 0v19",
}
# The blocks that fill a cell from below and from the left, in eighths.
LEVELS, BARS = "▁▂▃▄▅▆▇█", "▏▎▍▌▋▊▉"
# A piece is a run of one character that can be stretched, ASCII words with single blanks, or any other character.
PIECE = re.compile(rf"([─═{LEVELS}])\1*|[!-~]+(?: [!-~]+)*|[^ ]")


def draw_piece(text: str, left: int, top: int, colour: str, style: Style) -> Element:
    width = len(text) * CELL_WIDTH
    opacity = ' opacity=".65"' if 2 in style.attributes else ""
    lines = CORNERS | {"─": f"m0 9.5h{width}", "═": f"m0 7.5h{width}m0 4h-{width}"}
    if text[0] in lines:
        return Element(1, f'fill="none" stroke="{colour}"{opacity}', f'<path d="M{left} {top}{lines[text[0]]}"/>')
    if text[0] in LEVELS + BARS:
        height = CELL_HEIGHT * (LEVELS.index(text[0]) + 1) // 8 if text[0] in LEVELS else CELL_HEIGHT
        width = CELL_WIDTH * (BARS.index(text) + 1) // 8 if text[0] in BARS else width
        block = f'<path d="M{left} {top + CELL_HEIGHT}v-{height}h{width}v{height}z"/>'
        return Element(1, f'fill="{colour}"{opacity}', block)
    names = {1: ' font-weight="bold"', 4: ' text-decoration="underline"'}
    marks = "".join(mark for code, mark in names.items() if code in style.attributes)
    length = f' textLength="{width}"' if len(text) > 1 else ""
    markup = f'<text x="{left}" y="{top + BASELINE}"{length}>{html.escape(text, quote=False)}</text>'
    return Element(1, f'fill="{colour}"{opacity}{marks}', markup)


def colours(style: Style) -> tuple[str, str]:
    """Returns foreground and background as they are seen."""
    return (style.background, style.foreground) if 7 in style.attributes else (style.foreground, style.background)


def draw(screen: str) -> Iterator[Element]:
    for row, cells in enumerate(rows(screen)):
        top = PADDING + row * CELL_HEIGHT
        for background, group in groupby(cells, lambda cell: colours(cell.style)[1]):
            run = list(group)
            if background != BACKGROUND:
                left, width = PADDING + run[0].column * CELL_WIDTH, len(run) * CELL_WIDTH
                yield Element(0, f'fill="{background}"', f'<path d="M{left} {top}h{width}v{CELL_HEIGHT}h-{width}z"/>')
        for style, group in groupby(cells, lambda cell: cell.style):
            run = list(group)
            for piece in PIECE.finditer("".join(cell.character for cell in run)):
                left = PADDING + run[piece.start()].column * CELL_WIDTH
                yield draw_piece(piece[0], left, top, colours(style)[0], style)


def grouped(elements: Iterable[Element]) -> Iterator[str]:
    for attributes, group in groupby(sorted(elements), lambda element: element.attributes):
        yield f"<g {attributes}>{''.join(element.markup for element in group)}</g>"


def document(columns: int, lines: int, body: Iterable[str]) -> str:
    width, height = columns * CELL_WIDTH + 2 * PADDING, lines * CELL_HEIGHT + 2 * PADDING
    size = f'width="{width}" height="{height}" viewBox="0 0 {width} {height}"'
    head = f'<svg xmlns="http://www.w3.org/2000/svg" {size} {FONT}>'
    background = f'<rect width="100%" height="100%" rx="6" fill="{BACKGROUND}"/>'
    return "\n".join([head, background, *body, "</svg>\n"])


def still(screen: str, columns: int) -> str:
    return document(columns, len(screen.splitlines()), grouped(draw(screen)))


def animation(frames: Sequence[tuple[float, str]], seconds: float, columns: int) -> str:
    """Plays the screens at their times. A viewer that shows no animations gets the last one.

    Each element is written once, grouped with those of the same frames.
    """
    shown_in: dict[Element, list[int]] = {}
    for number, (_, screen) in enumerate(frames):
        for element in draw(screen):
            shown_in.setdefault(element, []).append(number)
    groups: dict[tuple[int, tuple[int, ...]], list[Element]] = {}
    for element, numbers in shown_in.items():
        groups.setdefault((element.layer, tuple(numbers)), []).append(element)

    body = [f"<style>svg>g{{animation:{seconds:.1f}s step-end infinite}}"]
    body.append("@media(prefers-reduced-motion:reduce){svg>g{animation:none!important}}</style>")
    for name, ((_, shown), elements) in enumerate(sorted(groups.items())):
        states = ["visible" if number in shown else "hidden" for number in range(len(frames))]
        changes = [number for number in range(len(frames)) if number == 0 or states[number] != states[number - 1]]
        steps = (f"{100 * frames[number][0] / seconds:.2f}%{{visibility:{states[number]}}}" for number in changes)
        body.append(f"<style>@keyframes k{name}{{{''.join(steps)}}}</style>")
        body += [f'<g visibility="{states[-1]}" style="animation-name:k{name}">', *grouped(elements), "</g>"]
    return document(columns, len(frames[-1][1].splitlines()), body)
