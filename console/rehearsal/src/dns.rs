//! Finds the agent's DNS port, and turns its responses into rows.

use std::io;
use std::net::SocketAddr;

use console_client::inquiry::dns::endpoint::{Endpoint, Unreachable, encode};
use hickory_proto::op::{Message, ResponseCode};
use hickory_proto::rr::{RData, RecordType};
use serde_json::{Map, json};

use crate::cluster::Cluster;
use crate::query::Response;

/// A DNS response larger than this may be a random subset, because Consul cuts a response to 64 KiB before it
/// compresses it.
const WHOLE_BYTES_MAX: usize = 16 << 10;

/// Returns the given endpoint, or that of the agent, once it has answered a query.
pub(crate) async fn find_endpoint(cluster: &Cluster, given: Option<SocketAddr>) -> Result<Endpoint, Unreachable> {
    let endpoint = match given {
        Some(address) => Endpoint::Tcp(address),
        None => Endpoint::of_agent(&cluster.client, &cluster.agent.config(), cluster.peer).await?,
    };
    endpoint.exchange(&encode(&format!("consul.service.{}.", cluster.agent.domain()), RecordType::A)?).await?;
    Ok(endpoint)
}

/// Returns the rows of both responses. If either is a random choice among the instances, only the code and the
/// presence of answers count. An alias is such a choice, and what follows it may come from a recursor.
pub(crate) fn decode(packets: [&[u8]; 2], record_limit: u64) -> io::Result<[Response; 2]> {
    let [live, ours] = packets.map(|packet| Message::from_vec(packet).map_err(io::Error::other));
    let messages = [live?, ours?];
    let is_choice = |message: &Message| {
        let is_limited = record_limit > 0 && message.answers.len() as u64 >= record_limit;
        is_limited || message.answers.iter().any(|record| matches!(record.data, RData::CNAME(_)))
    };
    let is_random = messages.iter().any(is_choice) || packets.iter().any(|packet| packet.len() > WHOLE_BYTES_MAX);
    Ok(messages.map(|message| {
        let mut rows = Map::new();
        let compared = if is_random { &[] } else { &message.answers[..] };
        for record in compared {
            let data = match &record.data {
                RData::A(address) => address.to_string(),
                RData::AAAA(address) => address.to_string(),
                RData::SRV(server) => server.to_string().to_lowercase(),
                _ => continue,
            };
            rows.insert(data, json!({"TTL": record.ttl}));
        }
        let code = message.metadata.response_code.to_str();
        rows.insert("response".to_owned(), json!({"Code": code, "HasAnswers": !message.answers.is_empty()}));
        Response { status: 200, index: 0, body: rows.into() }
    }))
}

/// Whether the live response equals the sandbox's except for missing records, as it does if the agent's token may read
/// less.
pub(crate) fn is_filtered(live: &Response, ours: &Response) -> bool {
    let mut rows = live.body.as_object().into_iter().flatten();
    let is_part = live.body["response"]["HasAnswers"] == false || rows.all(|(name, row)| ours.body[name] == *row);
    is_part && ours.body["response"]["Code"] == ResponseCode::NoError.to_str() && live.body != ours.body
}

/// Whether DNS finds a node, service or tag of this name.
pub(crate) fn is_label(name: &str) -> bool {
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    is_plain && name.len() < 64 && name.starts_with(|first: char| first.is_ascii_alphanumeric())
}

#[cfg(test)]
mod tests {
    use hickory_proto::op::{MessageType, OpCode};
    use hickory_proto::rr::rdata::A;
    use hickory_proto::rr::{Name, Record};

    use super::*;

    fn packet(hosts: &[u8]) -> Vec<u8> {
        let mut message = Message::new(1, MessageType::Response, OpCode::Query);
        let record = |host: &u8| Record::from_rdata(Name::root(), 0, RData::A(A::new(10, 0, 0, *host)));
        message.answers.extend(hosts.iter().map(record));
        message.to_vec().unwrap()
    }

    #[track_caller]
    fn check(live: &[u8], ours: &[u8], limit: u64, same_and_filtered: (bool, bool)) {
        let [live, ours] = decode([&packet(live), &packet(ours)], limit).unwrap();
        assert_eq!((live.body == ours.body, is_filtered(&live, &ours)), same_and_filtered);
    }

    #[test]
    fn order_and_random_choices_are_no_difference() {
        check(&[1, 2], &[2, 1], 0, (true, false));
        check(&[1, 2], &[3, 1], 2, (true, false));
        check(&[1, 2], &[3, 1], 3, (false, false));
        check(&[1, 2], &[], 2, (false, false));
        check(&[1], &[1, 2], 0, (false, true));
        check(&[], &[1], 0, (false, true));
    }

    #[test]
    fn a_token_can_hide_a_name_that_has_no_record_of_the_type() {
        let absent = Message::error_msg(1, OpCode::Query, ResponseCode::NXDomain).to_vec().unwrap();
        let [absent, empty] = decode([&absent, &packet(&[])], 0).unwrap();
        assert!(is_filtered(&absent, &empty));
        assert!(!is_filtered(&empty, &absent));
    }
}
