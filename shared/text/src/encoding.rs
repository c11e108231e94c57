//! Decodes text files that people write with their editors and shells.

const UTF_8_MARK: &[u8] = b"\xef\xbb\xbf";

/// Why a file is not UTF-8. The message is written to follow the name of the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The file is in this wide encoding: `UTF-16` or `UTF-32`.
    #[error("it is {0} text: save it as UTF-8")]
    Wide(&'static str),
    #[error("it is Latin-1 or another encoding (byte 0x{byte:02X} in line {line}): save it as UTF-8")]
    InvalidByte { byte: u8, line: usize },
    #[error("it is not a text file")]
    Binary,
}

/// Removes the invisible byte-order mark of UTF-8 that some editors write.
pub fn strip_mark(bytes: &mut Vec<u8>) {
    if bytes.starts_with(UTF_8_MARK) {
        bytes.drain(..UTF_8_MARK.len());
    }
}

/// Decodes UTF-8 with or without a byte-order mark.
pub fn decode(mut bytes: Vec<u8>) -> Result<String, Error> {
    strip_mark(&mut bytes);
    let wide = match bytes.as_slice() {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => Some("UTF-32"),
        // Without a mark: the first character is ASCII, so one of its two bytes is zero.
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [0, 1..=0xff, ..] | [1..=0xff, 0, ..] => Some("UTF-16"),
        _ => None,
    };
    if let Some(encoding) = wide {
        return Err(Error::Wide(encoding));
    }
    let text = String::from_utf8(bytes).map_err(|fault| {
        let (good, rest) = fault.as_bytes().split_at(fault.utf8_error().valid_up_to());
        if fault.as_bytes().iter().any(|byte| matches!(byte, 0..=8 | 14..=26)) {
            return Error::Binary;
        }
        let line = good.iter().filter(|byte| **byte == b'\n').count() + 1;
        let byte = rest.first().copied().unwrap_or_default();
        Error::InvalidByte { byte, line }
    })?;
    // Some old programs end lines with CR alone. Unconverted, a comment would reach to the end of the file.
    Ok(if text.contains('\n') { text } else { text.replace('\r', "\n") })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(bytes: &[u8], expected: Result<&str, &str>) {
        assert_eq!(
            decode(bytes.to_vec()).map_err(|error| error.to_string()),
            expected.map(str::to_owned).map_err(str::to_owned)
        );
    }

    #[test]
    fn utf_8_is_read_with_and_without_its_mark() {
        check(b"\xef\xbb\xbf{}", Ok("{}"));
        check("a = \"é\"\r\n".as_bytes(), Ok("a = \"é\"\r\n"));
        check(b"# a\rb = 1\r", Ok("# a\nb = 1\n"));
        check(b"", Ok(""));
    }

    #[test]
    fn other_encodings_are_refused_by_name() {
        let wide = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>();
        check(&wide("\u{feff}{}"), Err("it is UTF-16 text: save it as UTF-8"));
        check(&wide("a = 1"), Err("it is UTF-16 text: save it as UTF-8"));
        check(b"\xff\xfe\0\0{\0\0\0", Err("it is UTF-32 text: save it as UTF-8"));
        let latin = "it is Latin-1 or another encoding (byte 0xE9 in line 2): save it as UTF-8";
        check(b"a = 1\nb = \"caf\xe9\"", Err(latin));
        check(b"\x1f\x8b\x08\x02\xff", Err("it is not a text file"));
    }
}
