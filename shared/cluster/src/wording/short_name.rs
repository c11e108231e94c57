//! The one rule that shortens names, keys and paths: a node loses the domain that all share, and then a text loses
//! only what does not fit. The characters that tell it from the texts beside it go last.

use std::ops::Range;

const SEPARATORS: [char; 8] = ['-', '.', '_', '/', ':', ' ', ',', '='];

/// The room for a text.
#[derive(Clone, Copy, Debug)]
pub struct Room<'a> {
    pub columns: usize,
    /// Stands for each part that is dropped.
    pub ellipsis: &'a str,
    pub char_width: fn(char) -> usize,
}

/// The domain that all names with a dot end in, with its leading dot: `.ec2.internal`. Empty if there is none.
pub fn shared_domain<'a>(names: impl Iterator<Item = &'a str>) -> &'a str {
    // A name that ends in a digit after its last dot is an address.
    let is_domain = |domain: &&str| domain.rsplit('.').next().is_some_and(|top| top.starts_with(char::is_alphabetic));
    let domains = names.filter_map(|name| Some(&name[name.find('.').filter(|at| *at > 0)?..])).filter(is_domain);
    let common = |shared: &'a str, domain: &'a str| {
        let mut suffixes = shared.match_indices('.').map(|(at, _)| &shared[at..]);
        suffixes.find(|suffix| domain.ends_with(suffix)).unwrap_or_default()
    };
    domains.reduce(common).unwrap_or_default()
}

/// Shortens `text` to its room, so that it still differs from `others`, which may include it. A name or a path keeps
/// both of its ends; a sentence and a UUID keep their beginning.
pub fn fit<'a>(text: &str, others: impl Iterator<Item = &'a str>, room: Room<'_>) -> String {
    let mut kept = Kept::nothing(text, room);
    let length = kept.chars.len();
    if kept.chars.iter().copied().map(room.char_width).sum::<usize>() <= room.columns {
        return text.to_owned();
    }
    let differences = first_differences(text, others);
    for at in &differences {
        kept.add(*at..at + 1);
    }
    let is_sentence = text.contains(' ');
    if is_sentence {
        // A sentence is not recognised without its first words, so they come before the context of a difference.
        kept.add_each(0..length.min(room.columns / 2));
    }
    for at in differences {
        let has_word = is_sentence && kept.add(kept.around(at, &[' ']));
        if !has_word {
            kept.add(kept.around(at, &SEPARATORS));
        }
    }
    if !is_sentence && !is_uuid(text) {
        kept.add_end();
    }
    kept.add_each(0..length);
    kept.into_text()
}

/// For each other text, the position of the first character of `text` that differs from it. The last comes first.
fn first_differences<'a>(text: &str, others: impl Iterator<Item = &'a str>) -> Vec<usize> {
    let last = text.chars().count().saturating_sub(1);
    let shared = |other: &str| text.chars().zip(other.chars()).take_while(|(own, other)| own == other).count();
    let mut positions: Vec<usize> = others.filter(|other| *other != text).map(|it| shared(it).min(last)).collect();
    positions.sort_unstable_by(|a, b| b.cmp(a));
    positions.dedup();
    positions
}

pub fn is_uuid(text: &str) -> bool {
    text.split('-').map(str::len).eq([8, 4, 4, 4, 12])
}

/// The characters of a text that are kept so far.
struct Kept<'a> {
    chars: Vec<char>,
    is_kept: Vec<bool>,
    /// The width of the kept characters, and of an ellipsis for each gap.
    width: usize,
    room: Room<'a>,
}

impl<'a> Kept<'a> {
    fn nothing(text: &str, room: Room<'a>) -> Self {
        let chars: Vec<char> = text.chars().collect();
        let width = room.ellipsis.chars().map(room.char_width).sum();
        Self { is_kept: vec![false; chars.len()], chars, width, room }
    }

    /// Keeps these characters too, if they fit. Returns whether they do.
    fn add(&mut self, range: Range<usize>) -> bool {
        let ellipsis: usize = self.room.ellipsis.chars().map(self.room.char_width).sum();
        let is_dropped = |at: usize| self.is_kept.get(at) == Some(&false);
        let before = range.start.saturating_sub(1);
        let gaps_before = (before..=range.end).filter(|at| is_dropped(*at) && (*at == before || !is_dropped(at - 1)));
        let gaps_after = usize::from(range.start > 0 && is_dropped(before)) + usize::from(is_dropped(range.end));
        let added: usize =
            range.clone().filter(|at| is_dropped(*at)).map(|at| (self.room.char_width)(self.chars[at])).sum();
        let width = self.width + added + gaps_after * ellipsis - gaps_before.count() * ellipsis;
        let fits = width <= self.room.columns;
        if fits {
            self.is_kept[range].fill(true);
            self.width = width;
        }
        fits
    }

    /// Keeps one character after the other, while they fit.
    fn add_each(&mut self, positions: impl Iterator<Item = usize>) {
        for at in positions {
            if !self.add(at..at + 1) {
                break;
            }
        }
    }

    /// Keeps the last parts whole, within two thirds of the room. Of a last part that is longer, it keeps the end.
    fn add_end(&mut self) {
        let length = self.chars.len();
        let earliest = length.saturating_sub(self.room.columns * 2 / 3);
        let starts: Vec<usize> = (earliest..length).filter(|at| SEPARATORS.contains(&self.chars[*at])).collect();
        if !starts.into_iter().any(|start| self.add(start..length)) {
            self.add_each((length.saturating_sub(self.room.columns / 2)..length).rev());
        }
    }

    /// The characters between the separators around a position.
    fn around(&self, at: usize, separators: &[char]) -> Range<usize> {
        let is_separator = |at: &usize| separators.contains(&self.chars[*at]);
        let start = (0..at).rfind(is_separator).map_or(0, |separator| separator + 1);
        start..(at + 1..self.chars.len()).find(is_separator).unwrap_or(self.chars.len())
    }

    fn into_text(mut self) -> String {
        // A single character takes no more room than its ellipsis.
        for at in 0..self.chars.len() {
            let is_kept = |at: usize| self.is_kept.get(at) != Some(&false);
            if (at == 0 || is_kept(at - 1)) && is_kept(at + 1) {
                self.add(at..at + 1);
            }
        }
        let ellipsis = self.room.ellipsis;
        let mut text = String::new();
        for (c, is_kept) in self.chars.iter().zip(&self.is_kept) {
            // The text may have an ellipsis of its own, in place of a domain.
            if *is_kept && !ellipsis.starts_with(*c) {
                text.push(*c);
            } else if !text.ends_with(ellipsis) {
                text.push_str(ellipsis);
            }
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn room(columns: usize) -> Room<'static> {
        Room { columns, ellipsis: "…", char_width: |c| if c < '\u{3000}' { 1 } else { 2 } }
    }

    #[track_caller]
    fn check(texts: &str, columns: usize, expected: &str) {
        let short: Vec<String> = texts.split('|').map(|text| fit(text, texts.split('|'), room(columns))).collect();
        assert_eq!(short.join("|"), expected);
    }

    #[test]
    fn a_text_loses_only_what_does_not_fit_and_keeps_what_differs() {
        check("consul-prod-euw1-a|consul-prod-euw1-b|vault", 18, "consul-prod-euw1-a|consul-prod-euw1-b|vault");
        check("consul-prod-euw1-a|consul-prod-euw1-b|vault", 12, "consul-pr…-a|consul-pr…-b|vault");
        check("ip-10-0-17-101…|ip-10-0-17-102…|ip-10-0-33-101…", 9, "i…17-101…|i…17-102…|i…33-101…");
        check("blue-server-a|blue-server-b|green-server-a|green-server-b", 7, "blue…-a|blue…-b|green…a|green…b");
        check("consul-server|consul-server-2", 8, "c…server|consu…-2");
        check("服务器-甲|服务器-乙", 7, "服…-甲|服…-乙");
        check(
            "shop/production/payments/db/host|shop/production/payments/db/port",
            24,
            "shop/production…/db/host|shop/production…/db/port",
        );
        check(
            "shop/production/payments/db/host|shop/production/checkout/db/host",
            24,
            "shop/pr…payments/db/host|shop/pr…checkout/db/host",
        );
        check(
            "connection refused, on web-1|connection refused, on web-2|503 Service Unavailable",
            20,
            "connection ref…web-1|connection ref…web-2|503 Service Unavail…",
        );
        check("5f0c11a2-0000-4000-8000-000000000001|9a37be44-0000-4000-8000-000000000002", 9, "5f0c11a2…|9a37be44…");
    }

    #[test]
    fn a_domain_is_shared_by_all_names_that_have_one() {
        for (names, expected) in [
            ("ip-1.eu-west-1.compute.internal ip-2.eu-west-1.compute.internal vault", ".eu-west-1.compute.internal"),
            ("ip-1.eu-west-1.compute.internal ip-2.ec2.internal", ".internal"),
            ("a.example.com b.myexample.com", ".com"),
            ("a.example.com b.example.org", ""),
            ("10.0.0.1 11.0.0.1 .hidden", ""),
            ("srv-1 srv-2", ""),
        ] {
            assert_eq!(shared_domain(names.split(' ')), expected);
        }
    }
}
