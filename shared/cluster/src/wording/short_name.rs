//! Shortens the names of nodes to the parts that differ: `consul-prod-euw1-a` beside `consul-prod-euw1-b` is `…-a`.

const SEPARATORS: [char; 3] = ['-', '.', '_'];
/// The longest part of a name, between separators, that is kept whole. Of a longer part, such as a serial number, the
/// beginning that it shares with the other names is dropped too.
const PART_MAX: usize = 7;

/// Drops the beginning and the end that `name` shares with the similar names in `all`, at separators where that is
/// enough.
pub fn shorten<'a>(name: &str, all: impl Iterator<Item = &'a str>, ellipsis: &str) -> String {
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
