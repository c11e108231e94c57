//! Turns a query into a response: parses it, reads the catalog or asks recursors, and encodes the answer.
//!
//! [`super::server`] and [`super::tcp`] bring the packets. [`super::request`] chooses the response codes of
//! rejected packets, this file and [`super::answer`] the others; relayed responses keep the recursor's.

use std::collections::{BTreeMap, HashSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use agent_backend::calls::catalog::{AtAddress, CatalogNode};
use agent_backend::{Backend, Consistency, ReadOptions};
use agent_cache::{AgentCache, CacheControl, Instances};
use agent_prepared_query::{Executed, Execution, PreparedQueries};
use agent_runtime::clock;
use agent_runtime::conditions::{self, EXPLAINED, REFUSAL_TIME};
use agent_runtime::limits::DNS_CONNECTIONS;
use agent_store::SERVER_SERVICE;
use arc_swap::ArcSwap;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt, TryStreamExt, stream};
use hickory_proto::rr::RecordType;
use metrics::Histogram;
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use shared_api::conditions::Kind;
use shared_time::Moment;
use tokio::sync::Semaphore;

use super::answer::{AnswerBuilder, at_port, authoritative, instance_alias, node_alias};
use super::catalog::{Catalog, DENIAL_TIME, read, read_cacheable};
use super::counters::Counters;
use super::domain::Name;
use super::lookup::{Lookup, Zone};
use super::record::{Data, Record};
use super::recursor::{InFlight, Overloaded, RecursorClient, question_text};
use super::request::{Edns, HEADER_LENGTH, Rejection, Request};
use super::settings::{LiveSettings, seconds};
use super::tally::Exchange;
use super::upstream;
use super::wire::{self, Response, ResponseCode, Transport};

/// The longest chain of CNAMEs within the domain that is followed, as in Consul.
const ALIAS_DEPTH_MAX: u8 = 3;
/// The aliases of one response that are resolved at the same time.
const CONCURRENT_ALIASES: usize = 8;

/// The dependencies and settings of the DNS interface.
pub struct Context {
    pub backend: Backend,
    pub cache: AgentCache,
    pub prepared_queries: PreparedQueries,
    pub settings: agent_config::Dns,
    /// The addresses of `settings.recursors`.
    pub recursors: Vec<SocketAddr>,
    pub datacenter: String,
}

pub(super) struct Responder {
    backend: Backend,
    prepared_queries: PreparedQueries,
    pub(super) zone: Zone,
    live: ArcSwap<LiveSettings>,
    datacenter: String,
    in_flight: InFlight,
    /// A permit for each connection that the listeners may still accept.
    pub(super) connections: Semaphore,
    catalog: Catalog,
    pub(super) counters: Counters,
    seed: u64,
    /// Response times, under Consul's names.
    domain_query: Histogram,
    ptr_query: Histogram,
}

/// Where a query came from.
#[derive(Clone, Copy)]
struct Origin {
    client: IpAddr,
    transport: Transport,
}

impl Origin {
    /// A query of the agent itself, to resolve an alias.
    const AGENT: Self = Self { client: IpAddr::V4(Ipv4Addr::UNSPECIFIED), transport: Transport::Udp };

    /// The client's address as its resolver names it (RFC 7871), or as the packet has it.
    fn client_address(self, request: &Request) -> IpAddr {
        request.edns.as_ref().and_then(Edns::client_address).unwrap_or(self.client)
    }
}

impl Responder {
    pub(super) fn new(context: Context) -> Self {
        let Context { backend, cache, prepared_queries, settings, recursors, datacenter } = context;
        let live = LiveSettings::new(&settings, recursors);
        if live.has_recursors() {
            tracing::debug!(target: "agent.dns", "recursor enabled");
        }
        Self {
            catalog: Catalog::new(cache),
            backend,
            prepared_queries,
            zone: Zone::new(&settings.domain, settings.alt_domain.as_deref(), &datacenter),
            live: ArcSwap::from_pointee(live),
            datacenter,
            in_flight: InFlight::default(),
            connections: Semaphore::new(DNS_CONNECTIONS.max()),
            counters: Counters::default(),
            seed: rand::make_rng::<SmallRng>().next_u64(),
            domain_query: metrics::histogram!("consul.dns.domain_query"),
            ptr_query: metrics::histogram!("consul.dns.ptr_query"),
        }
    }

    pub(super) fn reload(&self, settings: &agent_config::Dns, recursors: Vec<SocketAddr>) {
        let live = Arc::new(LiveSettings::new(settings, recursors));
        let before = self.live.swap(Arc::clone(&live));
        match (before.has_recursors(), live.has_recursors()) {
            (_, true) => tracing::debug!(target: "agent.dns", "recursor enabled"),
            (true, false) => tracing::debug!(target: "agent.dns", "recursor disabled"),
            (false, false) => {}
        }
    }

    /// A random generator for one query. Shuffling needs no secret, and one generator for all would need a lock.
    fn rng(&self) -> SmallRng {
        SmallRng::seed_from_u64(self.seed.wrapping_add(self.counters.questions()))
    }

    /// Parses a query. An error holds the header to send back, if any.
    pub(super) fn parse(&self, packet: &[u8]) -> Result<Request, Option<[u8; HEADER_LENGTH]>> {
        Request::parse(packet).map_err(|rejection| {
            self.counters.count(&self.counters.refused, "quorate.dns.refused");
            match rejection {
                Rejection::Ignore => None,
                Rejection::Respond(header) => Some(header),
            }
        })
    }

    /// The response to a query, encoded for the client.
    pub(super) async fn respond(&self, request: &Request, client: SocketAddr, transport: Transport) -> Vec<u8> {
        let start = clock::now();
        self.counters.questions.fetch_add(1, Ordering::Relaxed);
        let live = self.live.load_full();
        let local = match request.record_type {
            // The DS records of the domain itself are in its parent zone.
            RecordType::DS if live.has_recursors() && !self.zone.is_subdomain(&request.name) => None,
            _ => self.answer(&live, request, Origin { client: client.ip(), transport }, ALIAS_DEPTH_MAX).await,
        };
        let is_local = local.is_some();
        let response = match local {
            Some(response) => response,
            None => match self.recurse(&live, request, client, transport).await {
                Ok(packet) => {
                    log_recursion(request, start, client, transport);
                    let took = clock::now().since(start);
                    let exchange = Exchange { request, client: client.ip(), packet: &packet, own: None, took };
                    exchange.count(&self.backend, &self.zone);
                    return packet;
                }
                Err(response) => response,
            },
        };
        if response.code == ResponseCode::ServerFailure {
            self.counters.count(&self.counters.failed, "quorate.dns.failed");
        }
        let recursion_available = response.recursion_available || is_local && live.has_recursors();
        let response = Response { recursion_available, ..response };
        let limit = wire::size_limit(request, transport);
        let bytes = wire::encode(request, &response, limit, live.answers.compress);
        let latency = clock::now().since(start);
        let latencies = if request.record_type == RecordType::PTR { &self.ptr_query } else { &self.domain_query };
        latencies.record(latency.as_secs_f64() * 1000.0);
        match (is_local, response.code) {
            // Consul has no handler for names outside its domains unless it has recursors, and so logs nothing for a
            // refused query.
            (false, ResponseCode::Refused) => {}
            (false, _) => log_recursion(request, start, client, transport),
            (true, _) => tracing::debug!(
                target: "agent.dns",
                name = %request.name, r#type = %request.record_type, class = %request.class,
                ?latency, %client,
                client_network = network(transport),
                "request served from client"
            ),
        }
        let exchange = Exchange { request, client: client.ip(), packet: &bytes, own: Some(&response), took: latency };
        exchange.count(&self.backend, &self.zone);
        bytes
    }

    /// Answers as over TCP, without recursors. Bypasses the agent cache, which would go on refreshing each new entry.
    pub(super) async fn answer_self_test(&self, request: &Request) -> Option<Response> {
        let mut live =
            LiveSettings { is_for_client: false, use_cache: false, ..LiveSettings::clone(&self.live.load()) };
        live.recursors.addrs.clear();
        self.answer(&live, request, Origin { transport: Transport::Tcp, ..Origin::AGENT }, ALIAS_DEPTH_MAX).await
    }

    /// Asks the recursors about a name outside the domain. Returns the packet for the client, or an error response.
    async fn recurse(
        &self,
        live: &LiveSettings,
        request: &Request,
        client: SocketAddr,
        transport: Transport,
    ) -> Result<Vec<u8>, Response> {
        let refused = Response { code: ResponseCode::Refused, ..Response::default() };
        if !live.has_recursors() {
            return Err(refused);
        }
        if self.in_flight.is_own_socket(client) {
            self.counters.count(&self.counters.recursor_loops, "quorate.dns.recursor_loops");
            let evidence = || "it sends queries back to this agent".to_owned();
            conditions::hold(Kind::Recursor, &client.ip().to_string(), REFUSAL_TIME, evidence);
            tracing::warn!(name: EXPLAINED, target: "agent.dns", name = %request.name, "a recursor sent the query back to this agent: remove it from recursors");
            return Err(refused);
        }
        if let Some(packet) = self.recursor_client(live).forward(request, transport).await {
            let limit = wire::size_limit(request, transport);
            return Ok(upstream::relay(request, packet, limit, live.answers.compress));
        }
        tracing::error!(
            name: EXPLAINED, target: "agent.dns",
            question = question_text(request), %client, client_network = network(transport),
            "all resolvers failed for question from client"
        );
        let code = ResponseCode::ServerFailure;
        Err(Response { code, recursion_available: true, with_edns: true, ..Response::default() })
    }

    fn recursor_client<'a>(&'a self, live: &'a LiveSettings) -> RecursorClient<'a> {
        RecursorClient { recursors: &live.recursors, in_flight: &self.in_flight, counters: &self.counters }
    }

    /// The answer from the catalog; none when the name is in no zone of this agent.
    /// Boxed, so that the futures of waiting queries stay small.
    fn answer<'a>(
        &'a self,
        live: &'a LiveSettings,
        request: &'a Request,
        origin: Origin,
        depth: u8,
    ) -> BoxFuture<'a, Option<Response>> {
        Box::pin(async move {
            let lookup = self.zone.parse(&request.name, request.record_type);
            let mut response = self.look_up(live, request, origin, depth, lookup).await.unwrap_or_else(|error| {
                error.log(live);
                Some(authoritative(ResponseCode::ServerFailure))
            })?;
            if response.code == ResponseCode::NameError && self.has_names_below(&request.name).await {
                response.code = ResponseCode::NoError;
            }
            Some(response)
        })
    }

    async fn has_names_below(&self, name: &Name) -> bool {
        if self.zone.has_names_below(name, &self.datacenter) {
            return true;
        }
        let Some(datacenter) = self.zone.enclosing_datacenter(name) else { return false };
        self.catalog.has_datacenter(&self.backend, &datacenter).await
    }

    async fn look_up(
        &self,
        live: &LiveSettings,
        request: &Request,
        origin: Origin,
        depth: u8,
        lookup: Lookup,
    ) -> Result<Option<Response>, Error> {
        let datacenter = match &lookup {
            Lookup::Service { datacenter, .. }
            | Lookup::Node { datacenter, .. }
            | Lookup::PreparedQuery { datacenter, .. }
            | Lookup::Unsupported { datacenter } => datacenter.clone(),
            _ => self.datacenter.clone(),
        };
        let no_aliases = BTreeMap::new();
        let builder = AnswerBuilder {
            request,
            transport: origin.transport,
            config: &live.answers,
            domain: self.zone.domain_of(&request.name),
            datacenter: &datacenter,
            is_translated: self.backend.translates(&datacenter),
            now: u32::try_from(clock::wall().micros() / 1_000_000).unwrap_or(u32::MAX),
            aliases: &no_aliases,
        };
        let remote;
        let backend = if datacenter == self.datacenter {
            &self.backend
        } else {
            remote = self.backend.clone().in_datacenter(&datacenter);
            &remote
        };
        match self.look_up_in(backend, live, builder, origin, depth, lookup).await {
            Err(error) if error.is_no_path() => {
                error.log(live);
                Ok(Some(builder.no_such_name()))
            }
            response => response,
        }
    }

    async fn look_up_in(
        &self,
        backend: &Backend,
        live: &LiveSettings,
        builder: AnswerBuilder<'_>,
        origin: Origin,
        depth: u8,
        lookup: Lookup,
    ) -> Result<Option<Response>, Error> {
        let request = builder.request;
        Ok(Some(match lookup {
            Lookup::Service { service, .. } if service.is_empty() => return Err(Error::NoServiceName),
            Lookup::Service { service, tag, port, .. } => {
                let found = self.catalog.service(backend, live, &service, tag).await?;
                let named = port.map(|name| at_port(&found.instances, &name));
                let instances = named.as_deref().unwrap_or(&found.instances);
                let rng = self.rng();
                let build = |builder: AnswerBuilder<'_>| builder.service(&service, instances, &mut rng.clone());
                self.with_aliases(live, depth, found.aliases.iter().map(String::as_str), builder, build).await?
            }
            Lookup::Node { .. } if !AnswerBuilder::answers_node(request.record_type) => {
                authoritative(ResponseCode::NoError)
            }
            Lookup::Node { node, .. } => {
                let call = CatalogNode { node };
                let query = self.catalog.agent_cache.query(backend, &call);
                let reply = read_cacheable(&query, backend, live, &call, &[]).await?;
                let found = reply.evaluate().await?.answer;
                let alias = found.as_ref().and_then(|found| node_alias(&found.node));
                self.with_aliases(live, depth, alias.into_iter(), builder, |it| it.node(found.as_ref())).await?
            }
            Lookup::PreparedQuery { name, .. } => {
                self.prepared_query(backend, live, builder, origin, depth, &name).await?
            }
            // As in Consul, if the list of servers cannot be read, the SOA record is still returned, without name
            // servers.
            Lookup::StartOfAuthority => builder.soa(&self.name_servers(live).await.instances, &mut self.rng()),
            Lookup::NameServers => builder.name_servers(&self.name_servers(live).await.instances, &mut self.rng()),
            Lookup::Unsupported { .. } => {
                // Consul reads the catalog for a name of the mesh too, and answers SERVFAIL if that read fails.
                read(backend, live, &CatalogNode::default(), &[]).await?;
                builder.no_such_name()
            }
            Lookup::Address(ip) => builder.address(ip),
            Lookup::Reverse(ip) => match self.reverse(live, &builder, ip).await {
                Ok(Some(response)) => response,
                _ if live.has_recursors() => return Ok(None),
                Ok(None) => builder.no_such_name(),
                Err(error) => return Err(error),
            },
            Lookup::Invalid => self.invalid(live, &builder),
            Lookup::ZoneTransfer => authoritative(ResponseCode::NotImplemented),
            Lookup::OutsideZone => return Ok(None),
        }))
    }

    fn invalid(&self, live: &LiveSettings, builder: &AnswerBuilder<'_>) -> Response {
        let name = &builder.request.name;
        if live.is_for_client && !self.zone.has_names_below(name, &self.datacenter) {
            tracing::warn!(name: EXPLAINED, target: "agent.dns", qname = self.zone.subdomain(name), "QName invalid");
        }
        builder.no_such_name()
    }

    async fn prepared_query(
        &self,
        backend: &Backend,
        live: &LiveSettings,
        builder: AnswerBuilder<'_>,
        origin: Origin,
        depth: u8,
        name: &str,
    ) -> Result<Response, Error> {
        let client = origin.client_address(builder.request);
        let Some(executed) = self.execute(backend, live, name, client).await? else {
            return Ok(builder.no_such_name());
        };
        let names = executed.instances.iter().filter_map(instance_alias);
        let fields = &executed.query.fields;
        let ttl = shared_go::duration::parse_signed(&fields.dns_ttl).ok().map(seconds);
        let builder = AnswerBuilder {
            datacenter: &executed.datacenter,
            is_translated: backend.translates(&executed.datacenter),
            ..builder
        };
        let build =
            |builder: AnswerBuilder<'_>| builder.prepared_query(&fields.service.service, ttl, &executed.instances);
        self.with_aliases(live, depth, names, builder, build).await
    }

    async fn reverse(
        &self,
        live: &LiveSettings,
        builder: &AnswerBuilder<'_>,
        ip: Option<IpAddr>,
    ) -> Result<Option<Response>, Error> {
        let Some(address) = ip else { return Ok(None) };
        let found = read(&self.backend, live, &AtAddress { address }, &[]).await?.evaluate().await?.answer;
        Ok(builder.pointer(found.as_ref()))
    }

    /// Builds a response once to choose its records, and again with the addresses of those of the `aliases` that it has.
    async fn with_aliases(
        &self,
        live: &LiveSettings,
        depth: u8,
        aliases: impl Iterator<Item = &str>,
        builder: AnswerBuilder<'_>,
        build: impl Fn(AnswerBuilder<'_>) -> Response,
    ) -> Result<Response, Error> {
        let draft = build(builder);
        let mut aliases = aliases.peekable();
        if aliases.peek().is_none() {
            return Ok(draft);
        }
        let target = |record: &Record| match &record.data {
            Data::Cname(target) | Data::Srv { target, .. } => Some(target.to_lowercase()),
            _ => None,
        };
        let targets: HashSet<Name> = draft.answers.iter().filter_map(target).collect();
        let is_chosen = |alias: &str| Name::from_parts(&[alias]).is_some_and(|it| targets.contains(&it.to_lowercase()));
        let chosen = aliases.filter(|alias| is_chosen(alias)).collect();
        let aliases = self.resolve_aliases(live, chosen, depth).boxed().await?;
        Ok(build(AnswerBuilder { aliases: &aliases, ..builder }))
    }

    /// Resolves addresses that are names: those in the domain from the catalog, others by the recursors.
    async fn resolve_aliases(
        &self,
        live: &LiveSettings,
        names: Vec<&str>,
        depth: u8,
    ) -> Result<BTreeMap<String, Vec<Record>>, Overloaded> {
        let mut wanted = BTreeMap::new();
        for name in names {
            let is_local = self.zone.contains(name);
            let is_resolvable = if is_local { depth > 0 } else { live.has_recursors() };
            let is_loop = is_local && !is_resolvable;
            if is_loop && live.is_for_client {
                tracing::error!(target: "agent.dns", name, "Infinite recursion detected for name, won't perform any CNAME resolution");
            }
            if is_resolvable {
                wanted.entry(name.to_ascii_lowercase()).or_insert((name, is_local));
            }
        }
        let recursors = &self.recursor_client(live);
        let _permit = wanted.values().any(|(_, is_local)| !is_local).then(|| recursors.acquire()).transpose()?;
        let resolved = wanted.into_iter().map(move |(key, (name, is_local))| async move {
            let records = if is_local {
                self.resolve_alias(live, name, depth.saturating_sub(1)).await?
            } else {
                recursors.resolve_alias(name).await
            };
            Ok((key, records))
        });
        stream::iter(Vec::from_iter(resolved)).buffer_unordered(CONCURRENT_ALIASES).try_collect().await
    }

    /// Boxed, since an alias within the domain is answered recursively, up to `depth` times.
    fn resolve_alias<'a>(
        &'a self,
        live: &'a LiveSettings,
        name: &'a str,
        depth: u8,
    ) -> BoxFuture<'a, Result<Vec<Record>, Overloaded>> {
        Box::pin(async move {
            let Some(name) = Name::from_parts(&[name]) else { return Ok(Vec::new()) };
            let request = Request::internal(name, RecordType::ANY);
            let lookup = self.zone.parse(&request.name, request.record_type);
            match self.look_up(live, &request, Origin::AGENT, depth, lookup).await {
                Ok(response) => Ok(response.map_or(Vec::new(), |response| response.answers)),
                Err(Error::Overloaded(error)) => Err(error),
                // Consul: the answer then has the CNAME alone.
                Err(error) => {
                    error.log(live);
                    Ok(Vec::new())
                }
            }
        })
    }

    async fn name_servers(&self, live: &LiveSettings) -> Arc<Instances> {
        self.catalog.service(&self.backend, live, SERVER_SERVICE, None).await.unwrap_or_else(|error| {
            tracing::warn!(target: "agent.dns", %error, "Unable to get list of servers");
            Arc::default()
        })
    }

    /// Executes a prepared query. None if there is none with this name.
    async fn execute(
        &self,
        backend: &Backend,
        live: &LiveSettings,
        name: &str,
        client: IpAddr,
    ) -> Result<Option<Executed>, Error> {
        let queries = PreparedQueries { backend: backend.clone(), ..self.prepared_queries.clone() };
        let execution = |consistency| {
            let options = ReadOptions { consistency, ..ReadOptions::default() };
            Execution { id_or_name: name, near: "", client, options }
        };
        let first = execution(if live.allow_stale { Consistency::Stale } else { Consistency::Default });
        let mut executed = if live.uses_cache(backend) {
            let control = CacheControl { max_age: live.cache_max_age, stale_if_error: live.max_stale };
            queries
                .execute_cached(&self.catalog.agent_cache, first, control)
                .boxed()
                .await
                .map(|cached| cached.reply.answer)
        } else {
            queries.execute(first).await
        };
        if executed.as_ref().is_ok_and(|executed| live.allow_stale && !live.allows_age(executed.last_contact_ms)) {
            executed = queries.execute(execution(Consistency::Default)).await;
        }
        match executed {
            Ok(executed) => Ok(Some(executed)),
            Err(agent_prepared_query::Error::NotFound) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }
}

fn network(transport: Transport) -> &'static str {
    match transport {
        Transport::Udp => "udp",
        Transport::Tcp => "tcp",
    }
}

fn log_recursion(request: &Request, start: Moment, client: SocketAddr, transport: Transport) {
    let latency = clock::now().since(start);
    let network = network(transport);
    tracing::debug!(
        target: "agent.dns",
        question = question_text(request), network, ?latency, %client, client_network = network,
        "request served from client"
    );
}

impl Error {
    fn log(&self, live: &LiveSettings) {
        if !live.is_for_client {
            return;
        }
        let is_explained = match self {
            Self::Backend(error) if error.is_denied() => {
                conditions::hold(Kind::DnsDenied, "", DENIAL_TIME, || format!("DNS answers SERVFAIL: {error}"));
                true
            }
            Self::Backend(error) => error.report_rate_limit(|| "a DNS query".to_owned()) || error.is_outage(),
            Self::Overloaded(_) => true,
            Self::PreparedQuery(_) | Self::NoServiceName => false,
        };
        if is_explained {
            tracing::error!(name: EXPLAINED, target: "agent.dns", error = %self, "rpc error");
        } else {
            tracing::error!(target: "agent.dns", error = %self, "rpc error");
        }
    }

    fn is_no_path(&self) -> bool {
        let (Self::Backend(error) | Self::PreparedQuery(agent_prepared_query::Error::Backend(error))) = self else {
            return false;
        };
        matches!(error.origin(), agent_backend::Error::NoPath)
    }
}

#[derive(Debug, thiserror::Error)]
enum Error {
    #[error(transparent)]
    Backend(#[from] agent_backend::Error),
    #[error(transparent)]
    PreparedQuery(#[from] agent_prepared_query::Error),
    #[error(transparent)]
    Overloaded(#[from] Overloaded),
    #[error("Must provide service name")]
    NoServiceName,
}
