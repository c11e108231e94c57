//! Keeps the end of a response's body, decompressed if it is compressed.

use std::io::Write;

use agent_runtime::output_tail::Tail;
use flate2::write::MultiGzDecoder;

use crate::probes::BODY_BYTES_MAX;

pub(super) enum Output {
    Plain(Tail),
    Gzip(Box<MultiGzDecoder<Tail>>),
}

impl Output {
    pub(super) fn new(max: usize, encoding: Option<&str>) -> Self {
        match encoding {
            Some(encoding) if encoding.eq_ignore_ascii_case("gzip") => {
                Self::Gzip(Box::new(MultiGzDecoder::new(Tail::new(max))))
            }
            _ => Self::Plain(Tail::new(max)),
        }
    }

    /// Adds bytes of the body. Returns `None` if the body is too long or cannot be decompressed.
    pub(super) fn push(&mut self, bytes: &[u8]) -> Option<()> {
        let tail = match self {
            Self::Plain(tail) => {
                tail.push(bytes);
                tail
            }
            Self::Gzip(decoder) => {
                decoder.write_all(bytes).ok()?;
                decoder.get_ref()
            }
        };
        (tail.total() <= BODY_BYTES_MAX).then_some(())
    }

    pub(super) fn into_text(self) -> String {
        self.into_tail().into_text()
    }

    fn into_tail(self) -> Tail {
        match self {
            Self::Plain(tail) => tail,
            Self::Gzip(mut decoder) => {
                // Writes what is left in the buffer, also if the body is incomplete.
                let _ = decoder.flush();
                std::mem::replace(decoder.get_mut(), Tail::new(0))
            }
        }
    }
}
