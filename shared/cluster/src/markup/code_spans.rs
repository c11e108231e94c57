//! Texts with commands in backticks as HTML, for the report and the web UI.

use maud::{Html, html};

/// Marks each part between two backticks as code. A text with an unpaired backtick stays as it is.
pub fn html(text: &str) -> Html {
    let is_unpaired = text.matches('`').count() % 2 == 1;
    if is_unpaired {
        return html! { (text) };
    }
    html! {
        @for (at, part) in text.split('`').enumerate() {
            @if at % 2 == 1 { code { (part) } } @else { (part) }
        }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn paired_backticks_become_code_and_markup_stays_text() {
        for (text, expected) in [
            ("set `a`, or `b c`", "set <code>a</code>, or <code>b c</code>"),
            ("<i> `<b>`", "&lt;i&gt; <code>&lt;b&gt;</code>"),
            ("no file `<a>'", "no file `&lt;a&gt;'"),
        ] {
            assert_eq!(super::html(text).into_string(), expected);
        }
    }
}
