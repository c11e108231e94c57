//! Applies the rule of [`short_name`](shared_cluster::wording::short_name) to the names of the cluster's nodes.

use std::borrow::Cow;

use crate::model::Model;
use crate::text::text_width;

/// Replaces the domain that the nodes share by `ellipsis`, in each word of `text` that is the name of a node.
pub(crate) fn without_domain<'a>(model: &Model, text: impl Into<Cow<'a, str>>, ellipsis: &str) -> Cow<'a, str> {
    let text = text.into();
    let domain = model.cluster.domain.as_str();
    if domain.is_empty() || !text.contains(domain) {
        return text;
    }
    let is_node = |word: &str| model.cluster.knows_node(word) || servers(model).any(|name| name == word);
    replace_words(&text, |word| {
        let host = word.strip_suffix(domain).filter(|_| is_node(word))?;
        Some(format!("{host}{ellipsis}"))
    })
    .into()
}

/// Shortens the name of a node to `columns`, so that it still differs from those of the servers.
pub(crate) fn fit_name<'a>(model: &Model, name: &'a str, columns: usize, ellipsis: &str) -> Cow<'a, str> {
    let others: Vec<_> = servers(model).map(|other| without_domain(model, other, ellipsis)).collect();
    text_width::fit_among(without_domain(model, name, ellipsis), others.iter().map(AsRef::as_ref), columns, ellipsis)
}

/// Shortens each name of a server in a text to `columns`.
pub(crate) fn in_text(model: &Model, text: &str, columns: usize, ellipsis: &str) -> String {
    replace_words(text, |word| {
        servers(model).any(|name| name == word).then(|| fit_name(model, word, columns, ellipsis).into_owned())
    })
}

/// Replaces the words for which `replace` returns a text. A path or a URL is one word.
fn replace_words(text: &str, replace: impl Fn(&str) -> Option<String>) -> String {
    let is_boundary = |c: char| c.is_whitespace() || ",;:()=\"'，；：（）、".contains(c);
    let mut replaced = String::new();
    for piece in text.split_inclusive(is_boundary) {
        let word = piece.trim_end_matches(is_boundary);
        replaced.push_str(replace(word).as_deref().unwrap_or(word));
        replaced.push_str(&piece[word.len()..]);
    }
    replaced
}

/// The current servers, and the voters of earlier elections.
fn servers(model: &Model) -> impl Iterator<Item = &str> {
    let servers = model.cluster.servers.iter().map(|row| &row.node);
    servers.chain(&model.cluster.raft.elections.voters).map(String::as_str).filter(|name| !name.is_empty())
}
