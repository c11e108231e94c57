//! The screen of a backup, with and without a cluster to compare it with.

use std::sync::Arc;

use console_fixture as fixture;
use console_fixture::{Scenario, t};
use console_ui::messages::backup::{Backup, Entry};
use console_ui::messages::key_query::Reply;
use console_ui::update::open_backup;

use crate::key_history::reply;
use crate::screens::check;

fn entry(key: &str, value: &str) -> (String, Entry) {
    (key.to_owned(), Entry { value: value.to_owned().into(), ..Entry::default() })
}

fn compared() -> Scenario {
    let mut scenario = fixture::three();
    let keys = [entry("app/a", "old"), entry("app/db/url", "x"), entry("readme", "x")].into();
    let backup = Backup { file_name: "monday.snap".into(), index: 90, time: Some(t(0)), keys, ..Backup::default() };
    open_backup(&mut scenario.model, Arc::new(backup));
    reply(&mut scenario, Reply::Live([entry("app/a", "new"), entry("app/b", "x"), entry("readme", "x")].into()));
    scenario
}

#[test]
fn comparison_fits_every_size() {
    for size in [(120, 36), (80, 24), (60, 15)] {
        check("backup", compared, &["g", "enter"], size);
    }
    check("backup", compared, &["/ u r l enter"], (80, 24));
}

#[test]
fn no_task_begins_without_a_cluster() {
    let mut scenario = Scenario::new(&[]);
    open_backup(&mut scenario.model, Arc::default());
    scenario.type_text(":snapshot");
    scenario.press("enter");
    assert_eq!(scenario.model.activity.dialog, None);
    assert!(scenario.model.place.status_message.is_some_and(|it| it.text.starts_with("no cluster")));
}
