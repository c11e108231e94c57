//! PURE: Consul's encoding of its user events in the name and the payload of serf's user events.

use agent_swim::msgpack::{DecodeError, Reader, Writer};
use uuid::Uuid;

/// Prefix of the serf event's name.
const PREFIX: &str = "consul:event:";
/// Version of the encoding that this agent writes, and the latest that it knows.
pub const VERSION: i64 = 1;

/// `UserEvent` of Consul's API.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConsulEvent {
    pub id: String,
    pub name: String,
    pub payload: Vec<u8>,
    /// A regular expression for node names; empty matches all nodes. The other filters work in the same way.
    pub node_filter: String,
    pub service_filter: String,
    pub tag_filter: String,
    pub version: i64,
}

/// The name of a Consul event from the name of its serf event; none for other serf events.
pub fn plain_name(serf: &str) -> Option<&str> {
    serf.strip_prefix(PREFIX)
}

pub fn serf_name(name: &str) -> String {
    format!("{PREFIX}{name}")
}

impl ConsulEvent {
    pub fn read(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut event = Self::default();
        let text = |r: &mut Reader<'_>| r.text().map(str::to_owned);
        Reader::new(bytes).fields(|r, key| {
            match key {
                b"ID" => event.id = text(r)?,
                b"n" => event.name = text(r)?,
                b"p" => event.payload = r.bytes()?.to_vec(),
                b"nf" => event.node_filter = text(r)?,
                b"sf" => event.service_filter = text(r)?,
                b"tf" => event.tag_filter = text(r)?,
                b"v" => event.version = r.int()?,
                _ => r.skip()?,
            }
            Ok(())
        })?;
        Ok(event)
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(64 + self.payload.len());
        let mut writer = Writer(&mut out);
        let texts = [&self.id, &self.name, &self.node_filter, &self.service_filter, &self.tag_filter];
        let given = texts.iter().filter(|text| !text.is_empty()).count();
        writer.map(1 + given + usize::from(!self.payload.is_empty()));
        let text = |writer: &mut Writer<'_>, key, text: &str| {
            if !text.is_empty() {
                writer.field(key, |w| w.str(text));
            }
        };
        text(&mut writer, "ID", &self.id);
        text(&mut writer, "n", &self.name);
        text(&mut writer, "nf", &self.node_filter);
        if !self.payload.is_empty() {
            writer.field("p", |w| w.bin(&self.payload));
        }
        text(&mut writer, "sf", &self.service_filter);
        text(&mut writer, "tf", &self.tag_filter);
        writer.field("v", |w| w.uint(self.version.unsigned_abs()));
        out
    }

    /// The index of an event list that ends with this event: both halves of its ID, combined with XOR.
    /// Consul: such indexes have no order; they only tell two lists apart. An invalid ID gives 1.
    pub fn index(&self) -> u64 {
        Uuid::parse_str(&self.id).map_or(1, |id| {
            let (high, low) = id.as_u64_pair();
            high ^ low
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Payloads of `consul event` from Consul 1.8.7, with and without a payload and filters.
    const CAPTURED: &str = include_str!("golden/consul-1.8.7.txt");

    #[test]
    fn captured_consul_events_survive_a_round_trip() {
        let mut seen = 0;
        for line in CAPTURED.lines() {
            let bytes = hex::decode(line).expect("hexadecimal");
            let event = ConsulEvent::read(&bytes).expect("an event");
            assert_eq!(event.to_bytes(), bytes, "{event:?}");
            assert_eq!((event.version, event.id.len()), (1, 36));
            seen += 1;
        }
        assert!(seen >= 2);
    }

    #[test]
    fn index_is_the_same_as_consuls() {
        let event = ConsulEvent { id: "5a2fa1e0-04eb-c666-12b0-fdce93f913a7".to_owned(), ..ConsulEvent::default() };
        assert_eq!(event.index(), 5_233_002_647_200_650_689);
    }

    #[test]
    fn only_names_with_the_prefix_are_consul_events() {
        assert_eq!(plain_name("consul:event:deploy"), Some("deploy"));
        assert_eq!(plain_name("consul:new-leader"), None);
        assert_eq!(plain_name("deploy"), None);
    }

    #[test]
    fn invalid_payload_is_an_error() {
        assert!(ConsulEvent::read(b"hello").is_err());
        assert!(ConsulEvent::read(&[]).is_err());
    }
}
