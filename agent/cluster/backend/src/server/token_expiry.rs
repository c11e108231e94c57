//! Gives new tokens the wall clock's time to count their expiry from, when the log's time is ahead of it.

use agent_store::Store;
use agent_store::command::{AclCommand, Command, LoginCommand};
use shared_time::WallTime;

/// The log counts as ahead of the wall clock beyond this difference. Less is usual between the clocks of servers.
const LOG_AHEAD_MICROS_MAX: i64 = 10_000_000;

/// Puts the wall clock's time into a command that writes an expiring token, if the log's time is ahead because a clock
/// was wrong. The state otherwise counts the token's lifetime from the log's time, while agents compare the expiry with
/// their wall clocks. Tokens that do not expire need no such time.
pub(crate) fn date_tokens(command: &mut Command, store: &Store, wall: WallTime) {
    if let Command::Acl(acl) = command
        && let AclCommand::CreateToken(draft)
        | AclCommand::UpdateToken(draft)
        | AclCommand::Login(LoginCommand::CreateToken { draft, .. }) = &mut **acl
    {
        let expires = draft.ttl != 0
            || draft.expires_at.is_some()
            || store.acl_token(draft.accessor).is_some_and(|row| row.token.fields.expires_at.is_some());
        let is_ahead = store.time().micros() - wall.micros() >= LOG_AHEAD_MICROS_MAX;
        draft.now = (expires && is_ahead).then_some(wall.micros());
    }
}

#[cfg(test)]
mod tests {
    use agent_store::command::{AclOutcome, AclTokenDraft, Outcome};
    use uuid::Uuid;

    use super::*;

    #[test]
    fn a_token_expires_by_the_wall_clock_and_can_be_changed_when_the_log_is_ahead() {
        const HOUR: i64 = 3_600_000_000;
        let wall = WallTime::from_micros(1_000 * HOUR);
        for (ahead, expected) in [(1_000_000, HOUR + 1_000_000), (24 * HOUR, HOUR)] {
            let mut store = Store::default();
            let log = WallTime::from_micros(wall.micros() + ahead);
            let accessor = Uuid::from_u128(u128::MAX);
            let secret = Uuid::from_u128(u128::MAX - 1).to_string();
            let draft = AclTokenDraft { accessor, secret: secret.as_str().into(), ..AclTokenDraft::default() };
            let create = AclCommand::CreateToken(AclTokenDraft { ttl: HOUR * 1_000, ..draft.clone() });
            let lasting = AclTokenDraft {
                accessor: Uuid::from_u128(1 << 127),
                secret: Uuid::from_u128(3 << 126).to_string().as_str().into(),
                ..draft.clone()
            };
            let lasting = Command::from(AclCommand::CreateToken(lasting));
            store.apply(1, log, lasting);
            for (index, command) in [(2, create), (3, AclCommand::UpdateToken(draft))] {
                let mut command = Command::from(command);
                date_tokens(&mut command, &store, wall);
                let (outcome, _) = store.apply(index, log, command);
                let Outcome::Acl(outcome) = outcome else { panic!("{outcome:?}") };
                let AclOutcome::Token(row) = *outcome else { panic!("no token") };
                assert_eq!(row.token.fields.expires_at, Some(wall.micros() + expected));
            }
        }
    }
}
