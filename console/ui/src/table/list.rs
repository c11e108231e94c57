//! Selection and scroll position of a list.
//!
//! The selection is a row key, so it survives new data, sorting and resizing. Until the user moves, there is no key
//! and the selection stays at the top while rows arrive.

use crate::messages::Motion;

/// How the selection reacts when rows appear, move and disappear.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SelectionMode {
    /// Stays at the top until the user moves. If the selected row disappears, the row at its index is selected.
    #[default]
    Free,
    /// Keeps the current row selected even if the user never moved, because an operation refers to it.
    Pinned,
    /// Like `Pinned`, but selects no other row if the row disappears, because its details are on screen and it may come
    /// back.
    Held,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListState<K> {
    pub selected: Option<K>,
    /// Index of the selected row, as of the last call of [`Self::reconcile`].
    pub at: usize,
    /// Index of the first visible row.
    pub top: usize,
    /// Number of visible rows.
    pub page: usize,
    pub mode: SelectionMode,
    /// The selected row disappeared in mode `Held`, so no row is selected.
    pub is_lost: bool,
    /// The row under the cursor in the last frame, also if the user has never moved.
    pub drawn: Option<K>,
}

impl<K> Default for ListState<K> {
    fn default() -> Self {
        Self { selected: None, at: 0, top: 0, page: 1, mode: SelectionMode::Free, is_lost: false, drawn: None }
    }
}

impl<K> ListState<K> {
    /// Index of the selected row, if any.
    pub fn selected_index(&self) -> Option<usize> {
        (!self.is_lost).then_some(self.at)
    }

    /// Adapts selection and scroll position to a new list of `len` rows, `page` of them visible. `find` returns the
    /// index of a key, `key` the key at an index.
    pub fn reconcile(
        &mut self,
        len: usize,
        page: usize,
        find: impl FnOnce(&K) -> Option<usize>,
        key: impl Fn(usize) -> Option<K>,
    ) {
        self.page = page.max(1);
        self.is_lost = false;
        if let Some(selected) = &self.selected {
            match find(selected) {
                Some(at) => self.at = at,
                None if self.mode == SelectionMode::Held => self.is_lost = true,
                // Keep the selected key while the list is empty, since its rows may not have arrived yet.
                None if len == 0 => {}
                // Select the neighbour of a removed row, not the top.
                None => {
                    self.at = self.at.min(len.saturating_sub(1));
                    self.selected = key(self.at);
                }
            }
        }
        self.at = self.at.min(len.saturating_sub(1));
        if self.selected.is_none() && self.mode != SelectionMode::Free {
            self.selected = key(self.at);
        }
        self.drawn = self.selected_index().and_then(key);
        self.top = self.top.min(self.at).max((self.at + 1).saturating_sub(self.page));
        self.top = self.top.min(len.saturating_sub(self.page));
    }

    /// Moves the selection. `key` returns the key at an index.
    pub fn go(&mut self, motion: Motion, len: usize, key: impl FnOnce(usize) -> Option<K>) {
        let last = len.saturating_sub(1);
        let page = self.page.max(1);
        self.at = match motion {
            Motion::Stay => self.at,
            Motion::Up => self.at.saturating_sub(1),
            Motion::Down => self.at + 1,
            Motion::PageUp => self.at.saturating_sub(page),
            Motion::PageDown => self.at + page,
            Motion::HalfUp => self.at.saturating_sub((page / 2).max(1)),
            Motion::HalfDown => self.at + (page / 2).max(1),
            Motion::Top => 0,
            Motion::End => last,
        }
        .min(last);
        // `Top` means whichever row is first, also after new rows arrive.
        self.selected = if motion == Motion::Top { None } else { key(self.at) };
        self.is_lost = false;
    }
}

/// The first visible line of a text after a motion.
pub(crate) fn scrolled(top: usize, motion: Motion, page: usize) -> usize {
    match motion {
        Motion::Stay => top,
        Motion::Up => top.saturating_sub(1),
        Motion::Down => top + 1,
        Motion::HalfUp | Motion::PageUp => top.saturating_sub(page),
        Motion::HalfDown | Motion::PageDown => top + page,
        Motion::Top => 0,
        // Scroll far beyond the end. The caller limits the offset once the length of the text is known.
        Motion::End => usize::MAX / 2,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reconcile(list: &mut ListState<char>, rows: &str, page: usize) {
        let rows: Vec<char> = rows.chars().collect();
        list.reconcile(rows.len(), page, |k| rows.iter().position(|r| r == k), |i| rows.get(i).copied());
    }

    fn go(list: &mut ListState<char>, rows: &str, motion: Motion) {
        list.go(motion, rows.chars().count(), |i| rows.chars().nth(i));
    }

    #[test]
    fn a_selection_follows_its_row() {
        let mut list = ListState::default();
        reconcile(&mut list, "abc", 3);
        go(&mut list, "abc", Motion::Down);
        reconcile(&mut list, "xyzab", 3);
        assert_eq!((list.selected, list.at, list.top), (Some('b'), 4, 2));
    }

    #[test]
    fn removing_the_selected_row_selects_its_neighbour() {
        let mut list = ListState { selected: Some('b'), at: 1, ..ListState::default() };
        reconcile(&mut list, "acd", 3);
        assert_eq!((list.selected, list.at), (Some('c'), 1));
    }

    #[test]
    fn an_untouched_list_stays_at_its_top() {
        let mut list = ListState::default();
        reconcile(&mut list, "b", 3);
        reconcile(&mut list, "ab", 3);
        assert_eq!((list.selected, list.at), (None, 0));
    }

    #[test]
    fn a_selected_first_row_stays_selected_until_the_top_is_requested() {
        let mut list = ListState::default();
        reconcile(&mut list, "bc", 3);
        go(&mut list, "bc", Motion::Down);
        go(&mut list, "bc", Motion::Up);
        reconcile(&mut list, "abc", 3);
        assert_eq!((list.selected, list.at), (Some('b'), 1));
        go(&mut list, "abc", Motion::Top);
        reconcile(&mut list, "xabc", 3);
        assert_eq!((list.selected, list.at), (None, 0));
    }

    #[test]
    fn staying_pins_the_current_row() {
        let mut list = ListState::default();
        reconcile(&mut list, "bc", 3);
        go(&mut list, "bc", Motion::Stay);
        reconcile(&mut list, "cb", 3);
        assert_eq!((list.selected, list.at), (Some('b'), 1));
    }

    #[test]
    fn a_removed_row_is_replaced_only_if_it_is_not_held() {
        let mut list = ListState { mode: SelectionMode::Pinned, ..ListState::default() };
        reconcile(&mut list, "bc", 3);
        reconcile(&mut list, "abc", 3);
        assert_eq!((list.selected, list.selected_index()), (Some('b'), Some(1)));
        list.mode = SelectionMode::Held;
        reconcile(&mut list, "ac", 3);
        assert_eq!((list.selected, list.selected_index()), (Some('b'), None));
        reconcile(&mut list, "abc", 3);
        assert_eq!((list.selected, list.selected_index()), (Some('b'), Some(1)), "it is back");
        reconcile(&mut list, "ac", 3);
        list.mode = SelectionMode::Free;
        reconcile(&mut list, "ac", 3);
        assert_eq!((list.selected, list.selected_index()), (Some('c'), Some(1)));
    }

    #[test]
    fn the_selection_stays_within_the_rows() {
        let mut list = ListState::default();
        reconcile(&mut list, "", 3);
        go(&mut list, "", Motion::Down);
        assert_eq!((list.selected, list.at), (None, 0));
        reconcile(&mut list, "abcdef", 2);
        go(&mut list, "abcdef", Motion::End);
        reconcile(&mut list, "abcdef", 2);
        assert_eq!((list.selected, list.top), (Some('f'), 4));
        go(&mut list, "abcdef", Motion::PageUp);
        reconcile(&mut list, "abcdef", 2);
        assert_eq!((list.selected, list.top), (Some('d'), 3));
    }
}
