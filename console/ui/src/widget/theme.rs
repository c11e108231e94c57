//! Maps marks and screen parts to styles and glyphs. The only file that names colours and drawing characters.
//!
//! Every mark has a glyph, a word and a colour, so that any one of them can be missing. The result depends on the
//! capabilities of the terminal.

use ratatui::style::{Color, Modifier, Style};
use shared_cluster::mark::Mark;

use super::capabilities::{Colors, TerminalCapabilities};

/// Screen parts with a style of their own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    Text,
    /// Important names, such as nodes and titles of focused panes.
    Strong,
    /// Hints, column headers, borders, units.
    Faint,
    Selected,
    /// The current screen in the tab line.
    Tab,
    /// A key name in footer and help.
    Key,
    /// A banner that replaces the verdict line.
    Alarm,
}

#[derive(Clone, Copy, Debug)]
pub struct Theme {
    capabilities: TerminalCapabilities,
}

/// Drawing characters of boxes, bars and lines.
#[derive(Clone, Copy, Debug)]
pub struct Lines {
    pub horizontal: &'static str,
    pub focused: &'static str,
    pub vertical: &'static str,
    pub corners: [&'static str; 4],
    pub corners_focused: [&'static str; 4],
    pub pointer: &'static str,
    pub ellipsis: &'static str,
    pub middle_dot: &'static str,
    pub arrow: &'static str,
    pub cursor: &'static str,
    pub times: &'static str,
    pub up: &'static str,
    pub down: &'static str,
    /// Timeline characters, one column each.
    pub leader: &'static str,
    pub follower: &'static str,
    pub no_leader: &'static str,
    pub outage: [&'static str; 3],
    pub levels: [&'static str; 8],
    /// Blocks of one to eight eighths of a column, from the left.
    pub eighths: [&'static str; 8],
}

const UNICODE: Lines = Lines {
    horizontal: "─",
    focused: "═",
    vertical: "│",
    corners: ["┌", "┐", "└", "┘"],
    corners_focused: ["╒", "╕", "└", "┘"],
    pointer: "▸",
    ellipsis: "…",
    middle_dot: "·",
    arrow: "▸",
    cursor: "▏",
    times: "x",
    up: "▲",
    down: "▼",
    leader: "═",
    follower: "─",
    no_leader: "·",
    outage: ["└", "─", "┘"],
    levels: ["▁", "▂", "▃", "▄", "▅", "▆", "▇", "█"],
    eighths: ["▏", "▎", "▍", "▌", "▋", "▊", "▉", "█"],
};

const ASCII: Lines = Lines {
    horizontal: "-",
    focused: "=",
    vertical: "|",
    corners: ["+", "+", "+", "+"],
    corners_focused: ["+", "+", "+", "+"],
    pointer: ">",
    ellipsis: "~",
    middle_dot: "-",
    arrow: ">",
    cursor: "|",
    times: "x",
    up: "^",
    down: "v",
    leader: "=",
    follower: "-",
    no_leader: ".",
    outage: ["[", "-", "]"],
    levels: [".", ".", ":", ":", "=", "=", "#", "#"],
    eighths: ["|", "|", "|", "|", "#", "#", "#", "#"],
};

impl Theme {
    pub fn new(capabilities: TerminalCapabilities) -> Self {
        Self { capabilities }
    }

    pub fn lines(&self) -> &'static Lines {
        if self.capabilities.ascii { &ASCII } else { &UNICODE }
    }

    pub fn is_ascii(&self) -> bool {
        self.capabilities.ascii
    }

    pub fn glyph(&self, mark: Mark) -> &'static str {
        if !self.capabilities.ascii {
            return mark.glyph();
        }
        match mark {
            Mark::Good => "+",
            Mark::Leader => "L",
            Mark::Candidate => "C",
            Mark::Suspect | Mark::Unknown => "?",
            Mark::Warning => "!",
            Mark::Failed => "X",
            Mark::Quiet => "o",
        }
    }

    pub fn mark(&self, mark: Mark) -> Style {
        let plain = Style::default();
        match self.capabilities.colors {
            Colors::None => match mark {
                Mark::Good => plain,
                Mark::Leader | Mark::Candidate => plain.add_modifier(Modifier::BOLD),
                Mark::Suspect | Mark::Warning => plain.add_modifier(Modifier::UNDERLINED),
                Mark::Failed => plain.add_modifier(Modifier::REVERSED),
                Mark::Quiet | Mark::Unknown => plain.add_modifier(Modifier::DIM),
            },
            Colors::Sixteen => match mark {
                Mark::Good => plain.fg(Color::Cyan),
                Mark::Leader => plain.fg(Color::Yellow).add_modifier(Modifier::BOLD),
                Mark::Candidate => plain.fg(Color::Magenta),
                Mark::Suspect | Mark::Warning => plain.fg(Color::Yellow),
                Mark::Failed => plain.fg(Color::Red).add_modifier(Modifier::BOLD),
                Mark::Quiet | Mark::Unknown => plain.fg(Color::DarkGray),
            },
            Colors::Indexed if self.capabilities.mark_colors.get(mark).is_some() => {
                plain.fg(Color::Indexed(self.capabilities.mark_colors.get(mark).unwrap_or_default()))
            }
            Colors::Indexed => {
                // The light variant has the same hue, dark enough for a white background.
                let (dark, light) = match mark {
                    Mark::Good => (36, 29),
                    Mark::Leader => (221, 136),
                    Mark::Candidate => (175, 132),
                    Mark::Suspect | Mark::Warning => (214, 130),
                    Mark::Failed => (166, 160),
                    Mark::Quiet | Mark::Unknown => (245, 242),
                };
                plain.fg(Color::Indexed(if self.capabilities.light { light } else { dark }))
            }
        }
    }

    /// The colour of a row of a chart, counted from the bottom. The hues are cyan, blue and magenta, so that none looks
    /// like a warning.
    pub fn chart(&self, hue: usize, row: usize, rows: usize) -> Style {
        const GRADIENTS: [[u8; 5]; 3] = [[23, 30, 37, 44, 51], [24, 25, 32, 39, 117], [60, 61, 98, 141, 183]];
        let shade = row * 5 / rows.max(1);
        match self.capabilities.colors {
            Colors::None => Style::default(),
            Colors::Sixteen => Style::default().fg([Color::Cyan, Color::Blue, Color::Magenta][hue % 3]),
            // The bright end of a gradient is not visible on white, so a light background uses only the darker half.
            Colors::Indexed => Style::default()
                .fg(Color::Indexed(GRADIENTS[hue % 3][if self.capabilities.light { shade / 2 } else { shade }])),
        }
    }

    pub fn part(&self, part: Part) -> Style {
        let plain = Style::default();
        match part {
            Part::Text => plain,
            Part::Strong | Part::Key => plain.add_modifier(Modifier::BOLD),
            Part::Faint => match self.capabilities.colors {
                Colors::None => plain.add_modifier(Modifier::DIM),
                Colors::Sixteen => plain.fg(Color::DarkGray),
                Colors::Indexed => plain.fg(Color::Indexed(if self.capabilities.light { 242 } else { 245 })),
            },
            Part::Selected | Part::Tab => plain.add_modifier(Modifier::REVERSED),
            Part::Alarm => match self.capabilities.colors {
                Colors::None => plain.add_modifier(Modifier::REVERSED),
                _ => self.mark(Mark::Failed).add_modifier(Modifier::BOLD),
            },
        }
    }

    /// Style over a cell of the selected row that is drawn in `color`. Reverse video would turn each colour into a
    /// patch.
    pub fn selected_row(&self, color: Color) -> Style {
        if self.capabilities.colors != Colors::Indexed {
            return self.part(Part::Selected).fg(Color::Reset).remove_modifier(Modifier::DIM);
        }
        // The text gets a colour too, since a light background is not always detected.
        let (text, bar) = if self.capabilities.light { (232, 254) } else { (255, 236) };
        Style::default().fg(if color == Color::Reset { Color::Indexed(text) } else { color }).bg(Color::Indexed(bar))
    }

    /// Style for outdated data, applied over a finished drawing.
    pub fn stale(&self) -> Style {
        match self.capabilities.colors {
            Colors::None => Style::default().add_modifier(Modifier::DIM),
            _ => self.part(Part::Faint).add_modifier(Modifier::DIM),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MARKS: [Mark; 8] = [
        Mark::Good,
        Mark::Leader,
        Mark::Candidate,
        Mark::Suspect,
        Mark::Warning,
        Mark::Failed,
        Mark::Quiet,
        Mark::Unknown,
    ];

    #[test]
    fn styles_have_no_colour_in_monochrome_mode() {
        let theme = Theme::new(TerminalCapabilities { colors: Colors::None, ..TerminalCapabilities::default() });
        for mark in MARKS {
            let style = theme.mark(mark);
            assert_eq!((style.fg, style.bg), (None, None), "{mark:?}");
        }
        for part in [Part::Text, Part::Strong, Part::Faint, Part::Selected, Part::Tab, Part::Key, Part::Alarm] {
            assert_eq!(theme.part(part).fg, None, "{part:?}");
        }
    }

    #[test]
    fn every_glyph_is_one_column_wide() {
        for mark in MARKS {
            let ascii = Theme::new(TerminalCapabilities { ascii: true, ..TerminalCapabilities::default() }).glyph(mark);
            assert!(ascii.is_ascii());
            for glyph in [ascii, Theme::new(TerminalCapabilities::default()).glyph(mark)] {
                assert_eq!(crate::text::text_width::of(glyph), 1, "{glyph}");
            }
        }
    }
}
