//! The console speaks Chinese, and its Chinese screens fit.

use crate::fake_agent::{FakeAgent, hashicorp};
use crate::pseudo_terminal::Launch;

/// The language is global to a process, so this test runs the console in a process of its own.
#[test]
fn chinese_screens_keep_their_frames() {
    let fake = FakeAgent::new(hashicorp);
    let arguments = ["--addr", &fake.address];
    let environment = [("LC_ALL", "zh_CN.UTF-8")];
    let directory = std::env::temp_dir();
    let launch = Launch { arguments: &arguments, environment: &environment, star_width: 1, directory: &directory };
    let mut console = launch.run();
    console.wait_for_text("srv-1");
    let is_chinese = |c: char| ('\u{4e00}'..='\u{9fff}').contains(&c);
    for keys in ["1", "2", "3", "4", "5", "6", "7", "8", "9", "0", "?"] {
        console.press(keys);
        console.wait_until("a Chinese screen with straight frames", |screen| {
            let rows = 3..screen.size().0.get() - 2;
            let right = |row: u16| screen.cell(row, 119).map_or("", vt100::Cell::contents);
            let is_framed = rows.clone().filter(|row| right(*row) == "│").count() > 5;
            let is_straight = rows.clone().all(|row| ["│", "┐", "┘", "╕", "", " "].contains(&right(row)));
            is_framed && is_straight && screen.contents().chars().any(is_chinese)
        });
    }
    console.press("\x03");
    assert_eq!(console.wait_for_exit(), 0);
}
