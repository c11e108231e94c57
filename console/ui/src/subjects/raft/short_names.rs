//! Fits the names of nodes into cells and sentences.

use std::borrow::Cow;

use shared_cluster::wording::short_name::shorten;
use shared_events::Pool;

use crate::model::Model;
use crate::text_width;

/// Within a text, only names of at least this many characters are shortened.
const LONG_NAME: usize = 10;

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_keeps_the_end_of_its_first_label() {
        assert_eq!(shorten_host("ip-10-0-1-17.eu-west-1.compute.internal", 14, "…"), "ip-10-0-1-17.…");
        assert_eq!(shorten_host("gke-shop-prod-default-pool-5f7c9d2a-x7k2", 14, "…"), "gke-sho…a-x7k2");
    }
}
