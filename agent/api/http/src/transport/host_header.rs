//! Validates the `Host` header as Go does.

/// Whether a `Host` header has only the characters of host names, ports and bracketed addresses.
pub(crate) fn is_host(value: &[u8]) -> bool {
    value.iter().all(|byte| byte.is_ascii_alphanumeric() || b"!$%&'()*+,-.:;=[]_~".contains(byte))
}
