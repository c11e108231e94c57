//! The short part of a long name that the operator types to confirm an action.

/// A name of at most this length is typed whole, and so is a run of words in a longer one.
const SHORT_MAX: usize = 8;
/// Fewer characters could be typed by accident.
const PART_MIN: usize = 3;
/// Longer parts are not tried, since anybody who can register a service chooses the length of its name.
const PART_MAX: usize = 24;

/// The shortest part of `name` that tells it from the other `names`. It ends with a word, and preferably consists of
/// whole words. If `names` lacks `name`, it may lack similar ones too, so the whole name is returned.
pub(super) fn of<'a>(name: &'a str, names: &[&str]) -> &'a str {
    if name.chars().count() <= SHORT_MAX || !names.contains(&name) {
        return name;
    }
    let is_in_word = |(_, c): &(usize, char)| c.is_alphanumeric();
    let ends = name.char_indices().filter(is_in_word).map(|(at, c)| at + c.len_utf8());
    let mut parts: Vec<(bool, usize, usize, &str)> = Vec::new();
    for end in ends.filter(|end| ends_word(name, *end)) {
        for (start, _) in name[..end].char_indices().rev().take(PART_MAX).filter(is_in_word) {
            let part = &name[start..end];
            let length = part.chars().count();
            let is_short_run = length <= SHORT_MAX && !name[..start].ends_with(char::is_alphanumeric);
            parts.extend((length >= PART_MIN).then_some((!is_short_run, length, start, part)));
        }
    }
    parts.sort_unstable();
    let is_distinct = |part: &&str| names.iter().all(|other| *other == name || !has_part(other, part));
    parts.into_iter().map(|(.., part)| part).find(is_distinct).unwrap_or(name)
}

fn has_part(name: &str, part: &str) -> bool {
    name.match_indices(part).any(|(at, _)| ends_word(name, at + part.len()))
}

fn ends_word(name: &str, at: usize) -> bool {
    !name[at..].starts_with(char::is_alphanumeric)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_part_is_short_and_in_no_other_name() {
        let ec2 = |address: &str| format!("ip-{address}.eu-west-1.compute.internal");
        for (name, other, expected) in [
            ("srv-3", "srv-2", "srv-3"),
            (&*ec2("10-0-17-101"), &*ec2("10-0-17-102"), "101"),
            (&*ec2("10-0-17-101"), &*ec2("10-0-18-101"), "0-17"),
            (&*ec2("10-0-1-1"), &*ec2("10-0-1-17"), "1-1"),
            ("consul-prod-euw1-b", "consul-prod-euw1-a", "euw1-b"),
            ("nomad-i-0f3a9c27d41be8a65", "nomad-i-0f3a9c27d41be8b77", "a65"),
            ("payments-api", "payments-api-v2", "payments-api"),
            ("数据库服务器-北京-01", "数据库服务器-上海-01", "北京-01"),
            ("---------", "a", "---------"),
        ] {
            assert_eq!(of(name, &[name, other]), expected, "{name} beside {other}");
        }
    }

    #[test]
    fn a_name_of_another_list_is_typed_whole() {
        assert_eq!(of("rds-orders-primary", &["srv-1"]), "rds-orders-primary");
    }

    #[test]
    fn a_name_of_many_words_has_a_short_part() {
        let name = "ab-".repeat(10_000) + "end";
        assert_eq!(of(&name, &[&name, "ab-ab"]), "end");
    }
}
