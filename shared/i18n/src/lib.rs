//! Texts in the reader's language. English texts are the keys of the table in the folder `chinese`.
//!
//! `t!("quit")` translates a fixed text, `t!("{node} leads", node)` one with values, and [`translate`] a text from a
//! static table. Names, log lines, commands, filter fields and everything printed for scripts stay as they are.
//!
//! A process has one language, [`set_language`]. [`with_language`] replaces it for the pages of one reader.

mod language;

use std::cell::Cell;
use std::collections::HashMap;
use std::fmt::{Display, Write};
use std::sync::{LazyLock, OnceLock};

pub use language::Language;

/// The Chinese translations: one TOML table, split into a file for each area. Placeholders such as `{node}` may come in
/// another order than in English.
pub const CHINESE_TOML: &str = concat!(
    include_str!("chinese/actions.toml"),
    include_str!("chinese/cluster.toml"),
    include_str!("chinese/connection.toml"),
    include_str!("chinese/events.toml"),
    include_str!("chinese/objects.toml"),
    include_str!("chinese/screens.toml"),
    include_str!("chinese/web.toml"),
);

/// The language of the process, set once at the start. English if it is not set.
static LANGUAGE: OnceLock<Language> = OnceLock::new();
static CHINESE: LazyLock<HashMap<String, String>> =
    LazyLock::new(|| toml::from_str(CHINESE_TOML).expect("a test reads the table"));

thread_local! {
    /// The language that replaces that of the process while [`with_language`] runs.
    static OVERRIDE: Cell<Option<Language>> = const { Cell::new(None) };
}

/// Sets the language for the rest of the process. Later calls have no effect.
pub fn set_language(language: Language) {
    let _ = LANGUAGE.set(language);
}

/// The language of the texts that this thread makes now.
pub fn language() -> Language {
    OVERRIDE.get().or_else(|| LANGUAGE.get().copied()).unwrap_or_default()
}

/// Runs `render` with this language, whatever the language of the process is.
///
/// It applies to the current thread, so `render` must not hand work to other threads or tasks.
pub fn with_language<T>(language: Language, render: impl FnOnce() -> T) -> T {
    /// Restores the language even if `render` panics: the thread serves other readers afterwards.
    struct Restore(Option<Language>);
    impl Drop for Restore {
        fn drop(&mut self) {
            OVERRIDE.set(self.0);
        }
    }
    let _restore = Restore(OVERRIDE.replace(Some(language)));
    render()
}

/// The text in the reader's language, or the English one if it has no translation.
pub fn translate(english: &'static str) -> &'static str {
    match language() {
        Language::English => english,
        Language::Chinese => CHINESE.get(english).map_or(english, String::as_str),
    }
}

/// Replaces `{name}` in a text by the value of that name. `{{` and `}}` are braces.
pub fn fill(template: &str, values: &[(&str, &dyn Display)]) -> String {
    let mut filled = String::with_capacity(template.len() + 16);
    let mut rest = template;
    while let Some(at) = rest.find(['{', '}']) {
        filled.push_str(&rest[..at]);
        let brace = &rest[at..=at];
        rest = &rest[at + 1..];
        if let Some(after) = rest.strip_prefix(brace) {
            filled.push_str(brace);
            rest = after;
        } else if let Some((name, after)) = rest.split_once('}')
            && let Some((_, value)) = values.iter().find(|(known, _)| *known == name)
        {
            // Writing to a string does not fail.
            let _ = write!(filled, "{value}");
            rest = after;
        }
    }
    filled.push_str(rest);
    filled
}

/// A text in the reader's language. Takes values by name, as `format!` does, or with `name = expression`.
#[macro_export]
macro_rules! t {
    ($text:literal) => {
        $crate::translate($text)
    };
    ($text:literal, $($name:ident $(= $value:expr)?),+ $(,)?) => {
        $crate::fill(
            $crate::translate($text),
            &[$((stringify!($name), $crate::t!(@value $name $(= $value)?))),+],
        )
    };
    (@value $name:ident) => {
        &$name as &dyn std::fmt::Display
    };
    (@value $name:ident = $value:expr) => {
        &$value as &dyn std::fmt::Display
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_filled_in_by_name() {
        let node = "srv-1";
        assert_eq!(t!("{node} leads {count} of {all}, {{ok}}", node, count = 2, all = "3"), "srv-1 leads 2 of 3, {ok}");
        assert_eq!(fill("{all} 中的 {count}", &[("count", &1), ("all", &3)]), "3 中的 1");
        assert_eq!(fill("a } b {unknown} c", &[]), "a  b unknown c");
    }

    #[test]
    fn a_reader_has_another_language_than_the_process() {
        let english = t!("NO QUORUM");
        let chinese = with_language(Language::Chinese, || t!("NO QUORUM"));
        assert_eq!((english, chinese), ("NO QUORUM", "不足法定人数"));
        let nested = with_language(Language::Chinese, || {
            let inner = with_language(Language::English, || t!("NO QUORUM"));
            (inner, t!("NO QUORUM"))
        });
        assert_eq!(nested, ("NO QUORUM", "不足法定人数"));
    }

    #[test]
    fn a_panic_restores_the_language() {
        let result = std::panic::catch_unwind(|| with_language(Language::Chinese, || panic!("a page fails")));
        assert!(result.is_err());
        assert_eq!(language(), Language::English);
    }
}
