//! The effect of single keys and flags on a running agent.

use crate::support::{Agent, eventually, own_address, scratch};

#[test]
fn join_is_retried_and_takes_the_name_of_the_node() {
    let dirs = [scratch(), scratch()];
    let address = own_address();
    let data = format!("-data-dir={}", dirs[0].path().join("data").display());
    let client = Agent::start(dirs[0].path(), &["-node=two", &data, &format!("-join=one/{address}:8301")]);
    eventually("a failure", || client.log(), |log| log.contains("will retry"));
    let _server = Agent::launch_at(address, None, dirs[1].path(), &["-dev", "-node=one"]);
    eventually("the server", || client.get("/v1/agent/members").body, |body| body.contains("\"one\""));
}
