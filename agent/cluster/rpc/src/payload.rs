//! PURE: the payloads of all services, in the encoding of `agent_codec`.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::msgpack::Scan;
use super::{Refusal, RefusalCode};

/// The most MessagePack values in a request, including the names of fields. Each may take dozens of bytes in memory,
/// unlike a byte of a string. The largest request over HTTP has half as many.
const VALUES_MAX: usize = 2 << 20;

/// A payload that cannot be decoded.
#[derive(Debug, thiserror::Error)]
pub enum DecodeError {
    #[error("decode a payload: {0}")]
    Value(#[from] agent_codec::DecodeError),
    #[error("the request is not one whole value, or is nested too deeply")]
    Structure,
    #[error("the request has too many values")]
    TooManyValues,
}

impl From<DecodeError> for Refusal {
    fn from(error: DecodeError) -> Self {
        Self::new(RefusalCode::Malformed, error.to_string())
    }
}

pub fn encode<T: Serialize + ?Sized>(value: &T) -> Bytes {
    agent_codec::encode(value).into()
}

pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
    Ok(agent_codec::decode(bytes)?)
}

/// Like [`decode`], but limits the number of values in the payload. For a request whose sender is not authorized yet.
pub fn decode_untrusted<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
    let mut scan = Scan::default();
    let mut seen = 0;
    loop {
        // The payload is scanned in steps, so that the work ends soon after the limit is exceeded.
        seen = bytes.len().min(seen + VALUES_MAX);
        match scan.end(&bytes[..seen]) {
            _ if scan.values() > VALUES_MAX => return Err(DecodeError::TooManyValues),
            Ok(Some(end)) if end == bytes.len() => return decode(bytes),
            Ok(None) if seen < bytes.len() => {}
            _ => return Err(DecodeError::Structure),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_round_trips_and_malformed_payloads_are_errors() {
        let bytes = encode(&(7_u64, "seven"));
        assert_eq!(&bytes[..], b"\x92\x07\xa5seven");
        assert_eq!(decode_untrusted::<(u64, String)>(&bytes).expect("decodes"), (7, "seven".to_owned()));
        let longer = [&bytes[..], b"!"].concat();
        for garbage in [&bytes[..4], b"", &longer] {
            assert!(matches!(decode_untrusted::<(u64, String)>(garbage), Err(DecodeError::Structure)), "{garbage:?}");
        }
        assert!(matches!(decode_untrusted::<String>(&bytes), Err(DecodeError::Value(_))));
    }

    #[test]
    fn an_untrusted_request_may_have_long_values_but_not_many() {
        let long = Bytes::from(vec![0; 2 * VALUES_MAX]);
        assert!(decode_untrusted::<Bytes>(&encode(&long)).expect("decodes") == long);
        let many = encode(&vec![""; VALUES_MAX]);
        assert!(matches!(decode_untrusted::<Vec<String>>(&many), Err(DecodeError::TooManyValues)));
        assert!(decode::<Vec<String>>(&many).is_ok());
    }
}
