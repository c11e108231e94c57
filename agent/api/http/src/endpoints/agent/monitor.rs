//! `/v1/agent/monitor`: streams the agent's log until the client disconnects or the agent shuts down.

use agent_runtime::clock;
use agent_telemetry::logs::{LogLine, Subscription};
use axum::body::{Body, Bytes};
use axum::response::Response;
use futures_util::stream;
use shared_events::Level;
use tokio::time::sleep_until;
use tokio_util::sync::CancellationToken;

use super::event_access::StreamAccess;
use crate::handler::error::{Error, ErrorResponse};
use crate::handler::request::ApiRequest;

pub(crate) async fn monitor(request: ApiRequest) -> Result<Response, ErrorResponse> {
    let name = request.params.non_empty("loglevel").unwrap_or("INFO");
    let level: Level = name.parse().map_err(|()| Error::UnknownLogLevel(name.to_owned()))?;
    let tail = LogStream {
        lines: request.context.monitoring.logs.subscribe(level),
        stop: request.stop.clone(),
        access: request.stream_access().await?,
        as_json: request.params.has("logjson"),
    };
    let body = stream::unfold(tail, |mut tail| async move {
        let chunk = tail.next().await?;
        Some((Ok::<_, std::convert::Infallible>(chunk), tail))
    });
    Ok(Response::new(Body::from_stream(body)))
}

struct LogStream {
    lines: Subscription,
    stop: CancellationToken,
    access: StreamAccess,
    as_json: bool,
}

impl LogStream {
    /// The next line, preceded by a warning if lines were dropped because the client is too slow.
    async fn next(&mut self) -> Option<Bytes> {
        let line = loop {
            if !self.access.is_valid().await {
                return None;
            }
            tokio::select! {
                line = self.lines.next() => break line?,
                () = self.stop.cancelled() => return None,
                () = sleep_until(self.access.next_check()) => {}
            }
        };
        let mut text = String::new();
        let dropped = self.lines.dropped();
        if dropped > 0 {
            ::metrics::counter!("quorate.http.monitor_dropped").increment(dropped);
            self.push_line(
                &mut text,
                &LogLine::new(
                    clock::wall(),
                    Level::Warn,
                    "agent",
                    format!("Dropped {dropped} logs during monitor request"),
                ),
            );
        }
        self.push_line(&mut text, &line);
        Some(Bytes::from(text))
    }

    fn push_line(&self, text: &mut String, line: &LogLine) {
        if self.as_json {
            text.push_str(&line.to_json());
        } else {
            text.push_str(&line.to_string());
        }
        text.push('\n');
    }
}
