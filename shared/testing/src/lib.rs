//! Keeps the generated tables of the manual equal to the tables of the programs. For tests only.
//!
//! A section of a page stands between `<!-- generated: NAME -->` and `<!-- end -->`.

use std::path::Path;

const END: &str = "<!-- end -->";

/// Asserts that a page of `assets/docs` has these texts in its named sections. With `UPDATE_DOCS=1`, writes them.
#[track_caller]
pub fn assert_sections(page: &str, sections: &[(&str, String)]) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../assets/docs").join(page);
    let stored = std::fs::read_to_string(&path).expect("read the page");
    let mut current = stored.clone();
    for (name, text) in sections {
        current = with_section(&current, name, text).unwrap_or_else(|| panic!("{page} lacks the section {name:?}"));
    }
    if std::env::var_os("UPDATE_DOCS").is_some() {
        return std::fs::write(&path, current).expect("write the page");
    }
    let difference = stored.lines().zip(current.lines()).find(|(old, new)| old != new);
    assert!(stored == current, "{page} is stale at {difference:?}; run this test with UPDATE_DOCS=1");
}

fn with_section(page: &str, name: &str, text: &str) -> Option<String> {
    let start = format!("<!-- generated: {name} -->");
    let (before, rest) = page.split_once(&start)?;
    let (_, after) = rest.split_once(END)?;
    Some(format!("{before}{start}\n\n{text}\n{END}{after}"))
}

/// Formats a table in Markdown.
pub fn table(heads: &[&str], rows: impl IntoIterator<Item = Vec<String>>) -> String {
    let line = |cells: Vec<String>| {
        let cells: Vec<String> = cells.iter().map(|cell| cell.replace('|', "\\|")).collect();
        format!("| {} |\n", cells.join(" | "))
    };
    let head = line(heads.iter().map(ToString::to_string).collect());
    let body: String = rows.into_iter().map(line).collect();
    format!("{head}|{}\n{body}", "---|".repeat(heads.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_named_section_is_replaced() {
        let page = "<!-- generated: a -->old<!-- end -->\n<!-- generated: b -->old<!-- end -->\n";
        let expected = "<!-- generated: a -->old<!-- end -->\n<!-- generated: b -->\n\nnew\n<!-- end -->\n";
        assert_eq!(with_section(page, "b", "new").as_deref(), Some(expected));
        assert_eq!(with_section(page, "c", "new"), None);
    }
}
