//! Host and port notation, as in Go's `net` package.

use std::fmt::Display;

/// Joins host and port: `127.0.0.1:8500`, `[::1]:8500`. The host may have its brackets already.
pub fn host_port(host: &str, port: impl Display) -> String {
    let needs_brackets = host.contains(':') && !host.starts_with('[');
    if needs_brackets { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// Like [`host_port`], but returns the host alone for port 0, which stands for none in the catalog.
pub fn host_optional_port(host: &str, port: impl Into<u64>) -> String {
    match port.into() {
        0 => host.to_owned(),
        port => host_port(host, port),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_with_colons_is_bracketed_once() {
        assert_eq!(host_port("::1", 8500), "[::1]:8500");
        assert_eq!(host_port("[::1]", "8500"), "[::1]:8500");
        assert_eq!(host_port("localhost", 8500), "localhost:8500");
    }

    #[test]
    fn port_0_is_left_out() {
        assert_eq!(host_optional_port("fd00:5::1", 0_u16), "fd00:5::1");
        assert_eq!(host_optional_port("fd00:5::1", 80_u16), "[fd00:5::1]:80");
    }
}
