//! Auth methods, and the tokens of their logins.

use shared_api::login::AuthMethod;
use uuid::Uuid;

use super::super::command::{AclTokenDraft, LoginCommand};
use super::acl::secret;
use super::*;

fn method(name: &str) -> Command {
    LoginCommand::SetMethod(AuthMethod { name: name.to_owned(), kind: "jwt".to_owned(), ..AuthMethod::default() })
        .into()
}

/// The login with this number, verified by the method as it was at `index`.
fn login(number: u128, method: &str, index: u64) -> Command {
    let draft =
        AclTokenDraft { accessor: Uuid::from_u128(number << 100), secret: secret(number).into(), ..Default::default() };
    LoginCommand::CreateToken { method: method.to_owned(), index, draft }.into()
}

fn is_stored(replica: &mut Replica, command: Command) -> bool {
    matches!(replica.apply(command).0, Outcome::Acl(_))
}

#[test]
fn a_method_has_a_limit_of_tokens_which_a_restart_keeps_and_a_logout_frees() {
    let mut replica = Replica::at(2);
    assert!([method("a"), method("b")].into_iter().all(|it| is_stored(&mut replica, it)));
    assert!((1..=3).all(|number| is_stored(&mut replica, login(number, "a", 2))));
    let mut dump = Vec::new();
    replica.store.dump(&mut dump).expect("memory");
    replica.store = Store::load(&mut &dump[..]).expect("its dump");
    assert!(!is_stored(&mut replica, login(4, "a", 2)));
    assert!(is_stored(&mut replica, login(5, "b", 3)));
    replica.apply(LoginCommand::Logout { secret: secret(1).into() }.into());
    assert!(is_stored(&mut replica, login(4, "a", 2)));
    replica.apply(LoginCommand::DeleteMethod { name: "A".to_owned() }.into());
    assert_eq!(replica.store.acl_tokens(None, None).len(), 1);
}

#[test]
fn a_login_that_an_earlier_version_of_the_method_verified_gets_no_token() {
    let mut replica = Replica::at(2);
    assert!([method("a"), method("a")].into_iter().all(|it| is_stored(&mut replica, it)));
    assert!(!is_stored(&mut replica, login(1, "a", 2)));
    assert!(is_stored(&mut replica, login(1, "a", 3)));
}
