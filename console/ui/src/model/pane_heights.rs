//! Moves lines between stacked panes: from those that have few rows or none, to those that lack room.

/// The height of an empty pane: two borders, and the line that says why it is empty.
pub const EMPTY_HEIGHT: u16 = 3;

/// The content of a pane.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Content {
    /// The pane keeps its planned height.
    Fixed,
    /// The pane has this many rows below a header.
    Rows(usize),
}

impl Content {
    fn height(self, planned: u16) -> u16 {
        match self {
            // A pane without a planned height is not drawn.
            Self::Rows(_) if planned == 0 => 0,
            Self::Fixed => planned,
            Self::Rows(0) => EMPTY_HEIGHT,
            Self::Rows(count) => u16::try_from(count).unwrap_or(u16::MAX).saturating_add(3),
        }
    }
}

/// Distributes the planned heights of stacked panes according to their contents. The total height stays the same.
///
/// Lines that no pane needs stay where they were planned, so that panes do not move with each new row. The spare lines
/// of an empty pane go to the last pane with rows.
pub fn fit<const N: usize>(panes: [(u16, Content); N]) -> [u16; N] {
    let planned = panes.map(|(planned, _)| planned);
    let needed = panes.map(|(planned, content)| content.height(planned));
    let mut heights: [u16; N] = std::array::from_fn(|at| planned[at].min(needed[at]));
    let mut spare = planned.iter().sum::<u16>() - heights.iter().sum::<u16>();
    let drawn = || (0..N).filter(|at| planned[*at] > 0);
    let with_rows = || drawn().filter(|at| matches!(panes[*at].1, Content::Rows(1..)));
    for goals in [needed, planned] {
        for at in with_rows() {
            let more = goals[at].saturating_sub(heights[at]).min(spare);
            heights[at] += more;
            spare -= more;
        }
    }
    if let Some(at) = with_rows().next_back().or_else(|| drawn().next_back()) {
        heights[at] += spare;
    }
    heights
}

#[cfg(test)]
mod tests {
    use super::Content::{Fixed, Rows};
    use super::*;

    #[test]
    fn lines_go_to_the_panes_that_have_rows_for_them() {
        for (panes, expected) in [
            ([(10, Rows(2)), (10, Rows(2)), (10, Rows(2))], [10, 10, 10]),
            ([(10, Rows(0)), (10, Rows(2)), (10, Rows(0))], [3, 24, 3]),
            ([(10, Rows(2)), (10, Rows(99)), (10, Rows(0))], [5, 22, 3]),
            ([(10, Fixed), (10, Rows(usize::MAX)), (0, Rows(5))], [10, 10, 0]),
            ([(10, Fixed), (10, Rows(0)), (10, Rows(0))], [10, 3, 17]),
            ([(2, Rows(0)), (0, Rows(0)), (0, Fixed)], [2, 0, 0]),
        ] {
            assert_eq!(fit(panes), expected, "{panes:?}");
        }
    }
}
