//! Formats ages, counts and times, and text from agents, for people.
//!
//! Text from agents is untrusted. It must pass [`clean`] before it reaches a terminal or a page.

use std::borrow::Cow;

use shared_time::WallTime;

const SECOND: u64 = 1_000_000;
const DAY_S: i64 = 86_400;

/// An age in at most six columns: `0.4s`, `12s`, `14m`, `3h12m`, `2d4h`.
pub fn age(micros: u64) -> String {
    let s = micros / SECOND;
    match s {
        0..=9 => format!("{}.{}s", s, micros % SECOND / 100_000),
        10..=119 => format!("{s}s"),
        120..=5_999 => format!("{}m", s / 60),
        6_000..=86_399 => format!("{}h{:02}m", s / 3_600, s % 3_600 / 60),
        _ => format!("{}d{}h", s / 86_400, s % 86_400 / 3_600),
    }
}

/// Like [`age`], but in whole seconds, for values that are redrawn once a second.
pub fn age_whole(micros: u64) -> String {
    if micros < 120 * SECOND { format!("{}s", micros / SECOND) } else { age(micros) }
}

/// A duration in milliseconds: `12ms`, `7.3s`, `2m`.
pub fn millis(ms: u64) -> String {
    if ms < 1_000 { format!("{ms}ms") } else { age(ms.saturating_mul(1_000)) }
}

/// A round-trip time in microseconds: `0.4ms`, `12ms`.
pub fn rtt(us: u64) -> String {
    if us < 10_000 { format!("{}.{}ms", us / 1_000, us % 1_000 / 100) } else { millis(us / 1_000) }
}

/// Formats a number with separators of thousands: `18,204`.
pub fn count(n: u64) -> String {
    let digits = n.to_string();
    let mut out = String::with_capacity(digits.len() + digits.len() / 3);
    for (i, c) in digits.chars().enumerate() {
        if i > 0 && (digits.len() - i).is_multiple_of(3) {
            out.push(',');
        }
        out.push(c);
    }
    out
}

/// A number with its noun: `1 voter`, `3 voters`.
pub fn counted(n: usize, noun: &str) -> String {
    format!("{n} {noun}{}", if n == 1 { "" } else { "s" })
}

/// A rate with at most one decimal: `0.4`, `36,006`.
pub fn rate(per_second: f64) -> String {
    if per_second < 1_000.0 { format!("{per_second:.1}") } else { count(per_second.round() as u64) }
}

/// A fingerprint or serial number: `0a:1b`.
pub fn hex_with_colons(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().join(":")
}

/// Local time: `10:55:17`
pub fn clock(at: WallTime, utc_offset_s: i32) -> String {
    let (_, s, _) = local(at, utc_offset_s);
    format!("{:02}:{:02}:{:02}", s / 3_600, s % 3_600 / 60, s % 60)
}

/// Local time with milliseconds: `10:55:17.702`.
pub fn clock_millis(at: WallTime, utc_offset_s: i32) -> String {
    let (_, s, micros) = local(at, utc_offset_s);
    format!("{:02}:{:02}:{:02}.{:03}", s / 3_600, s % 3_600 / 60, s % 60, micros / 1_000)
}

/// The local month and day: `12-24`
pub fn date(at: WallTime, utc_offset_s: i32) -> String {
    let local = WallTime::from_micros(at.micros() + i64::from(utc_offset_s) * 1_000_000);
    local.to_string().get(5..10).unwrap_or("?").to_owned()
}

/// The local time if `at` is today, otherwise the number of days since: `10:55:17.702`, `yesterday`, `12 days ago`.
pub fn when(at: WallTime, now: WallTime, utc_offset_s: i32) -> String {
    match local(now, utc_offset_s).0 - local(at, utc_offset_s).0 {
        1 => "yesterday".to_owned(),
        days @ 2.. => format!("{days} days ago"),
        _ => clock_millis(at, utc_offset_s),
    }
}

/// Local day number, second of the day, microsecond of the second.
fn local(at: WallTime, utc_offset_s: i32) -> (i64, i64, i64) {
    let micros = at.micros() + i64::from(utc_offset_s) * 1_000_000;
    let s = micros.div_euclid(1_000_000);
    (s.div_euclid(DAY_S), s.rem_euclid(DAY_S), micros.rem_euclid(1_000_000))
}

/// Escapes control characters and characters that reorder or hide text.
pub fn clean(text: &str) -> Cow<'_, str> {
    if !text.chars().any(is_unsafe) {
        return Cow::Borrowed(text);
    }
    let mut out = String::with_capacity(text.len() + 8);
    for c in text.chars() {
        match c {
            '\t' => out.push(' '),
            c if is_unsafe(c) => out.extend(c.escape_default()),
            c => out.push(c),
        }
    }
    Cow::Owned(out)
}

/// Escapes the same characters as [`clean`] in a whole document, but keeps line ends and tabs.
///
/// The escapes are those of JSON, which has these characters only within strings. So JSON decodes to the same value.
pub fn clean_document(text: &str) -> String {
    if text.bytes().all(|byte| matches!(byte, b' '..=b'~')) {
        return text.to_owned();
    }
    let mut out = String::with_capacity(text.len());
    for (at, c) in text.char_indices() {
        let is_layout = matches!(c, '\n' | '\t') || text[at..].starts_with("\r\n");
        if is_unsafe(c) && !is_layout {
            out.extend(c.encode_utf16(&mut [0; 2]).iter().map(|unit| format!("\\u{unit:04x}")));
        } else {
            out.push(c);
        }
    }
    out
}

/// Whether a character controls the terminal, or reorders or hides text.
pub fn is_unsafe(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{feff}')
        || matches!(c, '\u{61c}' | '\u{fff9}'..='\u{fffb}' | '\u{e0000}'..='\u{e007f}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check_age(micros: u64, expected: &str) {
        assert_eq!(age(micros), expected);
    }

    #[test]
    fn long_ages_have_coarse_units() {
        check_age(420_000, "0.4s");
        check_age(12 * SECOND, "12s");
        check_age(119 * SECOND, "119s");
        check_age(120 * SECOND, "2m");
        check_age(14 * 60 * SECOND, "14m");
        check_age((3 * 3_600 + 12 * 60) * SECOND, "3h12m");
        check_age((2 * 86_400 + 4 * 3_600) * SECOND, "2d4h");
    }

    #[test]
    fn counts_have_separators() {
        for (n, expected) in [(0, "0"), (999, "999"), (18_204, "18,204"), (1_234_567, "1,234,567")] {
            assert_eq!(count(n), expected);
        }
        assert_eq!((rate(0.42), rate(36_005.9)), ("0.4".to_owned(), "36,006".to_owned()));
    }

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(clean("plain ★ text"), "plain ★ text");
        assert_eq!(clean("a\u{1b}[2Jb\tc"), "a\\u{1b}[2Jb c");
        assert_eq!(clean("x\u{202e}y"), "x\\u{202e}y");
    }

    #[test]
    fn a_clean_document_keeps_its_layout_and_its_value_as_json() {
        assert_eq!(clean_document("a\tb\r\n★\r\u{1b}\u{7}\n"), "a\tb\r\n★\\u000d\\u001b\\u0007\n");
        let value = serde_json::json!({ "\u{61c}": ["\u{1b}\u{7f}\u{9b}\\\u{202e}\u{2028}\u{e0041}\r\n"] });
        let document = clean_document(&format!("{value:#}"));
        assert!(document.is_ascii() && !document.contains('\u{7f}'), "{document}");
        assert_eq!(serde_json::from_str::<serde_json::Value>(&document).expect("JSON"), value);
    }

    #[test]
    fn times_before_the_epoch_are_formatted() {
        assert_eq!(clock(WallTime::from_micros(-1), 0), "23:59:59");
    }
}
