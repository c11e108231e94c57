//! Rings the terminal's bell, or lets the terminal show a notification of the desktop.

use std::io::{self, Write};

use console_ui::model::alert_settings::Channel;
use shared_text::format;

/// The longest text of a notification, since terminals limit the length of an escape sequence.
const CHARACTERS_MAX: usize = 200;

pub(crate) fn send(channels: &[Channel], text: &str) -> io::Result<()> {
    let is_in_tmux = std::env::var_os("TMUX").is_some();
    let mut out = io::stdout();
    for channel in channels {
        out.write_all(sequence(*channel, text, is_in_tmux).as_bytes())?;
    }
    out.flush()
}

fn sequence(channel: Channel, text: &str, is_in_tmux: bool) -> String {
    // Sanitize the text, so that the name of a service can neither end the escape sequence nor add a parameter to it.
    let text: String = format::clean(text).replace(';', ",").chars().take(CHARACTERS_MAX).collect();
    let sequence = match channel {
        Channel::Bell => return "\x07".to_owned(),
        Channel::Osc9 => format!("\x1b]9;console: {text}\x07"),
        Channel::Osc777 => format!("\x1b]777;notify;console;{text}\x07"),
    };
    if is_in_tmux { format!("\x1bPtmux;\x1b{sequence}\x1b\\") } else { sequence }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_stays_within_its_sequence() {
        assert_eq!(sequence(Channel::Osc777, "a;b", false), "\x1b]777;notify;console;a,b\x07");
        assert_eq!(sequence(Channel::Osc9, "a", true), "\x1bPtmux;\x1b\x1b]9;console: a\x07\x1b\\");
        let with_controls = sequence(Channel::Osc9, "a\x07\x1b[2J\u{9c}\n", false);
        assert_eq!(with_controls.matches(char::is_control).collect::<String>(), "\x1b\x07");
    }
}
