//! The capabilities of the terminal, and the colours that the configuration file sets for marks.

use shared_cluster::mark::Mark;

/// Colours that replace the theme's, as numbers of the 256 colours of terminals.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MarkColors([Option<u8>; 8]);

impl MarkColors {
    pub fn get(self, mark: Mark) -> Option<u8> {
        self.0[mark as usize]
    }

    pub fn set(&mut self, mark: Mark, color: u8) {
        self.0[mark as usize] = Some(color);
    }
}

/// Capabilities of the terminal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TerminalCapabilities {
    pub colors: Colors,
    /// Draw with ASCII characters only.
    pub ascii: bool,
    /// The background is light: use the darker variant of each colour.
    pub light: bool,
    /// Colours of the configuration file.
    pub mark_colors: MarkColors,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Colors {
    /// No colours, only attributes. `NO_COLOR`, `TERM=dumb` and `--color never` select this.
    None,
    Sixteen,
    #[default]
    Indexed,
}
