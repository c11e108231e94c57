//! Keeps the last bytes of a long output and counts all of them.

use std::collections::VecDeque;
use std::io;

pub struct Tail {
    kept: VecDeque<u8>,
    max: usize,
    total: u64,
}

impl Tail {
    pub fn new(max: usize) -> Self {
        Self { kept: VecDeque::new(), max, total: 0 }
    }

    pub fn push(&mut self, bytes: &[u8]) {
        self.total += bytes.len() as u64;
        let bytes = &bytes[bytes.len().saturating_sub(self.max)..];
        let over = (self.kept.len() + bytes.len()).saturating_sub(self.max);
        self.kept.drain(..over);
        self.kept.extend(bytes);
    }

    /// Counts all bytes, kept or not.
    pub fn total(&self) -> u64 {
        self.total
    }

    /// The kept bytes. Invalid UTF-8 becomes replacement characters.
    pub fn into_text(self) -> String {
        String::from_utf8_lossy(&Vec::from(self.kept)).into_owned()
    }

    /// The kept output as text. As in Consul, a first line says so if the output was truncated.
    pub fn into_output(self) -> String {
        let kept = self.kept.len();
        let total = self.total;
        let text = self.into_text();
        if total > kept as u64 { format!("Captured {kept} of {total} bytes\n...\n{text}") } else { text }
    }
}

/// Lets a decompressor of HTTP bodies write into the tail.
impl io::Write for Tail {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.push(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_bytes_are_kept() {
        let check = |chunks: &[&str], expected: &str| {
            let mut tail = Tail::new(4);
            chunks.iter().for_each(|chunk| tail.push(chunk.as_bytes()));
            assert_eq!(tail.into_output(), expected);
        };
        check(&[], "");
        check(&["ab", "cd"], "abcd");
        check(&["abc", "de"], "Captured 4 of 5 bytes\n...\nbcde");
        check(&["a", "bcdefgh"], "Captured 4 of 8 bytes\n...\nefgh");
    }
}
