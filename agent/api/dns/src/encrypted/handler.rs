//! The request handler for hickory-server, which passes on the queries of DNS over TLS and HTTPS.

use async_trait::async_trait;
use hickory_net::runtime::Time;
use hickory_proto::op::{Header, HeaderCounts, Message, ResponseCode};
use hickory_server::server::{Request, RequestHandler, ResponseHandler, ResponseInfo};
use hickory_server::zone_handler::MessageResponseBuilder;

use crate::handle::Handle;
use crate::wire::Transport;

#[async_trait]
impl RequestHandler for Handle {
    async fn handle_request<R: ResponseHandler, T: Time>(&self, request: &Request, mut replies: R) -> ResponseInfo {
        let transport = if request.protocol().is_datagram() { Transport::Udp } else { Transport::Tcp };
        let unanswered = ResponseInfo::from(Header { metadata: request.metadata, counts: HeaderCounts::default() });
        let response = match self.responder.parse(request.as_slice()) {
            Ok(query) => self.responder.respond(&query, request.src(), transport).await,
            Err(Some(rejection)) => rejection.to_vec(),
            Err(None) => return unanswered,
        };
        // The response is decoded again, because hickory takes records and encodes them itself. A recursor's response
        // may have records that hickory cannot read.
        let sent = match Message::from_vec(&response) {
            Ok(Message { metadata, answers, authorities, additionals, edns, .. }) => {
                let mut builder = MessageResponseBuilder::from_message_request(request);
                if let Some(edns) = &edns {
                    builder.edns(edns);
                }
                replies.send_response(builder.build(metadata, &answers, &authorities, [], &additionals)).await
            }
            Err(_) => {
                let builder = MessageResponseBuilder::from_message_request(request);
                replies.send_response(builder.error_msg(&request.metadata, ResponseCode::ServFail)).await
            }
        };
        // Sending fails only if the client has gone.
        sent.unwrap_or(unanswered)
    }
}
