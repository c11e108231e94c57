//! The dialog of a migration, played as messages.

use console_fixture as fixture;
use console_fixture::{Scenario, assert_shows, t};
use console_ui::messages::job::MigrationEvent;
use console_ui::messages::{Effect, Msg};
use shared_cluster::mark::Mark;

fn planned() -> Scenario {
    let mut scenario = fixture::healthy();
    scenario.type_text(":migrate");
    let effects = scenario.press("enter tab y");
    assert!(effects.iter().any(|effect| matches!(effect, Effect::PlanMigration { .. })), "{effects:?}");
    assert!(!scenario.press("y").contains(&Effect::ConfirmMigration), "there is no plan yet");
    for event in [MigrationEvent::Step(Mark::Good, "1. Stop srv-2".into()), MigrationEvent::Planned] {
        scenario.send(Msg::Migration { at: t(61_000), event });
    }
    scenario
}

#[test]
fn a_migration_begins_only_when_its_plan_is_confirmed() {
    let mut scenario = planned();
    assert_shows(&mut scenario, &["1. Stop srv-2", "Carry out this plan?"]);
    assert!(scenario.press("y").contains(&Effect::ConfirmMigration));
}

#[test]
fn a_stopped_migration_runs_until_it_is_undone() {
    let mut scenario = planned();
    assert!(scenario.press("y s").contains(&Effect::InterruptMigration));
    scenario.tick(62_000);
    assert!(!scenario.model.activity.task.as_ref().unwrap().has_ended());
    scenario.send(Msg::Migration { at: t(63_000), event: MigrationEvent::Ended { has_failed: true } });
    assert!(scenario.model.activity.task.as_ref().unwrap().has_ended());
}

#[test]
fn the_result_comes_before_more_steps_than_fit() {
    let mut scenario = planned();
    let steps = (1..=60).map(|number| MigrationEvent::Step(Mark::Good, format!("step {number}")));
    for event in steps.chain([MigrationEvent::Ended { has_failed: false }]) {
        scenario.send(Msg::Migration { at: t(62_000), event });
    }
    let screen = scenario.screen(80, 24);
    let position = |text| screen.find(text).expect(text);
    assert!(position("step 60") < position("1. Stop srv-2"), "{screen}");
}
