//! The cursor and the editing keys of dialogs, filters and the palette.

use console_fixture as fixture;
use console_fixture::{Scenario, assert_shows};
use console_ui::messages::Effect;
use console_ui::text::text_width;
use ratatui::style::Modifier;
use shared_cluster::change_request::ChangeRequest;

/// The keys that open a field, and the text in front of it.
const FIELDS: [(&str, &str); 5] =
    [("2 J", "Address  "), ("2 G M x bs", "reason  "), ("3 R", "to confirm:  "), ("2 /", " / "), (":", " :")];

fn with_text(keys: &str, text: &str) -> Scenario {
    let mut scenario = fixture::three();
    scenario.press(keys);
    scenario.paste(text);
    scenario
}

/// The text that follows the label on screen. Characters in reverse video are put in brackets, and the underscores that
/// draw a field become blanks.
fn shown(scenario: &mut Scenario, label: &str) -> String {
    let buffer = scenario.buffer(80, 24);
    let line = |y| {
        let mut line = String::new();
        let mut x = 0;
        while let Some(cell) = buffer.cell((x, y)) {
            let symbol = cell.symbol();
            let is_reversed = cell.modifier.contains(Modifier::REVERSED);
            line += &if is_reversed { format!("[{symbol}]") } else { symbol.to_owned() };
            x += if text_width::of(symbol) > 1 { 2 } else { 1 };
        }
        Some(line.split_once(label)?.1.replace('_', " "))
    };
    (0..24).find_map(line).unwrap_or_else(|| panic!("no {label:?} in\n{}", fixture::text(&buffer)))
}

fn check((open, label): (&str, &str), text: &str, keys: &str, expected: &str) {
    let mut scenario = with_text(open, text);
    scenario.press(keys);
    let line = shown(&mut scenario, label);
    assert_eq!(line.split("  ").next(), Some(expected), "{keys} after {open}");
}

#[test]
fn every_field_is_edited_at_its_cursor() {
    for field in FIELDS {
        check(field, "ac", "left b", "ab[c]");
        check(field, "abc", "home del right", "b[c]");
        check(field, "abc", "C-a bs C-f C-d C-e d", "acd▏");
        check(field, "abc", "C-b bs end del", "ac▏");
        check(field, "one two six", "M-b M-b M-d", "one [s]ix");
        check(field, "one two", "home M-f", "one [t]wo");
        check(field, "one two", "left C-u x", "x▏");
        check(field, "北京海", "left 上 left", "北京[上]海");
        check(field, "ae\u{301}b", "left left", "a[e\u{301}]b");
        check(field, "ae\u{301}b", "left bs", "a[b]");
    }
}

#[test]
fn palette_keeps_its_own_meaning_of_three_keys() {
    let [others @ .., palette] = FIELDS;
    for field in others {
        check(field, "one two", "C-w x", "one x▏");
        check(field, "one two", "left C-k", "one tw▏");
    }
    check(palette, "one two", "C-w x", "x▏");
    check(palette, "one two", "left C-k", "one tw[o]");
    check(palette, "force-l", "left right", "force-l▏");
    check(palette, "force-l", "right", "force-leave ▏");
}

#[test]
fn paste_goes_to_the_cursor_whole_or_not_at_all() {
    for (open, label) in FIELDS {
        let mut scenario = with_text(open, "ab");
        scenario.press("left");
        scenario.paste("北\n京");
        scenario.paste(&"x".repeat(1_000));
        assert!(shown(&mut scenario, label).starts_with("a北 京[b] "), "{open}");
    }
}

#[test]
fn long_text_scrolls_with_the_cursor() {
    let text = format!("A{0}B{0}C", "x北".repeat(22));
    let to_middle = ["right"; 45].join(" ");
    for (open, label) in FIELDS {
        let mut scenario = with_text(open, &text);
        for (keys, start, cursor) in [("end", "…", "北C▏"), ("home", "[A]", "[A]x北"), (&to_middle, "…", "北[B]x北")]
        {
            scenario.press(keys);
            let line = shown(&mut scenario, label);
            assert!(line.starts_with(start) && line.contains(cursor), "{open}: {line}");
        }
    }
}

#[test]
fn address_is_probed_and_sent_as_corrected() {
    let mut scenario = with_text("2 J", "0.0.0.9");
    assert_eq!(scenario.press("home"), []);
    let addresses = vec!["10.0.0.9:8301".into()];
    assert_eq!(scenario.press("1"), [Effect::Probe(addresses)]);
    // In the field of the pool, an arrow key chooses between LAN and WAN.
    scenario.press("tab left");
    let join = ChangeRequest::Join { address: "10.0.0.9".into(), wan: true };
    assert!(matches!(&scenario.press("enter")[..], [Effect::Send { request, .. }] if *request == join));
}

#[test]
fn filter_follows_an_edit_in_its_middle_and_reopens_at_its_end() {
    let mut scenario = with_text("2 /", "sv-2");
    assert_shows(&mut scenario, &["0 of 5"]);
    scenario.press("home right r enter /");
    assert_shows(&mut scenario, &["/ srv-2▏", "1 of 5"]);
}
