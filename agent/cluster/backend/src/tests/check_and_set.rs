//! Conditional writes through a client, to servers of this release and of the previous one.

use agent_store::FORMAT;
use agent_store::command::{AclCommand, AclPolicyFields, Command, FORMAT_MIN};
use uuid::Uuid;

use super::many_requests::client_of;
use crate::testing::{Server, set};

#[tokio::test]
async fn a_condition_is_obeyed_or_refused() {
    let server = Server::alone().await;
    let id = Uuid::from_u128(7 << 100);
    let policy = AclPolicyFields { id, name: "a".to_owned(), ..AclPolicyFields::default() };
    let (index, _) = server.backend.write(AclCommand::CreatePolicy(policy).into()).await.expect("written");
    let delete = |index| Command::from(AclCommand::DeletePolicy { id }).if_index(Some(index));

    let of_earlier = client_of(FORMAT_MIN, server.backend.handler(), &server.tasks).await;
    assert!(of_earlier.write(delete(index)).await.is_err_and(|error| error.is_unsupported()));

    let client = client_of(FORMAT, server.backend.handler(), &server.tasks).await;
    assert!(client.write(delete(index + 1)).await.is_err_and(|error| error.is_cas_failure()));
    for command in [set("a", "1"), delete(index)] {
        let error = client.write(command.if_index(Some(index))).await.expect_err("refused");
        assert_eq!(error.origin().to_string(), "this command has no check-and-set");
    }
    client.write(delete(index)).await.expect("the policy is still there");
    server.end().await;
}
