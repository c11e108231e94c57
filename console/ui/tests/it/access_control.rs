//! The screen under ACLs: a token that the agent does not know, and rows that a token may not read.

use console_fixture as fixture;
use console_fixture::{assert_hides, assert_shows};
use console_ui::messages::connection::{ConnectionError, Listing};
use console_ui::messages::polled::Polled;

/// The texts for an unknown token: that of Consul 1.8 and Quorate, and that of current Consul.
const UNKNOWN_TOKEN: [&str; 2] = ["ACL not found", "token does not exist: ACL not found"];

#[test]
fn screen_shows_an_unknown_token_and_the_key_for_another_one() {
    for text in UNKNOWN_TOKEN {
        let mut scenario = fixture::connecting();
        scenario.lost(500, ConnectionError::UnknownToken(text.into()), 1, 1_000);
        for width in [80, 120] {
            let screen = scenario.screen(width, 24);
            assert!(["NO ACCESS", text, "p token"].iter().all(|part| screen.contains(part)), "{screen}");
        }
        assert_hides(&mut scenario, &["permission"]);
        assert!(scenario.model.cluster.was_token_asked);
    }
}

#[test]
fn screen_names_the_recovery_token_if_no_server_resolves_tokens() {
    let mut scenario = fixture::connecting();
    let text = "no server resolves the token, since none answers this agent: ACL not found";
    scenario.lost(500, ConnectionError::UnknownToken(text.into()), 1, 1_000);
    let screen = scenario.screen(120, 24);
    assert!(screen.contains("agent_recovery") && !screen.contains("ACL not found"), "{screen}");
}

#[test]
fn title_of_a_list_says_that_rows_are_hidden() {
    for (screen, list) in
        [("4 tab tab", Listing::Checks), ("2", Listing::Members), ("4", Listing::Services), ("8", Listing::Keys)]
    {
        let mut scenario = fixture::three();
        scenario.polled(60_100, Polled::FilteredByAcls { list: list.clone(), is_filtered: true });
        scenario.press("3");
        assert_hides(&mut scenario, &["ACLs hide"]);
        scenario.press(screen);
        assert_shows(&mut scenario, &["▲ ACLs hide rows"]);
        scenario.polled(60_200, Polled::FilteredByAcls { list, is_filtered: false });
        assert_hides(&mut scenario, &["ACLs hide"]);
    }
}
