//! PURE: validates the TTL of a new session. Only the leader does, by its own `session_ttl_min`.

use std::time::Duration;

use shared_go::duration::{format, parse};

const TTL_MAX: Duration = Duration::from_secs(24 * 3600);

/// Returns Consul's error for a TTL that is invalid or out of range. An empty one and 0 mean that the session does not
/// expire.
pub(crate) fn fault(ttl: &str, ttl_min: Duration) -> Option<String> {
    // A negative duration is below every minimum.
    let (size, sign) = ttl.strip_prefix('-').map_or((ttl, ""), |size| (size, "-"));
    match parse(size) {
        _ if ttl.is_empty() => None,
        Err(error) => {
            let reason = error.to_string().replace(&format!("{size:?}"), &format!("{ttl:?}"));
            Some(format!("Session TTL '{ttl}' invalid: {reason}"))
        }
        Ok(Duration::ZERO) => None,
        Ok(duration) if sign.is_empty() && (ttl_min..=TTL_MAX).contains(&duration) => None,
        Ok(duration) => {
            let nanoseconds = duration.as_nanos();
            let least = format(ttl_min);
            let most = format(TTL_MAX);
            Some(format!("Invalid Session TTL '{sign}{nanoseconds}', must be between [{least}={most}]"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_are_consuls() {
        let check = |ttl: &str, expected: Option<&str>| {
            assert_eq!(fault(ttl, Duration::from_secs(10)).as_deref(), expected, "{ttl}");
        };
        for valid in ["", "0s", "0", "10s", "3600s", "24h"] {
            check(valid, None);
        }
        check("9s", Some("Invalid Session TTL '9000000000', must be between [10s=24h0m0s]"));
        check("24h1s", Some("Invalid Session TTL '86401000000000', must be between [10s=24h0m0s]"));
        check("-1s", Some("Invalid Session TTL '-1000000000', must be between [10s=24h0m0s]"));
        check("x", Some("Session TTL 'x' invalid: time: invalid duration \"x\""));
        check("-10", Some("Session TTL '-10' invalid: time: missing unit in duration \"-10\""));
    }
}
