//! Services of nodes.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::net::IpAddr;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::address::ip;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceFields {
    pub id: String,
    pub name: String,
    pub tags: Vec<String>,
    /// Empty: the node's address.
    pub address: String,
    pub tagged_addresses: BTreeMap<String, (String, u16)>,
    pub meta: BTreeMap<String, String>,
    pub port: u16,
    /// Weights while passing and while warning.
    pub weights: (u32, u32),
    pub enable_tag_override: bool,
    /// Consul's `Kind`, such as `connect-proxy`. Empty for an ordinary service.
    pub kind: String,
    /// The JSON of Consul's `Proxy`, stored for clients. Empty when none was given.
    pub proxy: String,
    /// The JSON of Consul's `Connect`, stored for clients. Empty when none was given.
    pub connect: String,
    /// The tags were given as an empty list, not left out. Consul's clients compare the two.
    pub has_empty_tags: bool,
    /// The metadata were given as an empty map, not left out.
    pub has_empty_meta: bool,
}

impl ServiceFields {
    /// The service whose requests a proxy receives. Consul: registering the proxy needs the right to write that one too.
    pub fn destination(&self) -> Option<String> {
        (self.kind == "connect-proxy").then(|| {
            let proxy: serde_json::Value = serde_json::from_str(&self.proxy).unwrap_or_default();
            proxy["DestinationServiceName"].as_str().unwrap_or_default().to_owned()
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Service {
    pub node: String,
    pub fields: ServiceFields,
    pub create_index: u64,
    pub modify_index: u64,
}

impl Service {
    /// The service's own address. None when that is a name, or empty because the node's counts.
    pub fn ip(&self) -> Option<IpAddr> {
        ip(&self.fields.address)
    }
}

/// The name of the tagged address that holds the fields added later, so that a server of an earlier version can read
/// the others: as address `proxy`, `connect` and `kind`, separated by NUL, and as port the flags.
const ADDED_FIELDS: &str = "\0";
const EMPTY_TAGS: u16 = 1;
const EMPTY_META: u16 = 2;

/// The serialized form of [`ServiceFields`].
#[derive(Serialize, Deserialize)]
#[serde(rename = "ServiceFields")]
struct SerializedServiceFields<'a> {
    id: Cow<'a, str>,
    name: Cow<'a, str>,
    tags: Cow<'a, [String]>,
    address: Cow<'a, str>,
    tagged_addresses: Cow<'a, BTreeMap<String, (String, u16)>>,
    meta: Cow<'a, BTreeMap<String, String>>,
    port: u16,
    weights: (u32, u32),
    enable_tag_override: bool,
}

/// Whether a name is made of NUL alone. A tagged address with such a name is serialized with one NUL more.
fn is_reserved(name: &str) -> bool {
    name.starts_with('\0') && name.bytes().all(|byte| byte == 0)
}

impl ServiceFields {
    fn added_fields(&self) -> Option<(String, u16)> {
        let flag = |is_set: bool, flag: u16| if is_set { flag } else { 0 };
        let flags = flag(self.has_empty_tags, EMPTY_TAGS) | flag(self.has_empty_meta, EMPTY_META);
        let is_ordinary = flags == 0 && self.kind.is_empty() && self.proxy.is_empty() && self.connect.is_empty();
        // NUL cannot occur in JSON, and the kind comes last.
        (!is_ordinary).then(|| (format!("{}\0{}\0{}", self.proxy, self.connect, self.kind), flags))
    }
}

impl Serialize for ServiceFields {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let added = self.added_fields();
        // Names are in order, so reserved ones come first.
        let has_reserved = self.tagged_addresses.keys().find(|name| !name.is_empty()).is_some_and(|n| is_reserved(n));
        let mut tagged_addresses = Cow::Borrowed(&self.tagged_addresses);
        if has_reserved {
            let escape = |name: &String| if is_reserved(name) { format!("{name}\0") } else { name.clone() };
            tagged_addresses =
                Cow::Owned(self.tagged_addresses.iter().map(|(n, at)| (escape(n), at.clone())).collect());
        }
        if let Some(added) = added {
            tagged_addresses.to_mut().insert(ADDED_FIELDS.to_owned(), added);
        }
        let serialized = SerializedServiceFields {
            id: (&*self.id).into(),
            name: (&*self.name).into(),
            tags: (&*self.tags).into(),
            address: (&*self.address).into(),
            tagged_addresses,
            meta: Cow::Borrowed(&self.meta),
            port: self.port,
            weights: self.weights,
            enable_tag_override: self.enable_tag_override,
        };
        serialized.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for ServiceFields {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let serialized = SerializedServiceFields::deserialize(deserializer)?;
        let mut fields = Self {
            id: serialized.id.into_owned(),
            name: serialized.name.into_owned(),
            tags: serialized.tags.into_owned(),
            address: serialized.address.into_owned(),
            tagged_addresses: serialized.tagged_addresses.into_owned(),
            meta: serialized.meta.into_owned(),
            port: serialized.port,
            weights: serialized.weights,
            enable_tag_override: serialized.enable_tag_override,
            ..Self::default()
        };
        if fields.tagged_addresses.keys().find(|name| !name.is_empty()).is_some_and(|name| is_reserved(name)) {
            fields.restore_added_fields();
        }
        Ok(fields)
    }
}

impl ServiceFields {
    fn restore_added_fields(&mut self) {
        if let Some((text, flags)) = self.tagged_addresses.remove(ADDED_FIELDS) {
            let mut parts = text.splitn(3, '\0').map(str::to_owned);
            let mut next = || parts.next().unwrap_or_default();
            (self.proxy, self.connect, self.kind) = (next(), next(), next());
            self.has_empty_tags = flags & EMPTY_TAGS != 0;
            self.has_empty_meta = flags & EMPTY_META != 0;
        }
        let unescape = |mut name: String| {
            if is_reserved(&name) {
                name.pop();
            }
            name
        };
        let tagged_addresses = std::mem::take(&mut self.tagged_addresses);
        self.tagged_addresses = tagged_addresses.into_iter().map(|(name, at)| (unescape(name), at)).collect();
    }
}
