//! The child process with the isolated agent. The agent is reachable only through its pipes, and ends when they close.

use std::io;
use std::process::Stdio;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde_json::Value;
use shared_api::sandbox::{ARGUMENT, Failure, Head, NO_AGENT, Request};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};
use tokio::sync::Mutex;
use tokio::time::timeout;

use crate::Error;

/// The time limit for one response of the sandbox. It is long because restoring the largest snapshot takes minutes.
const RESPONSE_LIMIT: Duration = Duration::from_secs(900);
const EXIT_LIMIT: Duration = Duration::from_secs(5);

pub(crate) struct Sandbox {
    child: Child,
    /// The pipes to the child. The lock is held from a request until its response, so that calls do not interleave.
    pipes: Mutex<(ChildStdin, BufReader<ChildStdout>)>,
}

impl Sandbox {
    pub(crate) async fn start() -> Result<Self, Error> {
        let mut command = Command::new(std::env::current_exe()?);
        command.arg(ARGUMENT).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut child = command.kill_on_drop(true).spawn()?;
        let pipes = child.stdin.take().zip(child.stdout.take().map(BufReader::new));
        let pipes = Mutex::new(pipes.ok_or_else(|| io::Error::from(io::ErrorKind::BrokenPipe))?);
        let mut sandbox = Self { child, pipes };
        let Err(error) = sandbox.ask::<()>(Request::Ping).await else { return Ok(sandbox) };
        match timeout(EXIT_LIMIT, sandbox.child.wait()).await {
            Ok(Ok(status)) if status.code() == Some(NO_AGENT.into()) => Err(Error::NoAgent),
            _ => Err(error),
        }
    }

    /// Sends a request without a body to the sandbox, and decodes its reply.
    pub(crate) async fn ask<T: DeserializeOwned>(&self, request: Request) -> Result<T, Error> {
        Ok(self.call(request, &[]).await?.0)
    }

    pub(crate) async fn call<T: DeserializeOwned>(&self, request: Request, body: &[u8]) -> Result<(T, Vec<u8>), Error> {
        let (message, body) =
            timeout(RESPONSE_LIMIT, self.exchange(request, body)).await.map_err(io::Error::from)??;
        match message {
            Ok(value) => Ok((serde_json::from_value(value).map_err(io::Error::from)?, body)),
            Err(Failure::StateRefused(reason)) => Err(Error::StateRefused(reason)),
            Err(Failure::Other(reason)) => Err(Error::Sandbox(reason)),
        }
    }

    async fn exchange(&self, message: Request, body: &[u8]) -> io::Result<(Result<Value, Failure>, Vec<u8>)> {
        let head = serde_json::to_vec(&Head { message, body_bytes: body.len() })?;
        let mut pipes = self.pipes.lock().await;
        let (input, output) = &mut *pipes;
        input.write_all(&[&head[..], b"\n", body].concat()).await?;
        input.flush().await?;
        let mut line = String::new();
        if output.read_line(&mut line).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let head: Head<_> = serde_json::from_str(&line)?;
        let mut body = vec![0; head.body_bytes];
        output.read_exact(&mut body).await?;
        Ok((head.message, body))
    }
}
