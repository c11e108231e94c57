//! Compares two documents in all but the parts that a refresh keeps, such as forms, and what changes with time alone. Pure.

use super::html::{Element, Node};

/// The lines that a description quotes on each side of a difference.
const CONTEXT: usize = 4;

/// Describes the first place where the document of an open page differs from that of a reloaded one.
pub fn difference(open: &Element, reloaded: &Element) -> Option<String> {
    let [open, reloaded] = [open, reloaded].map(outline);
    let at = (0..open.len().max(reloaded.len())).find(|at| open.get(*at) != reloaded.get(*at))?;
    let part = |lines: &[String]| lines[at.saturating_sub(CONTEXT)..lines.len().min(at + CONTEXT)].concat();
    Some(format!("{} where a reload has {}", part(&open), part(&reloaded)))
}

/// The title and the page, with a line for each tag and text.
#[track_caller]
fn outline(document: &Element) -> Vec<String> {
    let mut lines = vec![document.text_of("head title")];
    write(document.first("#page").expect("a page of the web UI"), &mut lines);
    lines
}

fn write(element: &Element, lines: &mut Vec<String>) {
    match element.name.as_str() {
        _ if element.attribute("data-kept").is_some() => {}
        // The script writes the text of an age or a clock time from this attribute.
        "time" => lines.push(format!("<time {}>", element.attribute("datetime").unwrap_or_default())),
        // The places of a timeline's bars move with the present. Their titles have the phases and their starts.
        "svg" => lines.extend(element.all("title").into_iter().map(|title| without_durations(&title.text()))),
        name => {
            let mut attributes: Vec<_> = element.attributes.iter().collect();
            attributes.sort();
            let mut tag = format!("<{name}");
            attributes
                .into_iter()
                .for_each(|(name, value)| tag.extend([" ", name.as_str(), "=\"", value.as_str(), "\""]));
            lines.push(tag + ">");
            for child in &element.children {
                match child {
                    Node::Element(child) => write(child, lines),
                    Node::Text(text) => lines.push(without_durations(text)),
                }
            }
            lines.push(format!("</{name}>"));
        }
    }
}

/// Replaces ages and measured times, such as `12s`, `3h12m` and `0.4ms`.
fn without_durations(text: &str) -> String {
    let is_duration = |word: &str| {
        let word = word.trim_matches(['(', ')', ',', ';', '.', ':', '<', '>']);
        let has_only_units = word.chars().all(|c| c.is_ascii_digit() || ".µumshd".contains(c));
        has_only_units && word.starts_with(|c: char| c.is_ascii_digit()) && word.ends_with(['s', 'm', 'h'])
    };
    text.split(' ').map(|word| if is_duration(word) { "…" } else { word }).collect::<Vec<_>>().join(" ")
}
