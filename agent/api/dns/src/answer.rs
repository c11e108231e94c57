//! PURE: builds a response from a query and the catalog's answer: the records, their order, and how many fit.
//!
//! [`super::responder`] reads the catalog, resolves aliases and hands in the random generator.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use agent_store::command::CheckStatus;
use agent_store::query::{InstanceHealth, Node, NodeServices};
use hickory_proto::rr::RecordType;
use rand::{Rng, RngExt};

use super::domain::Name;
use super::dual_stack::Family;
use super::record::{Data, Record, Soa};
use super::request::Request;
use super::wire::{self, Response, ResponseCode, Transport, UDP_SIZE_MIN};

/// The most name servers in an NS answer, as in Consul.
const NAME_SERVERS_MAX: usize = 3;
/// The most answers for a client without EDNS, whatever `udp_answer_limit` is. The value is Consul's.
const PLAIN_UDP_ANSWERS_MAX: usize = 8;
/// The most records of a resolved CNAME target that a client without EDNS gets, as in Consul.
const PLAIN_ALIAS_RECORDS_MAX: usize = 5;
/// Consul: the most answers in a response over TCP. Fewer are sent if they do not fit into the message.
const TCP_ANSWERS_MAX: usize = 4096;
const TCP_SRV_MAX: usize = 1024;
/// The size in bytes of the smallest answer record: a name pointer, ten fixed bytes and an IPv4 address.
const ANSWER_SIZE_MIN: usize = 16;
/// The bytes of a 512-byte UDP response that stay unused once the limit on the number of answers has cut the response,
/// as in Consul. Consul 1.21 leaves them unused in every UDP response.
const NUMBER_LIMIT_SPARE: usize = 7;

/// Settings of the answers. TTLs are in seconds.
#[derive(Clone, Debug)]
pub(super) struct AnswerConfig {
    pub(super) node_ttl: u32,
    /// The TTLs by service name. `*` and a prefix that ends in `*` are patterns.
    pub(super) service_ttl: BTreeMap<String, u32>,
    pub(super) only_passing: bool,
    pub(super) udp_answer_limit: usize,
    /// The most address records in an answer. 0: no limit.
    pub(super) a_record_limit: usize,
    pub(super) enable_truncate: bool,
    pub(super) compress: bool,
    pub(super) node_meta_txt: bool,
    pub(super) soa_refresh: u32,
    pub(super) soa_retry: u32,
    pub(super) soa_expire: u32,
    pub(super) soa_min_ttl: u32,
}

/// Builds the response to one query.
#[derive(Clone, Copy)]
pub(super) struct AnswerBuilder<'a> {
    pub(super) request: &'a Request,
    pub(super) transport: Transport,
    pub(super) config: &'a AnswerConfig,
    /// The domain of the names in the answer, with the final dot.
    pub(super) domain: &'a str,
    /// The datacenter that the query names, or the agent's.
    pub(super) datacenter: &'a str,
    /// Whether the nodes and services of `datacenter` are shown with their WAN addresses (`translate_wan_addrs`).
    pub(super) is_translated: bool,
    /// Unix time in seconds: the serial of the SOA record.
    pub(super) now: u32,
    /// The records of resolved aliases, by name in lower case.
    pub(super) aliases: &'a BTreeMap<String, Vec<Record>>,
}

impl AnswerConfig {
    /// Returns the TTL of a service's records. Consul: an exact name wins over patterns, and the longest pattern over
    /// others.
    pub(super) fn service_ttl(&self, service: &str) -> u32 {
        if let Some(ttl) = self.service_ttl.get(service) {
            return *ttl;
        }
        let patterns = self.service_ttl.iter().filter_map(|(name, ttl)| Some((name.strip_suffix('*')?, ttl)));
        let longest = patterns.filter(|(prefix, _)| service.starts_with(prefix)).max_by_key(|(prefix, _)| prefix.len());
        longest.map_or(0, |(_, ttl)| *ttl)
    }
}

/// Returns the instances that have a port with this name, each with that port as its only one.
pub(super) fn at_port(instances: &[InstanceHealth], name: &str) -> Vec<InstanceHealth> {
    let narrowed = |instance: &InstanceHealth| {
        let port = instance.service.fields.options.ports.iter().find(|it| it.name.eq_ignore_ascii_case(name))?.port;
        let mut instance = instance.clone();
        let fields = &mut std::sync::Arc::make_mut(&mut instance.service).fields;
        (fields.port, fields.options.ports) = (port, Vec::new());
        Some(instance)
    };
    instances.iter().filter_map(narrowed).collect()
}

impl AnswerBuilder<'_> {
    pub(super) fn node(&self, found: Option<&NodeServices>) -> Response {
        let record_type = self.request.record_type;
        let Some(found) = found else { return self.no_such_name() };
        let mut response = authoritative(ResponseCode::NoError);
        if record_type != RecordType::TXT {
            self.push_node_records(&found.node, record_type, &self.request.name, &mut response.answers);
        }
        let section = match record_type {
            RecordType::ANY | RecordType::TXT => &mut response.answers,
            _ if self.config.node_meta_txt => &mut response.additionals,
            _ => return response,
        };
        self.push_meta(&found.node, &self.request.name, self.config.node_ttl, section);
        response
    }

    /// Whether a query of this type for a node gets records. Consul answers the other types with an empty response,
    /// whether the node exists or not.
    pub(super) fn answers_node(record_type: RecordType) -> bool {
        matches!(record_type, RecordType::ANY | RecordType::A | RecordType::AAAA | RecordType::TXT)
    }

    pub(super) fn service(&self, service: &str, instances: &[InstanceHealth], rng: &mut dyn Rng) -> Response {
        let serving = Shuffled::new(instances, self.config.only_passing, rng);
        self.instances(serving, self.config.service_ttl(service))
    }

    /// Builds the response to a prepared query from `instances`, which are already selected and sorted. `ttl` is the
    /// TTL that the prepared query sets; without one, the service's TTL applies.
    pub(super) fn prepared_query(&self, service: &str, ttl: Option<u32>, instances: &[InstanceHealth]) -> Response {
        let response = self.instances(instances.iter(), ttl.unwrap_or_else(|| self.config.service_ttl(service)));
        Response { depends_on_subnet: response.code == ResponseCode::NoError, ..response }
    }

    fn instances<'i>(&self, instances: impl Iterator<Item = &'i InstanceHealth>, ttl: u32) -> Response {
        let mut serving = instances.peekable();
        if serving.peek().is_none() {
            return self.no_such_name();
        }
        let mut response = authoritative(ResponseCode::NoError);
        if self.request.record_type == RecordType::SRV {
            self.srv_answers(serving, ttl, &mut response);
        } else {
            self.address_answers(serving, ttl, &mut response);
        }
        if response.answers.is_empty() && !response.truncated {
            response.authorities.push(self.soa_record());
        }
        response
    }

    pub(super) fn soa(&self, servers: &[InstanceHealth], rng: &mut dyn Rng) -> Response {
        let servers = self.name_servers(servers, rng);
        Response {
            answers: vec![self.soa_record()],
            authorities: servers.answers,
            additionals: servers.additionals,
            ..authoritative(ResponseCode::NoError)
        }
    }

    pub(super) fn name_servers(&self, servers: &[InstanceHealth], rng: &mut dyn Rng) -> Response {
        let mut response = authoritative(ResponseCode::NoError);
        let Some(owner) = Name::from_parts(&[self.domain]) else { return response };
        for server in Shuffled::new(servers, self.config.only_passing, rng) {
            let node = &server.node;
            let is_valid = |c: char| c.is_ascii_alphanumeric() || c == '-';
            if !node.fields.name.chars().all(is_valid) {
                continue;
            }
            let Some(name) = self.node_name(node, &node.fields.datacenter).map(|name| name.to_lowercase()) else {
                continue;
            };
            let ttl = self.config.node_ttl;
            self.push_node_records(node, RecordType::ANY, &name, &mut response.additionals);
            response.answers.push(Record { owner: owner.clone(), ttl, data: Data::Ns(name) });
            if response.answers.len() == NAME_SERVERS_MAX {
                break;
            }
        }
        response
    }

    /// Answers a query for a name that contains its address. Consul: the record has its name in lower case, and is an
    /// additional record if the query is for another type.
    pub(super) fn address(&self, ip: IpAddr) -> Response {
        let record =
            Record { owner: self.request.name.to_lowercase(), ttl: self.config.node_ttl, data: Data::address(ip) };
        let is_answer = [RecordType::ANY, record.data.record_type()].contains(&self.request.record_type);
        let mut response = authoritative(ResponseCode::NoError);
        let section = if is_answer { &mut response.answers } else { &mut response.additionals };
        section.push(record);
        response
    }

    pub(super) fn no_such_name(&self) -> Response {
        Response { authorities: vec![self.soa_record()], ..authoritative(ResponseCode::NameError) }
    }

    /// Answers a reverse lookup. `found` is the node with the address, or a node with the one service that has the
    /// address.
    pub(super) fn pointer(&self, found: Option<&NodeServices>) -> Option<Response> {
        let found = found?;
        let target = match found.services.first() {
            None => self.node_name(&found.node, self.datacenter),
            Some(service) => Name::from_parts(&[&service.fields.name, "service", self.datacenter, self.domain]),
        };
        let record = Record { owner: self.request.name.clone(), ttl: 0, data: Data::Ptr(target?) };
        let authorities = Vec::from_iter((self.request.record_type == RecordType::SOA).then(|| self.soa_record()));
        Some(Response { answers: vec![record], authorities, ..authoritative(ResponseCode::NoError) })
    }

    /// Returns an upper bound for the number of instances in the response, which depends on the transport and size
    /// limit.
    fn instances_max(&self) -> usize {
        let limit = wire::size_limit(self.request, self.transport);
        match self.transport {
            Transport::Tcp if self.request.record_type == RecordType::SRV => TCP_SRV_MAX,
            Transport::Tcp => TCP_ANSWERS_MAX,
            // Consul limits a 512-byte UDP response by its number of answers, and a larger response only by its size.
            Transport::Udp if self.is_limited_by_number() => self.config.udp_answer_limit.min(PLAIN_UDP_ANSWERS_MAX),
            Transport::Udp => limit / ANSWER_SIZE_MIN,
        }
    }

    /// Whether the number of answers is capped (`udp_answer_limit`) before the size limit of the response is applied.
    fn is_limited_by_number(&self) -> bool {
        self.transport == Transport::Udp && wire::size_limit(self.request, self.transport) == UDP_SIZE_MIN
    }

    /// Returns how many of `answers` fit into the response, but at least one. `additionals` returns the additional
    /// records for a number of answers. Consul: once the limit on the number of answers has cut a response, its size is
    /// measured as if names were not compressed.
    fn fitting<'r>(
        &self,
        answers: &[Record],
        additionals: impl Fn(usize) -> &'r [Record],
        is_truncated: bool,
    ) -> usize {
        let limit = wire::size_limit(self.request, self.transport);
        let is_measured_plain = is_truncated && self.is_limited_by_number();
        let fits = |count: usize| {
            let answers = &answers[..count];
            let additionals = additionals(count);
            let plain_size = wire::plain_size_with(self.request, answers, additionals);
            if is_measured_plain && plain_size > limit - NUMBER_LIMIT_SPARE {
                return false;
            }
            plain_size + wire::edns_size(self.request) <= limit
                || wire::size_with(self.request, answers, additionals, self.config.compress) <= limit
        };
        // A binary search, because the compressed size of a record depends on its position in the message.
        let mut low = answers.len().min(1);
        let mut high = answers.len();
        while low < high {
            let middle = (low + high).div_ceil(2);
            if fits(middle) {
                low = middle;
            } else {
                high = middle - 1;
            }
        }
        low
    }

    /// Whether all of `response` fits.
    fn fits(&self, response: &Response) -> bool {
        let limit = wire::size_limit(self.request, self.transport);
        wire::size_max(self.request, response) <= limit
            || wire::size(self.request, response, self.config.compress) <= limit
    }

    fn address_answers<'i>(
        &self,
        instances: impl Iterator<Item = &'i InstanceHealth>,
        ttl: u32,
        response: &mut Response,
    ) {
        let record_limit = match self.config.a_record_limit {
            0 => usize::MAX,
            limit => limit,
        };
        let answers_max = self.instances_max();
        let mut seen = BTreeSet::new();
        let mut alias = Vec::new();
        let mut is_truncated = false;
        let mut records = Vec::new();
        let mut none = Vec::new();
        for instance in instances {
            records.clear();
            self.push_instance(instance, ttl, &mut records, &mut none);
            let is_repeated = match records.first().map(|record| &record.data) {
                None => continue,
                // Like Consul, answer with a CNAME only if no instance has an IP address, and then with just the first
                // CNAME.
                Some(Data::Cname(_)) => {
                    if alias.is_empty() {
                        std::mem::swap(&mut alias, &mut records);
                    }
                    continue;
                }
                Some(Data::A(ip)) => !seen.insert(IpAddr::V4(*ip)),
                Some(Data::Aaaa(ip)) => !seen.insert(IpAddr::V6(*ip)),
                Some(_) => false,
            };
            if is_repeated {
                response.is_partial = true;
                continue;
            }
            if response.answers.len() >= answers_max {
                is_truncated = true;
                break;
            }
            response.answers.append(&mut records);
            if response.answers.len() == record_limit {
                break;
            }
        }
        if response.answers.is_empty() {
            is_truncated = alias.len() > answers_max;
            alias.truncate(answers_max);
            response.answers = alias;
        }
        if is_truncated || !self.fits(response) {
            let count = self.fitting(&response.answers, |_| &[], is_truncated);
            is_truncated |= count < response.answers.len();
            response.answers.truncate(count);
        }
        response.is_partial |= is_truncated;
        response.truncated = is_truncated && self.config.enable_truncate;
    }

    fn srv_answers<'i>(&self, instances: impl Iterator<Item = &'i InstanceHealth>, ttl: u32, response: &mut Response) {
        let answers_max = self.instances_max();
        let mut seen = BTreeSet::new();
        // For each SRV answer, the position in `additionals` at which its records end.
        let mut ends = Vec::new();
        let mut is_truncated = false;
        let Response { answers, additionals, .. } = &mut *response;
        for instance in instances {
            let fields = &instance.service.fields;
            if !seen.insert((&instance.node.fields.name, &fields.address, fields.default_port())) {
                continue;
            }
            is_truncated = answers.len() == answers_max;
            if is_truncated {
                break;
            }
            self.push_instance(instance, ttl, answers, additionals);
            if answers.len() == ends.len() {
                continue;
            }
            if self.config.node_meta_txt
                && !instance.node.fields.meta.is_empty()
                && let Some(owner) = self.node_name(&instance.node, self.datacenter)
            {
                self.push_meta(&instance.node, &owner, ttl, additionals);
            }
            ends.push(additionals.len());
        }
        let mut is_over_size = false;
        if is_truncated || !self.fits(response) {
            is_over_size = self.truncate_srv(&ends, is_truncated, response);
        }
        response.is_partial = is_truncated || is_over_size;
        response.truncated = response.is_partial && self.config.enable_truncate;
    }

    /// Drops the SRV answers that do not fit, and returns whether there were any. As in Consul, each target keeps its
    /// additional records only up to the first address, and only once for all the instances that share it.
    fn truncate_srv(&self, ends: &[usize], is_truncated: bool, response: &mut Response) -> bool {
        let mut kept: Vec<Record> = Vec::with_capacity(ends.len());
        let mut owners = BTreeSet::new();
        // For each number of answers, the length of `kept` that they need.
        let mut lengths = vec![0];
        for (&begin, &end) in std::iter::once(&0).chain(ends).zip(ends) {
            let records = up_to_first_address(&response.additionals[begin..end]);
            kept.extend(records.iter().filter(|record| owners.insert(record.owner.to_lowercase())).cloned());
            lengths.push(kept.len());
        }
        let count = self.fitting(&response.answers, |count| &kept[..lengths[count]], is_truncated);
        let is_over_size = count < response.answers.len();
        kept.truncate(lengths[count]);
        response.answers.truncate(count);
        response.additionals = kept;
        is_over_size
    }

    /// Appends the answers for one instance and their additional records.
    fn push_instance(
        &self,
        instance: &InstanceHealth,
        ttl: u32,
        answers: &mut Vec<Record>,
        additionals: &mut Vec<Record>,
    ) {
        let family = Family::of_query(self.request.record_type);
        if let Some(ip) = family.and_then(|family| family.instance_address(instance, self.is_translated)) {
            return answers.push(Record { owner: self.request.name.clone(), ttl, data: Data::address(ip) });
        }
        let InstanceHealth { node, service, .. } = instance;
        let node_address = || node.ip().map_or(InstanceAddress::Name(&node.fields.address), InstanceAddress::Node);
        let address = match (service.fields.address.as_str(), service.ip()) {
            ("", _) => node_address(),
            (_, Some(ip)) => InstanceAddress::Service(ip),
            // As in Consul, use the node's address if the service's address is the queried name, which would be a CNAME
            // to itself.
            (name, None) if node.ip().is_some() && self.is_query_name(name) => node_address(),
            (name, None) => InstanceAddress::Name(name),
        };
        match address {
            InstanceAddress::Node(ip) | InstanceAddress::Service(ip)
                if !accepts_address(self.request.record_type, ip) => {}
            InstanceAddress::Node(ip) | InstanceAddress::Service(ip) if self.request.record_type != RecordType::SRV => {
                answers.push(Record { owner: self.request.name.clone(), ttl, data: Data::address(ip) });
            }
            InstanceAddress::Node(ip)
                if !self.shows_wan_address(node)
                    && let Some(target) = self.node_name(node, self.datacenter) =>
            {
                let second = self.second_address(node, ip).map(|data| Record { owner: target.clone(), ttl, data });
                self.push_srv(instance, ip, ttl, Some(target), answers, additionals);
                additionals.extend(second);
            }
            InstanceAddress::Node(ip) | InstanceAddress::Service(ip) => {
                let target = Name::from_parts(&[&hex(ip), "addr", self.datacenter, self.domain]);
                self.push_srv(instance, ip, ttl, target, answers, additionals);
            }
            InstanceAddress::Name(name) => self.push_alias(instance, name, ttl, answers, additionals),
        }
    }

    /// Whether the node's address has been translated to its WAN address. A resolver that looked up the node's name
    /// elsewhere would get a different address.
    fn shows_wan_address(&self, node: &Node) -> bool {
        let tagged = node.fields.tagged_addresses.iter();
        let mut tags = tagged.filter(|(_, address)| **address == node.fields.address).map(|(tag, _)| tag);
        self.is_translated && tags.clone().any(|tag| tag.starts_with("wan")) && tags.all(|tag| tag != "lan")
    }

    /// Whether `name` is the name that the query asks for. Consul: this comparison is case-sensitive.
    fn is_query_name(&self, name: &str) -> bool {
        Name::from_parts(&[name]).is_some_and(|name| name == self.request.name)
    }

    fn push_srv(
        &self,
        instance: &InstanceHealth,
        ip: IpAddr,
        ttl: u32,
        target: Option<Name>,
        answers: &mut Vec<Record>,
        additionals: &mut Vec<Record>,
    ) {
        let Some(target) = target else { return };
        answers.push(self.srv_record(instance, ttl, target.clone()));
        additionals.push(Record { owner: target, ttl, data: Data::address(ip) });
    }

    fn push_alias(
        &self,
        instance: &InstanceHealth,
        name: &str,
        ttl: u32,
        answers: &mut Vec<Record>,
        additionals: &mut Vec<Record>,
    ) {
        let Some(target) = Name::from_parts(&[name]).filter(|target| !target.is_root()) else { return };
        let is_address = |record: &&Record| matches!(record.data, Data::Cname(_) | Data::A(_) | Data::Aaaa(_));
        let records_max = if self.request.edns.is_some() { usize::MAX } else { PLAIN_ALIAS_RECORDS_MAX };
        let found = self.alias_records(name).iter().filter(is_address).take(records_max);
        let found = found.map(|record| Record { ttl, ..record.clone() });
        if self.request.record_type == RecordType::SRV {
            answers.push(self.srv_record(instance, ttl, target));
            additionals.extend(found);
        } else {
            answers.push(Record { owner: self.request.name.clone(), ttl, data: Data::Cname(target) });
            answers.extend(found);
        }
    }

    fn srv_record(&self, instance: &InstanceHealth, ttl: u32, target: Name) -> Record {
        let port = instance.service.fields.default_port();
        let data = Data::Srv { priority: 1, weight: weight(instance), port, target };
        Record { owner: self.request.name.clone(), ttl, data }
    }

    fn push_node_records(&self, node: &Node, record_type: RecordType, owner: &Name, out: &mut Vec<Record>) {
        let address = node.fields.address.as_str();
        let record = |data| Record { owner: owner.clone(), ttl: self.config.node_ttl, data };
        let tagged = Family::of_query(record_type).and_then(|family| family.node_address(node, self.is_translated));
        match tagged.or_else(|| node.ip()) {
            Some(ip) if record_type == RecordType::ANY => {
                out.push(record(Data::address(ip)));
                out.extend(self.second_address(node, ip).map(record));
            }
            Some(ip) if accepts_address(record_type, ip) => out.push(record(Data::address(ip))),
            Some(_) => {}
            None => {
                let alias = Name::from_parts(&[address]).filter(|target| !target.is_root());
                out.extend(alias.map(|target| record(Data::Cname(target))));
                out.extend(self.alias_records(address).iter().cloned());
            }
        }
    }

    /// Returns the IPv6 address of a dual-stack node if `ip` is IPv4, and the other way round.
    fn second_address(&self, node: &Node, ip: IpAddr) -> Option<Data> {
        Family::other_than(ip).node_address(node, self.is_translated).map(Data::address)
    }

    fn alias_records(&self, name: &str) -> &[Record] {
        self.aliases.get(&name.to_ascii_lowercase()).map_or(&[], Vec::as_slice)
    }

    fn push_meta(&self, node: &Node, owner: &Name, ttl: u32, out: &mut Vec<Record>) {
        let text = |(key, value): (&String, &String)| {
            if key.to_ascii_lowercase().starts_with("rfc1035-") { value.clone() } else { attribute(key, value) }
        };
        let record = |text| Record { owner: owner.clone(), ttl, data: Data::Txt(text) };
        out.extend(node.fields.meta.iter().map(text).map(record));
    }

    fn node_name(&self, node: &Node, datacenter: &str) -> Option<Name> {
        let datacenter = if datacenter.is_empty() { self.datacenter } else { datacenter };
        Name::from_parts(&[&node.fields.name, "node", datacenter, self.domain])
    }

    fn soa_record(&self) -> Record {
        let name = |before: &str| Name::from_parts(&[before, self.domain]).unwrap_or_else(Name::root);
        let soa = Soa {
            primary: name("ns"),
            mailbox: name("hostmaster"),
            serial: self.now,
            refresh: self.config.soa_refresh,
            retry: self.config.soa_retry,
            expire: self.config.soa_expire,
            minimum: self.config.soa_min_ttl,
        };
        Record { owner: name(""), ttl: self.config.soa_min_ttl, data: Data::Soa(Box::new(soa)) }
    }
}

/// An authoritative response without records.
pub(super) fn authoritative(code: ResponseCode) -> Response {
    Response { code, authoritative: true, with_edns: true, ..Response::default() }
}

/// Returns the aliases at the start of `records`, and the address that follows them.
fn up_to_first_address(records: &[Record]) -> &[Record] {
    let aliases = records.iter().take_while(|record| matches!(record.data, Data::Cname(_))).count();
    let has_address = records.get(aliases).is_some_and(|record| matches!(record.data, Data::A(_) | Data::Aaaa(_)));
    &records[..aliases + usize::from(has_address)]
}

/// Whether a query of this type is answered with a record for `ip`. Consul: A and AAAA queries get only the addresses
/// of their family.
fn accepts_address(record_type: RecordType, ip: IpAddr) -> bool {
    match record_type {
        RecordType::SRV | RecordType::ANY | RecordType::NS | RecordType::TXT => true,
        RecordType::A => ip.is_ipv4(),
        RecordType::AAAA => ip.is_ipv6(),
        _ => false,
    }
}

/// Returns the address of a node if that is a host name, which has to be resolved.
pub(super) fn node_alias(node: &Node) -> Option<&str> {
    let address = node.fields.address.as_str();
    node.ip().is_none().then_some(address).filter(|address| !address.is_empty())
}

/// Returns the address of an instance if that is a host name, which has to be resolved.
pub(super) fn instance_alias(instance: &InstanceHealth) -> Option<&str> {
    match instance.service.fields.address.as_str() {
        "" => node_alias(&instance.node),
        address => instance.service.ip().is_none().then_some(address),
    }
}

/// The effective address of a service instance.
enum InstanceAddress<'a> {
    /// The IP address of the instance's node.
    Node(IpAddr),
    /// The IP address of the service itself.
    Service(IpAddr),
    Name(&'a str),
}

fn weight(instance: &InstanceHealth) -> u16 {
    // Consul: a status that is none of the three has no weight of its own.
    if instance.checks.iter().any(|check| check.fields.other_status.is_some()) {
        return 1;
    }
    let is = |status| instance.checks.iter().any(|check| check.fields.status == status);
    let (passing, warning) = instance.service.fields.weights;
    let weight = match (is(CheckStatus::Critical), is(CheckStatus::Warning)) {
        (true, _) => 0,
        (false, true) => warning,
        (false, false) => passing,
    };
    u16::try_from(weight).unwrap_or(u16::MAX)
}

fn hex(ip: IpAddr) -> String {
    match ip {
        IpAddr::V4(ip) => format!("{:08x}", u32::from(ip)),
        IpAddr::V6(ip) => format!("{:032x}", u128::from(ip)),
    }
}

/// A TXT attribute by RFC 1464: backquotes, an `=` in the name and spaces around the name are quoted.
fn attribute(key: &str, value: &str) -> String {
    let inner = key.trim_matches(' ');
    let leading = key.len() - key.trim_start_matches(' ').len();
    let trailing = if inner.is_empty() { 0 } else { key.len() - leading - inner.len() };
    let inner = inner.replace('`', "``").replace('=', "`=");
    format!("{}{inner}{}={}", "` ".repeat(leading), "` ".repeat(trailing), value.replace('`', "``"))
}

/// Yields the serving instances in random order. Lazy, so that a large service costs only what its answer needs.
struct Shuffled<'a, 'd> {
    instances: &'a [InstanceHealth],
    /// Indexes of the instances that were not yielded yet.
    remaining: Vec<u32>,
    only_passing: bool,
    rng: &'d mut dyn Rng,
}

impl<'a, 'd> Shuffled<'a, 'd> {
    fn new(instances: &'a [InstanceHealth], only_passing: bool, rng: &'d mut dyn Rng) -> Self {
        let count = u32::try_from(instances.len()).unwrap_or(u32::MAX);
        Self { instances, remaining: (0..count).collect(), only_passing, rng }
    }

    fn is_serving(&self, instance: &InstanceHealth) -> bool {
        instance.checks.iter().all(|check| match check.fields.status {
            CheckStatus::Passing => true,
            CheckStatus::Warning => !self.only_passing,
            CheckStatus::Critical => false,
        })
    }
}

impl<'a> Iterator for Shuffled<'a, '_> {
    type Item = &'a InstanceHealth;

    fn next(&mut self) -> Option<Self::Item> {
        while !self.remaining.is_empty() {
            let index = self.rng.random_range(0..self.remaining.len());
            let instance = &self.instances[self.remaining.swap_remove(index) as usize];
            if self.is_serving(instance) {
                return Some(instance);
            }
        }
        None
    }
}
