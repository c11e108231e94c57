//! Resolves a service for the agent's self-test, and summarizes the response.

use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use hickory_proto::rr::RecordType;
use shared_api::self_test::DnsAnswer;
use tokio::time::timeout;

use super::answer::authoritative;
use super::handle::Handle;
use super::lookup::Lookup;
use super::record::Data;
use super::request::Request;
use super::wire::{Response, ResponseCode};

/// An answer that takes longer than this counts as SERVFAIL, as it does at a forwarding resolver.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(3);

impl Handle {
    /// Answers a query for the addresses of a service. DNS interprets a service name with dots as `TAG.SERVICE`, which
    /// names a different service; that service is reported as missing unless the caller `may_read` it.
    pub fn test_service<'a>(&'a self, service: &'a str, may_read: &dyn Fn(&str) -> bool) -> BoxFuture<'a, DnsAnswer> {
        let zone = &self.responder.zone;
        let name = zone.service_name(service).filter(|name| match zone.parse(name, RecordType::ANY) {
            Lookup::Service { service: found, .. } => found.eq_ignore_ascii_case(service) || may_read(&found),
            _ => false,
        });
        async move {
            let Some(name) = name else { return summary(service, &authoritative(ResponseCode::NameError)) };
            let request = Request::internal(name, RecordType::ANY);
            let response = timeout(ANSWER_TIME_MAX, self.responder.answer_self_test(&request)).await.ok().flatten();
            summary(service, &response.unwrap_or_else(|| authoritative(ResponseCode::ServerFailure)))
        }
        .boxed()
    }
}

fn summary(service: &str, response: &Response) -> DnsAnswer {
    let code = match response.code {
        ResponseCode::NoError => "NOERROR",
        ResponseCode::ServerFailure => "SERVFAIL",
        ResponseCode::NameError => "NXDOMAIN",
        ResponseCode::NotImplemented => "NOTIMP",
        ResponseCode::Refused => "REFUSED",
    };
    let mut answer = DnsAnswer { service: service.to_owned(), code: code.to_owned(), ..DnsAnswer::default() };
    for record in &response.answers {
        match &record.data {
            Data::A(_) | Data::Aaaa(_) => answer.addresses += 1,
            Data::Cname(target) => answer.aliases.push(target.to_string()),
            _ => {}
        }
    }
    answer
}
