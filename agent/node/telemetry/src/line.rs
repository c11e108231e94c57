//! PURE: the lines that statsd, statsite and DogStatsD read, and their packets, as Consul sends them.

use super::{Kind, Series};

/// The protocol of a metrics server, which determines the transport, the size of packets and the form of lines.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Protocol {
    Statsd,
    Statsite,
    /// DogStatsD, with the tags that are added to all metrics.
    Dogstatsd(Vec<String>),
}

impl Protocol {
    /// Returns the configuration key that holds the address of this kind of server.
    pub(super) fn key(&self) -> &'static str {
        match self {
            Self::Statsd => "telemetry.statsd_address",
            Self::Statsite => "telemetry.statsite_address",
            Self::Dogstatsd(_) => "telemetry.dogstatsd_addr",
        }
    }

    /// The most bytes of a packet with several lines, as in Consul. It is 0 for DogStatsD, where each line has a packet
    /// of its own.
    pub(super) fn packet_bytes_max(&self) -> usize {
        match self {
            Self::Statsd => 1400,
            Self::Statsite => 4096,
            Self::Dogstatsd(_) => 0,
        }
    }

    /// The line for a value of the series, whose name and labels are final.
    pub(super) fn line(&self, series: &Series, kind: Kind, value: f64) -> String {
        let symbol = match kind {
            Kind::Gauge => "g",
            Kind::Counter => "c",
            Kind::Sample => "ms",
        };
        let labels = series.labels.iter().map(|(name, value)| (name, clean(value)));
        let Self::Dogstatsd(tags) = self else {
            let name = labels.fold(clean(&series.name), |name, (_, value)| format!("{name}.{value}"));
            // In statsd a signed number changes a gauge instead of setting it, so a negative value is preceded by a
            // reset to zero.
            let zero = if kind == Kind::Gauge && value < 0.0 { format!("{name}:0|g\n") } else { String::new() };
            return format!("{zero}{name}:{value:.6}|{symbol}\n");
        };
        let tags: Vec<_> = tags.iter().cloned().chain(labels.map(|(name, value)| format!("{name}:{value}"))).collect();
        let tags = if tags.is_empty() { String::new() } else { format!("|#{}", tags.join(",")) };
        let decimals = if kind == Kind::Counter { 0 } else { 6 };
        format!("{}:{value:.decimals$}|{symbol}{tags}", clean(&series.name))
    }
}

/// Replaces the characters that end a name or a line.
fn clean(name: &str) -> String {
    name.replace(|c: char| matches!(c, ':' | ' ' | '|' | ',') || c.is_control(), "_")
}

/// Joins lines to packets of at most `bytes_max`. A longer line gets a packet of its own.
pub(super) fn packets(lines: impl Iterator<Item = String>, bytes_max: usize) -> Vec<String> {
    let mut packets: Vec<String> = Vec::new();
    for line in lines {
        match packets.last_mut() {
            Some(packet) if packet.len() + line.len() <= bytes_max => packet.push_str(&line),
            _ => packets.push(line),
        }
    }
    packets
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    /// The expected lines are those that Consul 1.8.7 sends.
    #[test]
    fn lines_have_consuls_form() {
        let mut by_node = Series::named("consul.dns.domain_query");
        by_node.labels.insert("node".to_owned(), "n1".to_owned());
        let plain = Series::named("consul.client.rpc");
        let check = |protocol: &Protocol, series: &Series, kind, value, expected: &str| {
            assert_eq!(protocol.line(series, kind, value), expected);
        };
        check(&Protocol::Statsd, &plain, Kind::Counter, 1.0, "consul.client.rpc:1.000000|c\n");
        check(&Protocol::Statsite, &by_node, Kind::Sample, 0.180_208, "consul.dns.domain_query.n1:0.180208|ms\n");
        check(&Protocol::Statsd, &plain, Kind::Gauge, 74_531_840.0, "consul.client.rpc:74531840.000000|g\n");
        check(&Protocol::Statsd, &plain, Kind::Gauge, -2.5, "consul.client.rpc:0|g\nconsul.client.rpc:-2.500000|g\n");
        let tagged = Protocol::Dogstatsd(vec!["env:x".to_owned(), "plain".to_owned()]);
        check(&tagged, &plain, Kind::Counter, 1.0, "consul.client.rpc:1|c|#env:x,plain");
        check(&tagged, &by_node, Kind::Sample, 0.5, "consul.dns.domain_query:0.500000|ms|#env:x,plain,node:n1");
        check(&Protocol::Dogstatsd(Vec::new()), &plain, Kind::Gauge, -2.0, "consul.client.rpc:-2.000000|g");
    }

    proptest! {
        #[test]
        fn a_name_cannot_end_its_line(name in "\\PC{1,20}|[\\n\\r|:a]{1,9}", label in ".{0,9}", value in 0.0..1e9) {
            let mut series = Series::named(&name);
            series.labels.insert("label".to_owned(), label);
            let line = Protocol::Statsd.line(&series, Kind::Gauge, value);
            let (name, rest) = line.split_once(':').expect("a name");
            prop_assert!(!name.contains('|'));
            prop_assert_eq!(rest, format!("{value:.6}|g\n"));
        }

        #[test]
        fn packets_have_all_lines_and_keep_the_limit(lines in vec("[a-z]{0,30}\n", 0..50), max in 0_usize..100) {
            let packets = packets(lines.iter().cloned(), max);
            prop_assert_eq!(packets.concat(), lines.concat());
            prop_assert!(packets.iter().all(|packet| packet.len() <= max || packet.lines().count() == 1));
        }
    }
}
