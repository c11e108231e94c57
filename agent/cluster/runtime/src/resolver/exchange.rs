//! Sends one query to one name server, over UDP or TCP, and reads its response.

use std::io;
use std::net::SocketAddr;

use hickory_proto::op::{Edns, Header, Message, MessageType, Query, ResponseCode};
use hickory_proto::rr::{Name, RData, Record, RecordType};
use hickory_proto::serialize::binary::{BinDecodable, BinDecoder};
use rand::RngExt;
use rand::rngs::SmallRng;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};

use super::address_order::unspecified_for;

/// The size of UDP responses that EDNS announces. It fits into any packet of IPv6.
const UDP_PAYLOAD_BYTES: u16 = 1_232;
/// Some servers send more than they were asked for.
const UDP_BUFFER_BYTES: usize = 4_096;
/// The type, class and TTL of a record, between its name and the length of its data.
const RECORD_FIELDS_BYTES: usize = 8;

/// The readable parts of a response.
#[derive(Debug)]
pub struct Response {
    pub answers: Vec<Record>,
    pub additionals: Vec<Record>,
    pub(super) header: Header,
}

impl Response {
    pub(super) fn code(&self) -> ResponseCode {
        self.header.metadata.response_code
    }

    pub(super) fn has_unreadable_answers(&self) -> bool {
        self.answers.len() < usize::from(self.header.counts.answers)
    }

    pub(super) fn addresses(&self) -> impl Iterator<Item = SocketAddr> {
        self.answers.iter().filter_map(|record| record.data.ip_addr()).map(|ip| SocketAddr::new(ip, 0))
    }
}

pub(super) fn plain_query(question: &Query) -> Message {
    let mut query = Message::query();
    // A forged response has to guess this ID and the port.
    query.metadata.id = rand::make_rng::<SmallRng>().random();
    query.metadata.recursion_desired = true;
    query.add_query(question.clone());
    query
}

pub(super) fn edns_query(question: &Query) -> Message {
    let mut query = plain_query(question);
    query.edns.insert(Edns::new()).set_max_payload(UDP_PAYLOAD_BYTES);
    query
}

pub(super) async fn over_udp(query: &Message, server: SocketAddr) -> io::Result<Response> {
    let socket = UdpSocket::bind(unspecified_for(server.ip())).await?;
    socket.connect(server).await?;
    socket.send(&query.to_vec().map_err(io::Error::other)?).await?;
    let mut buffer = vec![0; UDP_BUFFER_BYTES];
    loop {
        let length = socket.recv(&mut buffer).await?;
        if let Some(response) = response_to(query, &buffer[..length]) {
            return Ok(response);
        }
    }
}

pub(super) async fn over_tcp(query: &Message, server: SocketAddr) -> io::Result<Response> {
    let packet = query.to_vec().map_err(io::Error::other)?;
    let length = u16::try_from(packet.len()).map_err(io::Error::other)?;
    let mut stream = TcpStream::connect(server).await?;
    stream.write_all(&[&length.to_be_bytes()[..], &packet].concat()).await?;
    let mut buffer = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut buffer).await?;
    response_to(query, &buffer).ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "invalid DNS response"))
}

/// Reads a packet record by record, so that a flaw costs no record before it. None if it is no response to this query.
fn response_to(query: &Message, packet: &[u8]) -> Option<Response> {
    let mut decoder = BinDecoder::new(packet);
    let mut header = Header::read(&mut decoder).ok()?;
    if header.metadata.message_type != MessageType::Response || header.metadata.id != query.metadata.id {
        return None;
    }
    let counts = header.counts;
    let questions = Message::read_queries(&mut decoder, counts.queries.into()).unwrap_or_default();
    if questions.is_empty() {
        // A server may leave out the question when it refuses or truncates. Such a packet is never a denial.
        let is_verdict = matches!(header.metadata.response_code, ResponseCode::NoError | ResponseCode::NXDomain);
        if is_verdict && header.metadata.truncation {
            header.metadata.response_code = ResponseCode::ServFail;
        } else if is_verdict {
            return None;
        }
        return Some(Response { answers: Vec::new(), additionals: Vec::new(), header });
    }
    if questions != query.queries {
        return None;
    }
    let mut records = std::iter::from_fn(|| skip_record(&mut decoder)).fuse().map(decode_record);
    let mut section = |count: u16| records.by_ref().take(count.into()).flatten().collect::<Vec<_>>();
    let answers = section(counts.answers);
    section(counts.authorities);
    let additionals = section(counts.additionals);
    if let Some(edns) = additionals.iter().find(|it| it.record_type() == RecordType::OPT) {
        header.metadata.merge_response_code(edns.ttl.to_be_bytes()[0]);
    }
    Some(Response { answers, additionals, header })
}

/// Moves past a record, and returns a decoder at its start. None if its end is unknown.
fn skip_record<'a>(decoder: &mut BinDecoder<'a>) -> Option<BinDecoder<'a>> {
    let start = decoder.clone(decoder.index().try_into().ok()?);
    Name::read(decoder).ok()?;
    decoder.read_slice(RECORD_FIELDS_BYTES).ok()?;
    let length = decoder.read_u16().ok()?.unverified();
    decoder.read_slice(length.into()).ok()?;
    Some(start)
}

fn decode_record(mut decoder: BinDecoder<'_>) -> Option<Record> {
    let lacks_data = |it: &Record| matches!(it.data, RData::Update0(kind) if kind != RecordType::OPT);
    Record::read(&mut decoder).ok().filter(|record| !lacks_data(record))
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    fn query_for(name: &str) -> Message {
        let mut query = edns_query(&Query::query(Name::from_ascii(name).unwrap(), RecordType::A));
        query.metadata.id = 1;
        query
    }

    fn response_for(name: &str) -> Message {
        let mut response = query_for(name);
        response.metadata.message_type = MessageType::Response;
        response
    }

    fn read(message: &Message) -> Option<Response> {
        response_to(&query_for("a."), &message.to_vec().unwrap())
    }

    #[test]
    fn only_a_packet_with_the_id_and_the_question_is_a_response() {
        assert!(read(&response_for("A.")).is_some());
        assert!(read(&response_for("b.")).is_none());
        assert!(read(&query_for("a.")).is_none());
        let mut other = response_for("a.");
        other.metadata.id = 2;
        assert!(read(&other).is_none());
    }

    #[test]
    fn a_packet_without_the_question_can_only_report_a_failure() {
        use ResponseCode::{FormErr, NXDomain, NoError, Refused, ServFail};
        let cases = [
            (NXDomain, false, None),
            (NoError, false, None),
            (NXDomain, true, Some(ServFail)),
            (Refused, false, Some(Refused)),
            (FormErr, false, Some(FormErr)),
        ];
        for (code, is_truncated, expected) in cases {
            let mut response = response_for("a.");
            response.queries.clear();
            response.metadata.response_code = code;
            response.metadata.truncation = is_truncated;
            assert_eq!(read(&response).as_ref().map(Response::code), expected);
        }
    }

    #[test]
    fn edns_extends_the_response_code() {
        let mut response = response_for("a.");
        response.metadata.response_code = ResponseCode::BADCOOKIE;
        assert_eq!(read(&response).unwrap().code(), ResponseCode::BADCOOKIE);
    }

    #[test]
    fn no_flaw_after_the_answers_discards_them() {
        let record = Record::from_rdata(Name::from_ascii("a.").unwrap(), 0, RData::A(Ipv4Addr::LOCALHOST.into()));
        let mut response = response_for("a.");
        response.edns = None;
        response.add_answer(record.clone());
        let answers_end = response.to_vec().unwrap().len();
        response.add_authority(record.clone());
        response.add_additional(record);
        let whole = response.to_vec().unwrap();
        let query = query_for("a.");
        for at in answers_end..whole.len() {
            let changed = (0..=u8::MAX).map(|byte| [&whole[..at], &[byte], &whole[at + 1..]].concat());
            for packet in changed.chain([whole[..at].to_vec()]) {
                assert_eq!(response_to(&query, &packet).unwrap().answers, response.answers);
            }
        }
        assert!(response_to(&query, &whole[..answers_end - 1]).unwrap().has_unreadable_answers());
    }
}
