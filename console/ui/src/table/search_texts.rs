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

    /// Appends one text to the row that is being collected. The texts are separated by newlines, which no word of a
    /// filter contains, so that no match spans two texts.
    pub fn add(&mut self, text: &str) {
        self.text.push_str(text);
        self.text.push('\n');
    }

    pub fn end_row(&mut self) {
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
        for texts in [&["srv-1", "10.0.0.1"][..], &[], &["srv-2"]] {
            texts.iter().for_each(|text| it.add(text));
            it.end_row();
        }
        let rows: Vec<_> = (0..4).map(|at| it.row(at)).collect();
        assert_eq!(rows, [Some("srv-1\n10.0.0.1\n"), Some(""), Some("srv-2\n"), None]);
    }
}
