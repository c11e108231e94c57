//! Every key of the key table, on every screen of the real program.

use console_ui::keymap::TABLE;
use console_ui::messages::Action;
use console_ui::model::screens::SCREENS;
use crossterm::event::{KeyCode, KeyModifiers};

use crate::pseudo_terminal::{Console, console};

/// The bytes that a terminal sends for a key. Escape is pressed after each key anyway.
pub(crate) fn sequence(code: KeyCode, modifiers: KeyModifiers) -> Option<String> {
    Some(match code {
        KeyCode::Char(c) if modifiers.contains(KeyModifiers::CONTROL) => {
            char::from(c.to_ascii_lowercase() as u8 & 0x1f).to_string()
        }
        KeyCode::Char(c) => c.to_string(),
        KeyCode::Enter => "\r".to_owned(),
        KeyCode::Tab => "\t".to_owned(),
        KeyCode::BackTab => "\x1b[Z".to_owned(),
        KeyCode::Up => "\x1b[A".to_owned(),
        KeyCode::Down => "\x1b[B".to_owned(),
        KeyCode::Right => "\x1b[C".to_owned(),
        KeyCode::Left => "\x1b[D".to_owned(),
        KeyCode::Home => "\x1b[H".to_owned(),
        KeyCode::End => "\x1b[F".to_owned(),
        KeyCode::PageUp => "\x1b[5~".to_owned(),
        KeyCode::PageDown => "\x1b[6~".to_owned(),
        _ => return None,
    })
}

/// Presses each key on each screen, and checks that the console still answers. All agents must be on loopback.
pub(crate) fn press_every_key(console: &Console) {
    for screen in SCREENS {
        for (code, modifiers, action) in TABLE.iter().flat_map(|binding| binding.presses) {
            // Skip the actions that end or leave the screen, or change the demo. They have tests of their own.
            let leaves = matches!(action, Action::Quit | Action::Close | Action::Suspend | Action::Token);
            let opens_editor =
                matches!((screen.key, code), ('4' | '0', KeyCode::Char('e' | 'E')) | ('8', KeyCode::Char('e')));
            if leaves || opens_editor || matches!(action, Action::Demo(_)) {
                continue;
            }
            let Some(key) = sequence(*code, *modifiers) else { continue };
            let tab = format!("[{} ", screen.key);
            console.press(&screen.key.to_string());
            console.wait_for_text(&tab);
            console.press(&key);
            // Escape is sent twice, because a single one followed by a digit in the same read would mean Alt and that
            // digit.
            console.press("\x1b\x1b");
            // Check that the console still answers by switching screens, which works only if nothing that takes text is
            // open.
            let other = if screen.key == '1' { '2' } else { '1' };
            console.press(&other.to_string());
            console.wait_for_text(&format!("[{other} "));
        }
    }
}

#[test]
#[ignore = "slow"]
fn every_key_leaves_the_console_responsive() {
    let mut console = console(&["demo"]);
    console.wait_for_text("3 of 3 voters up");
    press_every_key(&console);
    console.press("\x03");
    assert_eq!(console.wait_for_exit(), 0);
}
