//! Names of keys, as the palette and messages print them: `X`, `C-d`, `F5`, `pgdn`.

use crossterm::event::{KeyCode, KeyModifiers};

pub fn name(code: KeyCode, modifiers: KeyModifiers) -> String {
    let key = match code {
        KeyCode::Char(' ') => "space".to_owned(),
        KeyCode::Char(c) => c.to_string(),
        KeyCode::F(number) => format!("F{number}"),
        KeyCode::Esc => "esc".to_owned(),
        KeyCode::Enter => "enter".to_owned(),
        KeyCode::Tab => "tab".to_owned(),
        KeyCode::BackTab => return "S-tab".to_owned(),
        KeyCode::PageDown => "pgdn".to_owned(),
        KeyCode::PageUp => "pgup".to_owned(),
        other => format!("{other:?}").to_lowercase(),
    };
    let prefixes = [(KeyModifiers::CONTROL, "C-"), (KeyModifiers::ALT, "M-"), (KeyModifiers::SHIFT, "S-")];
    let prefixes = prefixes.into_iter().filter(|(modifier, _)| modifiers.contains(*modifier));
    prefixes.map(|(_, prefix)| prefix).chain([key.as_str()]).collect()
}

/// Whether [`name`] prints keys like this.
pub fn is_name(text: &str) -> bool {
    const WORDS: [&str; 15] = [
        "space",
        "esc",
        "enter",
        "tab",
        "pgdn",
        "pgup",
        "up",
        "down",
        "left",
        "right",
        "home",
        "end",
        "insert",
        "delete",
        "backspace",
    ];
    let mut key = text;
    for prefix in ["C-", "M-", "S-"] {
        key = key.strip_prefix(prefix).filter(|rest| !rest.is_empty()).unwrap_or(key);
    }
    let is_function = key.strip_prefix('F').and_then(|number| number.parse::<u8>().ok()).is_some_and(|it| it > 0);
    key.chars().count() == 1 || is_function || WORDS.contains(&key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn printed_names_are_names() {
        for (code, modifiers, expected) in [
            (KeyCode::Char('d'), KeyModifiers::CONTROL, "C-d"),
            (KeyCode::Char(' '), KeyModifiers::NONE, "space"),
            (KeyCode::F(5), KeyModifiers::SHIFT, "S-F5"),
            (KeyCode::BackTab, KeyModifiers::SHIFT, "S-tab"),
            (KeyCode::PageDown, KeyModifiers::NONE, "pgdn"),
            (KeyCode::Delete, KeyModifiers::ALT, "M-delete"),
        ] {
            let name = name(code, modifiers);
            assert_eq!(name, expected);
            assert!(is_name(&name), "{name}");
        }
        assert!(!is_name("f5") && !is_name("ctrl-d") && !is_name(""));
    }
}
