//! Decodes text files that people write with their editors and shells: UTF-8, or what a byte-order mark declares.

use std::borrow::Cow;

/// A file has malformed bytes. The message is written to follow the name of the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("it is not valid {encoding} (line {line}): save it as UTF-8")]
pub struct Error {
    encoding: &'static str,
    /// The first line with U+FFFD.
    line: usize,
}

/// A text with U+FFFD in place of malformed bytes.
#[derive(Debug)]
pub struct Lossy<'a> {
    pub text: Cow<'a, str>,
    /// Set if any bytes were malformed.
    pub error: Option<Error>,
}

/// Decodes a file, and refuses malformed bytes. UTF-8 is not copied.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, Error> {
    let Lossy { text, error } = decode_lossy(bytes);
    error.map_or(Ok(text), Err)
}

/// Decodes a file of a kind that Consul accepts with malformed bytes.
pub fn decode_lossy(bytes: &[u8]) -> Lossy<'_> {
    let (text, encoding, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    let text = with_line_feeds(text);
    let error = is_malformed.then(|| {
        let valid_lines = text.lines().take_while(|line| !line.contains(char::REPLACEMENT_CHARACTER));
        Error { encoding: encoding.name(), line: valid_lines.count() + 1 }
    });
    Lossy { text, error }
}

/// Converts a text whose lines end with CR alone. Unconverted, a comment would hide all settings after it.
fn with_line_feeds(text: Cow<'_, str>) -> Cow<'_, str> {
    if !text.contains('\n') && text.contains('\r') { text.replace('\r', "\n").into() } else { text }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn utf_8_and_marked_utf_16_are_read() {
        let cases: [(&[u8], &str); 8] = [
            (b"", ""),
            (b"caf\xc3\xa9\r\n", "café\r\n"),
            (b"\xef\xbb\xbfcaf\xc3\xa9", "café"),
            (b"\xff\xfea\0\xe9\0", "aé"),
            (b"\xfe\xff\0a\0\xe9", "aé"),
            (b"\xff\xfe\x3d\xd8\x00\xde", "\u{1f600}"),
            (b"\xef\xbf\xbd", "\u{fffd}"),
            (b"# a\rb = 1\r", "# a\nb = 1\n"),
        ];
        for (bytes, expected) in cases {
            assert_eq!(decode(bytes).expect(expected), expected);
        }
    }

    #[test]
    fn malformed_bytes_are_refused_with_their_line_or_replaced() {
        let cases: [(&[u8], &str, &str); 4] = [
            (b"a\ncaf\xe9\nb", "UTF-8 (line 2)", "a\ncaf\u{fffd}\nb"),
            (b"\xef\xbb\xbf\xe9", "UTF-8 (line 1)", "\u{fffd}"),
            (b"\xff\xfea\0b", "UTF-16LE (line 1)", "a\u{fffd}"),
            (b"\xfe\xff\0\n\xdc\x00", "UTF-16BE (line 2)", "\n\u{fffd}"),
        ];
        for (bytes, place, replaced) in cases {
            let error = decode(bytes).expect_err(place);
            assert_eq!(error.to_string(), format!("it is not valid {place}: save it as UTF-8"));
            assert_eq!(decode_lossy(bytes).text, replaced);
        }
    }

    #[test]
    fn utf_8_is_not_copied() {
        for text in ["[]", "\u{feff}[\"é\"]\r\n"] {
            assert!(matches!(decode(text.as_bytes()), Ok(Cow::Borrowed(_))), "{text:?}");
        }
    }
}
