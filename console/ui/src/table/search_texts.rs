//! A cache of the texts in which a filter searches a long list for words that name no field. The texts are in one
//! string, which a filter reads several times faster than the rows.

#[derive(Clone, Debug, Default)]
pub struct SearchTexts {
    text: String,
    /// For each row, the offset in `text` at which its texts end.
    ends: Vec<usize>,
}

/// All values are equal, because the texts are derived from the rows, which a comparison of models covers already.
impl PartialEq for SearchTexts {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl SearchTexts {
    pub fn len(&self) -> usize {
        self.ends.len()
    }

    pub fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    /// Adds a row, whose texts `append` writes.
    pub fn add_row(&mut self, append: impl FnOnce(&mut String)) {
        append(&mut self.text);
        self.ends.push(self.text.len());
    }

    pub fn row(&self, at: usize) -> Option<&str> {
        let start = at.checked_sub(1).map_or(Some(0), |before| self.ends.get(before).copied())?;
        self.text.get(start..*self.ends.get(at)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_row_has_its_own_texts() {
        let mut it = SearchTexts::default();
        for text in ["srv-1\n10.0.0.1\n", "", "srv-2\n"] {
            it.add_row(|all| all.push_str(text));
        }
        let rows: Vec<_> = (0..4).map(|at| it.row(at)).collect();
        assert_eq!(rows, [Some("srv-1\n10.0.0.1\n"), Some(""), Some("srv-2\n"), None]);
    }
}
