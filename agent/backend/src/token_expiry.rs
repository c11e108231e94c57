//! The expiration time of a new token, when the log's time is not that of the wall clock.

use agent_store::command::AclTokenDraft;
use shared_time::WallTime;

/// Less is the usual difference between the clocks of servers.
const LOG_AHEAD_MICROS_MAX: i64 = 10_000_000;

#[derive(Debug, thiserror::Error)]
#[error("the time of the Raft log is {0}, since the clock of a leader was wrong: a new token must expire later")]
pub(super) struct LogAhead(WallTime);

/// The state counts the TTL of a new token from the log's time, and agents compare the result with their wall clocks. If
/// the log is ahead, since a clock was wrong, this sets the expiration time by the wall clock instead.
pub(super) fn expire_by_wall_clock(draft: &mut AclTokenDraft, log: WallTime, wall: WallTime) -> Result<(), LogAhead> {
    let expires_at = match (draft.ttl, draft.expires_at) {
        _ if log.micros() - wall.micros() < LOG_AHEAD_MICROS_MAX => return Ok(()),
        (1.., None) => wall.micros().saturating_add(draft.ttl / 1_000),
        (0, Some(at)) => at,
        _ => return Ok(()),
    };
    if expires_at <= log.micros() {
        return Err(LogAhead(log));
    }
    (draft.ttl, draft.expires_at) = (0, Some(expires_at));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_expires_by_the_wall_clock_when_the_log_is_ahead() {
        const HOUR: i64 = 3_600_000_000;
        let wall = WallTime::from_micros(1_000 * HOUR);
        let expiration = |ahead: i64, ttl: i64| {
            let mut draft = AclTokenDraft { ttl: ttl * 1_000, ..AclTokenDraft::default() };
            let log = WallTime::from_micros(wall.micros() + ahead);
            expire_by_wall_clock(&mut draft, log, wall).ok().map(|()| (draft.ttl, draft.expires_at))
        };
        assert_eq!(expiration(1_000_000, HOUR), Some((HOUR * 1_000, None)));
        assert_eq!(expiration(HOUR, 2 * HOUR), Some((0, Some(wall.micros() + 2 * HOUR))));
        assert_eq!(expiration(24 * HOUR, HOUR), None);
        assert_eq!(expiration(24 * HOUR, 0), Some((0, None)));
    }
}
