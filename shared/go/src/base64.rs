//! Decodes base64 as Go's `StdEncoding` does, with its error texts. All standard base64 is read here.

use base64::Engine;
use base64::alphabet::STANDARD;
use base64::engine::{GeneralPurpose, GeneralPurposeConfig};

const PADDING: u8 = b'=';
/// A decoder that ignores the unused bits of the last symbol, as Go does. They are rarely zero in a key that a person
/// made up.
const LENIENT: GeneralPurpose =
    GeneralPurpose::new(&STANDARD, GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true));

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("illegal base64 data at input byte {at}")]
pub struct Error {
    /// The byte offset of the error, as Go reports it.
    pub at: usize,
}

/// Decodes padded base64, which may have line breaks anywhere.
pub fn decode(text: &[u8]) -> Result<Vec<u8>, Error> {
    let without_line_breaks = || symbols(text).map(|(_, byte)| byte).collect::<Vec<u8>>();
    let decoded = LENIENT.decode(text).or_else(|_| LENIENT.decode(without_line_breaks()));
    decoded.map_err(|_| Error { at: error_offset(text) })
}

/// The bytes other than line breaks, with their offsets.
fn symbols(text: &[u8]) -> impl Iterator<Item = (usize, u8)> {
    text.iter().copied().enumerate().filter(|(_, byte)| !matches!(byte, b'\r' | b'\n'))
}

fn error_offset(text: &[u8]) -> usize {
    let is_digit = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'/');
    let digits = symbols(text).take_while(|(_, byte)| is_digit(*byte)).count();
    let in_last_group = digits % 4;
    let rest: Vec<(usize, u8)> = symbols(text).skip(digits).take(3).collect();
    match (in_last_group, rest.as_slice()) {
        (_, []) => text.len() - in_last_group,
        (2, [(_, PADDING)]) => text.len(),
        (2, [(_, PADDING), (_, PADDING), (after_padding, _)]) | (3, [(_, PADDING), (after_padding, _), ..]) => {
            *after_padding
        }
        (2, [(_, PADDING), (no_padding, _), ..]) => no_padding - 1,
        (_, [(invalid, _), ..]) => *invalid,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_breaks_and_unused_bits_are_ignored() {
        for (text, expected) in
            [("", ""), ("\n", ""), ("aGVs\r\nbG8=\n", "hello"), ("aA=\n=", "h"), ("aP==", "h"), ("aGl=", "hi")]
        {
            assert_eq!(decode(text.as_bytes()), Ok(expected.into()), "{text:?}");
        }
    }

    #[test]
    fn errors_have_the_text_and_offset_of_go() {
        for (text, at) in [
            ("aGk", 0),
            ("aGkxaG", 4),
            ("aGk\n", 1),
            ("aG$x", 2),
            ("\naG$x", 3),
            ("aGk= ", 4),
            ("a===", 1),
            ("aGkx=", 4),
            ("aA=", 3),
            ("aA=x", 2),
            ("aA==\naA==", 5),
            ("aG-_", 2),
        ] {
            let error = decode(text.as_bytes()).expect_err(text);
            assert_eq!(error.to_string(), format!("illegal base64 data at input byte {at}"), "{text:?}");
        }
    }
}
