//! Parses `resolv.conf`. The crate of that name refuses zones such as `%br-lan`, and has none of the limits.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use super::ip_literal;

pub(super) const PORT: u16 = 53;
/// The limits of resolv.conf(5).
const SERVERS_MAX: usize = 3;
const NDOTS_MAX: u32 = 15;
const TIMEOUT_S_MAX: u32 = 30;
const ATTEMPTS_MAX: u32 = 5;

#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "the file's options are independent flags")]
pub(super) struct ResolvConf {
    /// At least one.
    pub(super) servers: Vec<SocketAddr>,
    /// Without final dots.
    pub(super) search_domains: Vec<String>,
    pub(super) ndots: u32,
    pub(super) timeout: Duration,
    /// At least 1.
    pub(super) attempts: u32,
    pub(super) rotate: bool,
    pub(super) single_request: bool,
    pub(super) use_vc: bool,
    pub(super) no_aaaa: bool,
    /// Whether the file has a keyword or an option that only the C library may know, such as `sortlist`.
    pub(super) has_unknown_words: bool,
}

impl Default for ResolvConf {
    fn default() -> Self {
        Self {
            servers: vec![(Ipv4Addr::LOCALHOST, PORT).into(), (Ipv6Addr::LOCALHOST, PORT).into()],
            search_domains: Vec::new(),
            ndots: 1,
            timeout: Duration::from_secs(5),
            attempts: 2,
            rotate: false,
            single_request: false,
            use_vc: false,
            no_aaaa: false,
            has_unknown_words: false,
        }
    }
}

impl ResolvConf {
    /// The domain of `own_name` is searched unless the file names another.
    pub(super) fn parse(text: &str, own_name: &str) -> Self {
        let mut conf = Self::default();
        let mut servers = Vec::new();
        let mut domains = Vec::new();
        for line in text.lines().filter_map(|line| line.split(['#', ';']).next()) {
            match line.split_whitespace().collect::<Vec<_>>()[..] {
                [] | ["nameserver" | "domain"] => {}
                ["nameserver", address, ..] => match ip_literal::parse(address, PORT) {
                    Some(server) => servers.push(server),
                    // The server of a missing interface must not give its place to a later one.
                    None => conf.has_unknown_words |= address.contains('%'),
                },
                ["domain", domain, ..] => domains = vec![domain],
                ["search", ref listed @ ..] => domains = listed.to_vec(),
                ["options", ref options @ ..] => conf.set_options(options),
                _ => conf.has_unknown_words = true,
            }
        }
        servers.truncate(SERVERS_MAX);
        if !servers.is_empty() {
            conf.servers = servers;
        }
        if domains.is_empty() {
            domains.extend(own_name.split_once('.').map(|(_, domain)| domain));
        }
        let domains = domains.iter().map(|it| it.trim_end_matches('.')).filter(|it| !it.is_empty());
        conf.search_domains = domains.map(str::to_owned).collect();
        conf
    }

    fn set_options(&mut self, options: &[&str]) {
        for &option in options {
            let (name, value) = option.split_once(':').unwrap_or((option, ""));
            match name {
                "ndots" => self.ndots = leading_number(value).min(NDOTS_MAX),
                "timeout" => self.timeout = Duration::from_secs(leading_number(value).clamp(1, TIMEOUT_S_MAX).into()),
                "attempts" => self.attempts = leading_number(value).clamp(1, ATTEMPTS_MAX),
                "rotate" => self.rotate = true,
                "single-request" | "single-request-reopen" => self.single_request = true,
                "use-vc" => self.use_vc = true,
                "no-aaaa" => self.no_aaaa = true,
                "edns0" | "trust-ad" | "no-reload" | "no-check-names" | "no-tld-query" | "inet6" | "debug" => {}
                _ => self.has_unknown_words = true,
            }
        }
    }
}

/// Go and glibc read the digits at the start of a value, so `2s` is 2.
fn leading_number(text: &str) -> u32 {
    let digits = text.chars().map_while(|it| it.to_digit(10));
    digits.fold(0, |number, digit| number.saturating_mul(10).saturating_add(digit))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_three_valid_name_servers_are_used() {
        let cases = [
            ("", "127.0.0.1:53 [::1]:53"),
            ("nameserver 127.0.0.1:8600\nnameserver\n;nameserver ::2\nnameserver ::3 ::4 # a\r\n", "[::3]:53"),
            ("nameserver fe80::53%7", "[fe80::53%7]:53"),
            (
                "nameserver ::1\nnameserver x\nnameserver ::2\nnameserver ::3\nnameserver ::4",
                "[::1]:53 [::2]:53 [::3]:53",
            ),
        ];
        for (text, expected) in cases {
            let conf = ResolvConf::parse(text, "");
            assert_eq!(conf.servers.iter().map(ToString::to_string).collect::<Vec<_>>().join(" "), expected);
            assert!(!conf.has_unknown_words);
        }
    }

    #[test]
    fn numbers_keep_to_their_limits() {
        for (value, expected) in [("0", (0, 1, 1)), ("x", (0, 1, 1)), ("2s", (2, 2, 2)), ("99999999999", (15, 30, 5))] {
            let conf = ResolvConf::parse(&format!("options ndots:{value} timeout:{value} attempts:{value}"), "");
            assert_eq!((conf.ndots, conf.timeout.as_secs(), conf.attempts), expected);
        }
    }
}
