//! Shortens the names of nodes to the parts that differ: `consul-prod-euw1-a` beside `consul-prod-euw1-b` is `…-a`.

use std::borrow::Cow;

use shared_events::Pool;

use crate::model::Model;
use crate::text_width;

const SEPARATORS: [char; 3] = ['-', '.', '_'];
/// Within a text, only names of at least this many characters are shortened.
const LONG_NAME: usize = 10;
/// The longest part of a name, between separators, that is kept whole. Of a longer part, such as a serial number, the
/// beginning that it shares with the other names is dropped too.
const PART_MAX: usize = 7;

/// The short form of a server's name that is wider than `columns`. Any other text stays as it is.
pub(crate) fn fit<'a>(model: &Model, text: Cow<'a, str>, columns: u16, ellipsis: &str) -> Cow<'a, str> {
    if text_width::of(&text) <= usize::from(columns) || !names(model).any(|name| name == text) {
        return text;
    }
    shorten(&text, names(model), ellipsis).into()
}

/// Like [`fit`], but also shortens the name of any other member, and the servers' names within a sentence.
pub(crate) fn fit_cell<'a>(model: &Model, text: &'a str, columns: u16, ellipsis: &str) -> Cow<'a, str> {
    let text = fit(model, text.into(), columns, ellipsis);
    if text_width::of(&text) <= usize::from(columns) {
        text
    } else if model.cluster.members.find(Pool::Lan, &text).is_some() {
        shorten_host(&text, usize::from(columns), ellipsis).into()
    } else if text.contains(' ') {
        in_text(model, &text, ellipsis).into()
    } else {
        text
    }
}

/// Drops the domain of a host name, or else its middle: generated names differ at the end of their first label.
fn shorten_host(name: &str, columns: usize, ellipsis: &str) -> String {
    let host = name.split('.').next().unwrap_or(name);
    if text_width::of(host) + text_width::of(ellipsis) <= columns {
        return text_width::fit(name, columns, ellipsis).into_owned();
    }
    let end = text_width::tail(host, columns / 2, ellipsis);
    format!("{}{end}", text_width::head(host, columns.saturating_sub(text_width::of(&end))).0)
}

/// Shortens all long names of servers in a text.
pub(crate) fn in_text(model: &Model, text: &str, ellipsis: &str) -> String {
    let long = names(model).filter(|name| name.len() >= LONG_NAME);
    long.fold(text.to_owned(), |text, name| text.replace(name, &shorten(name, names(model), ellipsis)))
}

/// The current servers, and the voters of earlier elections.
fn names(model: &Model) -> impl Iterator<Item = &str> {
    let servers = model.cluster.servers.iter().map(|row| &row.node);
    servers.chain(&model.cluster.raft.elections.voters).map(String::as_str)
}

/// Drops the beginning and the end that `name` shares with the similar names in `all`, at separators where that is
/// enough.
pub(super) fn shorten<'a>(name: &str, all: impl Iterator<Item = &'a str>, ellipsis: &str) -> String {
    let own: Vec<char> = name.chars().collect();
    let shared_start = |other: &str| name.chars().zip(other.chars()).take_while(|(a, b)| a == b).count();
    let shared_end = |other: &str| name.chars().rev().zip(other.chars().rev()).take_while(|(a, b)| a == b).count();
    let (like, unlike): (Vec<&str>, Vec<&str>) =
        all.filter(|other| *other != name).partition(|other| shared_start(other) > 0);
    let Some(start) = like.iter().map(|other| shared_start(other)).min() else { return name.to_owned() };
    let start = start.min(own.len() - 1);
    let end = own.len() - like.iter().map(|other| shared_end(other)).min().unwrap_or(0);
    let is_separator = |at: &usize| SEPARATORS.contains(&own[*at]);
    let end = (end.max(start + 1)..own.len()).find(is_separator).unwrap_or(own.len());
    let part_start = (0..start).rfind(is_separator).unwrap_or(0);
    let start = if end - part_start > PART_MAX { start } else { part_start };
    let kept: String = own[start..end].iter().collect();
    // Servers of two generations may have the same letters, such as `blue-server-a` and `green-server-a`.
    let is_ambiguous = start > 0 && unlike.iter().any(|other| other.contains(&kept));
    let initial: String = own.iter().take(usize::from(is_ambiguous)).collect();
    let mark = |is_cut: bool| if is_cut { ellipsis } else { "" };
    format!("{initial}{}{kept}{}", mark(start > 0), mark(end < own.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(names: &str, expected: &str) {
        let short: Vec<String> = names.split(' ').map(|name| shorten(name, names.split(' '), "…")).collect();
        assert_eq!(short.join(" "), expected);
    }

    #[test]
    fn a_host_keeps_the_end_of_its_first_label() {
        assert_eq!(shorten_host("ip-10-0-1-17.eu-west-1.compute.internal", 14, "…"), "ip-10-0-1-17.…");
        assert_eq!(shorten_host("gke-shop-prod-default-pool-5f7c9d2a-x7k2", 14, "…"), "gke-sho…a-x7k2");
    }

    #[test]
    fn names_keep_the_part_that_differs() {
        check("consul-prod-euw1-a consul-prod-euw1-b vault", "…-a …-b vault");
        check("consul-11.example.com consul-12.example.com", "…-11… …-12…");
        check("ip-10-0-1-17.ec2.internal ip-10-0-2-17.ec2.internal", "…-1… …-2…");
        check("consulserver01 consulserver02", "…1 …2");
        check("consul-server consul-server-2", "…-server …-2");
        check("blue-server-a blue-server-b green-server-a green-server-b", "b…-a b…-b g…-a g…-b");
        check("服务器-甲 服务器-乙", "…-甲 …-乙");
    }
}
