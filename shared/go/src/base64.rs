//! Decodes base64 as Go does, with its error texts.

use base64::engine::general_purpose::STANDARD;
use base64::{DecodeError, Engine};

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("illegal base64 data at input byte {at}")]
pub struct Error {
    /// The offset of the invalid byte, not counting line breaks.
    pub at: usize,
}

/// Decodes base64, which may have line breaks.
pub fn decode(text: &[u8]) -> Result<Vec<u8>, Error> {
    let text: Vec<u8> = text.iter().copied().filter(|byte| !matches!(byte, b'\r' | b'\n')).collect();
    STANDARD.decode(&text).map_err(|error| {
        let at = match error {
            DecodeError::InvalidByte(at, _) | DecodeError::InvalidLastSymbol { offset: at, .. } => at,
            // Go reports the start of the incomplete group.
            DecodeError::InvalidLength(_) | DecodeError::InvalidPadding => text.len() - text.len() % 4,
        };
        Error { at }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn base64_may_have_line_breaks_and_errors_have_the_text_of_go() {
        assert_eq!(decode(b"aGVs\r\nbG8=\n"), Ok(b"hello".to_vec()));
        for (text, at) in [("aGk", 0), ("aGkxaG", 4), ("aG$x", 2)] {
            let error = decode(text.as_bytes()).expect_err(text);
            assert_eq!(error.to_string(), format!("illegal base64 data at input byte {at}"), "{text}");
        }
    }
}
