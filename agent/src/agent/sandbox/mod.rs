//! The isolated agent of `console migrate --check`: a server in memory that answers over standard input and output.
//!
//! The sandbox opens no socket and writes no file. It has no gossip pool, leader duties, anti-entropy, checks or
//! watches, so its state stays that of the snapshot. `shared_api::sandbox` has the messages.

mod inventory;
mod server;

use std::io::{self, BufRead, Write};
use std::process::ExitCode;
use std::sync::mpsc;

use agent_runtime::clock;
use agent_snapshots::STATE_BYTES_MAX;
use rustix::process::{Resource, Rlimit, setrlimit};
use serde_json::{Value, json};
use shared_api::sandbox::{Failure, Head, Inventory, Request};
use tokio::runtime::Runtime;

use self::server::Server;

#[derive(Debug, thiserror::Error)]
enum Error {
    #[error("{}", .0.plain())]
    Config(agent_config::Errors),
    #[error(transparent)]
    Start(#[from] super::error::StartError),
    #[error(transparent)]
    Archive(#[from] shared_snapshot::Error),
    #[error(transparent)]
    Restore(#[from] agent_backend::Error),
    #[error("the snapshot has more than {STATE_BYTES_MAX} bytes")]
    TooLarge,
    #[error("a query came before the snapshot")]
    NotStarted,
    #[error("build the request")]
    Request(#[from] axum::http::Error),
    #[error("read the response")]
    Response(#[from] axum::Error),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        use shared_snapshot::Error::{State, TooLarge, Version};
        let text = shared_text::error::chain(&error);
        match error {
            Error::Archive(State(_) | TooLarge { .. } | Version(_))
            | Error::Restore(agent_backend::Error::Refused(_))
            | Error::TooLarge => Self::StateRefused(text),
            _ => Self::Other(text),
        }
    }
}

/// Answers requests until standard input ends, as it does when the console is killed.
pub fn run() -> ExitCode {
    crate::panic_hook::install();
    // Disable core dumps, which would put the snapshot's state on disk.
    if setrlimit(Resource::Core, Rlimit { current: Some(0), maximum: Some(0) }).is_err() {
        return ExitCode::FAILURE;
    }
    // Read and serve on separate threads. The process ends as soon as either thread does, so that a long restore does
    // not outlast the console.
    let (requests, received) = mpsc::sync_channel(1);
    let (input_open, input_ended) = tokio::sync::oneshot::channel::<()>();
    let (serving, serving_ended) = tokio::sync::oneshot::channel::<()>();
    let Ok(runtime) = Runtime::new() else { return ExitCode::FAILURE };
    let handle = runtime.handle().clone();
    std::thread::spawn(move || {
        while read(&mut io::stdin().lock()).is_ok_and(|request| requests.send(request).is_ok()) {}
        drop(input_open);
    });
    std::thread::spawn(move || {
        let _ = handle.block_on(serve(received));
        drop(serving);
    });
    runtime.block_on(futures_util::future::select(input_ended, serving_ended));
    runtime.shutdown_background();
    ExitCode::SUCCESS
}

fn read(input: &mut impl BufRead) -> io::Result<(Request, Vec<u8>)> {
    let mut line = String::new();
    input.read_line(&mut line)?;
    let head: Head<Request> = serde_json::from_str(&line)?;
    let mut body = vec![0; head.body_bytes];
    input.read_exact(&mut body)?;
    Ok((head.message, body))
}

/// Answers the console's requests in order. Runs on a thread of its own, and so may block.
async fn serve(requests: mpsc::Receiver<(Request, Vec<u8>)>) -> io::Result<()> {
    let mut sandbox = Sandbox::default();
    for (request, body) in requests {
        let (message, body) = match sandbox.respond(request, body).await {
            Ok((value, body)) => (Ok(value), body),
            Err(error) => (Err(Failure::from(error)), Vec::new()),
        };
        let mut output = io::stdout().lock();
        writeln!(output, "{}", serde_json::to_string(&Head { message, body_bytes: body.len() })?)?;
        output.write_all(&body)?;
        output.flush()?;
    }
    Ok(())
}

#[derive(Default)]
struct Sandbox {
    archive: Vec<u8>,
    server: Option<Server>,
}

impl Sandbox {
    async fn respond(&mut self, request: Request, body: Vec<u8>) -> Result<(Value, Vec<u8>), Error> {
        let value = match request {
            Request::Ping => Value::Null,
            Request::ReviewFiles(paths) => json!(agent_config::review_files(&paths).map_err(Error::Config)?),
            Request::ReviewSettings(settings) => json!(agent_config::review_settings(&settings)),
            Request::Append => {
                if (self.archive.len() + body.len()) as u64 > STATE_BYTES_MAX {
                    return Err(Error::TooLarge);
                }
                self.archive.extend(body);
                Value::Null
            }
            Request::Start { settings, token } => {
                let archive = std::mem::take(&mut self.archive);
                let server = self.server.insert(Server::start(&settings).await?);
                let began = clock::now();
                let contents = server.restore(&archive).await?;
                let restore_time = clock::now().since(began);
                let inventory =
                    Inventory { restore_time, ..inventory::read(&archive, &contents, &token, server.has_ca_key())? };
                if !inventory.has_token {
                    server.add_management_token(&token).await?;
                }
                json!(inventory)
            }
            Request::Http { target, token } => {
                let (status, body) = self.server()?.http(&target, &token, body).await?;
                return Ok((status.into(), body));
            }
            Request::Dns { token } => return Ok((Value::Null, self.server()?.dns(&token, &body).await)),
        };
        Ok((value, Vec::new()))
    }

    fn server(&self) -> Result<&Server, Error> {
        self.server.as_ref().ok_or(Error::NotStarted)
    }
}
