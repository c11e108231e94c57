//! The languages of the texts, and the choice of one by an `Accept-Language` header.

/// A language of the texts. All variants of Chinese get the same texts, which are in simplified characters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Language {
    #[default]
    English,
    Chinese,
}

impl Language {
    /// The tag for the `lang` attribute of a page.
    pub fn tag(self) -> &'static str {
        match self {
            Self::English => "en",
            Self::Chinese => "zh-Hans",
        }
    }

    /// The language that a reader prefers, by an `Accept-Language` header such as `zh-CN,zh;q=0.9,en;q=0.8`. English if
    /// the reader accepts neither.
    pub fn accepted(header: &str) -> Self {
        let mut best = (0, Self::English);
        for range in header.split(',') {
            let mut parts = range.split(';').map(str::trim);
            let language = parts.next().and_then(Self::of_range);
            let weight = parts.find_map(|part| part.strip_prefix("q=").or_else(|| part.strip_prefix("Q=")));
            let weight = weight.map_or(Some(1_000), thousandths);
            if let (Some(language), Some(weight)) = (language, weight)
                && weight > best.0
            {
                best = (weight, language);
            }
        }
        best.1
    }

    fn of_range(range: &str) -> Option<Self> {
        match range.split('-').next()?.to_ascii_lowercase().as_str() {
            "en" | "*" => Some(Self::English),
            "zh" => Some(Self::Chinese),
            _ => None,
        }
    }
}

/// Parses a weight (`q=`) of an `Accept-Language` header, from `0` to `1`, into thousandths.
fn thousandths(weight: &str) -> Option<u16> {
    let weight: f32 = weight.trim().parse().ok()?;
    (0.0..=1.0).contains(&weight).then_some((weight * 1_000.0).round() as u16)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(header: &str, expected: Language) {
        assert_eq!(Language::accepted(header), expected, "{header:?}");
    }

    #[test]
    fn the_language_with_the_highest_weight_is_chosen() {
        check("zh-CN,zh;q=0.9,en;q=0.8", Language::Chinese);
        check("en-GB,en;q=0.9,zh;q=0.8", Language::English);
        check("en;q=0.3, ZH-hant ; q=0.7", Language::Chinese);
        check("zh,en", Language::Chinese);
        check("en,zh", Language::English);
    }

    #[test]
    fn other_languages_are_skipped() {
        check("", Language::English);
        check("de,fr;q=0.9", Language::English);
        check("de,zh;q=0.1", Language::Chinese);
        check("*,zh;q=0.5", Language::English);
        check("zh;q=0", Language::English);
    }

    #[test]
    fn a_damaged_header_is_no_error() {
        check("zh;q=much", Language::English);
        check(";;,=,zh;q=NaN,en", Language::English);
        check("zh;q=-1,zh;q=7", Language::English);
        check(",,zh", Language::Chinese);
    }
}
