//! Colours that the configuration file sets for marks.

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
