//! The metrics `consul.grpc.server.*`.

use super::connection::Decrement;
use super::grpc::Api;

/// Counts a gRPC connection, which stays in the gauge of open connections until the returned guard is dropped.
pub(super) fn count_connection(api: Api) -> Decrement {
    metrics::counter!("consul.grpc.server.connection.count", "server_type" => server_type(api)).increment(1);
    let open = metrics::gauge!("consul.grpc.server.connections", "server_type" => server_type(api));
    open.increment(1.0);
    Decrement(open)
}

/// Counts a gRPC request. A stream stays in the gauge of open streams until the returned guard is dropped.
pub(super) fn count_request(api: Api, is_stream: bool) -> Option<Decrement> {
    metrics::counter!("consul.grpc.server.request.count", "server_type" => server_type(api)).increment(1);
    if !is_stream {
        return None;
    }
    metrics::counter!("consul.grpc.server.stream.count", "server_type" => server_type(api)).increment(1);
    let open = metrics::gauge!("consul.grpc.server.streams", "server_type" => server_type(api));
    open.increment(1.0);
    Some(Decrement(open))
}

fn server_type(api: Api) -> &'static str {
    match api {
        Api::Internal => "internal",
        Api::Public(_) => "external",
    }
}
