//! Texts from the network in Markdown.

use shared_text::format;

/// Escapes a text, so that it can neither end a table cell nor become markup.
pub(crate) fn escaped(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut previous = ' ';
    for c in format::clean(text).chars() {
        // An underscore within a word begins no emphasis.
        let may_emphasize = c == '_' && !previous.is_alphanumeric();
        if may_emphasize || matches!(c, '\\' | '|' | '<' | '[' | '*' | '`' | '~' | '&') {
            out.push('\\');
        }
        out.push(c);
        previous = c;
    }
    out
}
