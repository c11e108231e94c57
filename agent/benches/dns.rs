//! Compares two UDP loops in front of the same responder, ours and that of hickory-server:
//! `cargo bench -p agent --bench dns`. Needs `dnsperf`.
//!
//! Prints the queries per second, which depend on everything that runs on the machine, and the CPU time of the server
//! for each query, which does not.

#![expect(clippy::print_stdout, reason = "its result is what it prints")]

#[path = "../tests/it/support/in_memory.rs"]
mod in_memory;

use std::net::{Ipv4Addr, SocketAddr};
use std::process::Command as Process;
use std::time::Duration;

use agent_backend::Backend;
use agent_dns::{Context, Sockets};
use agent_prepared_query::PreparedQueries;
use agent_runtime::tasks::Tasks;
use agent_store::command::{Command, NodeFields, Registration, ServiceFields};
use hickory_server::Server;
use socket2::{Domain, Socket, Type};
use tokio::net::UdpSocket;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const QUESTIONS: &str =
    "web.service.consul A\nweb.service.consul SRV\nnode-1.node.consul A\nmissing.service.consul A\n";
const INSTANCES: u8 = 5;
const ROUNDS: usize = 3;
const SECONDS: &str = "5";

async fn backend(tasks: &Tasks) -> Backend {
    let backend = in_memory::server(tasks).await;
    for at in 1..=INSTANCES {
        let node = NodeFields {
            name: format!("node-{at}"),
            address: format!("10.0.0.{at}"),
            datacenter: "dc1".to_owned(),
            ..NodeFields::default()
        };
        let service = ServiceFields {
            id: "web".to_owned(),
            name: "web".to_owned(),
            port: 80,
            weights: (1, 1),
            ..ServiceFields::default()
        };
        let registration = Registration { node, service: Some(service), ..Registration::default() };
        backend.write(Command::Register(Box::new(registration))).await.expect("registered");
    }
    backend
}

/// A socket for each core on one port, as [`Sockets`] has them.
fn shared_sockets() -> std::io::Result<Vec<UdpSocket>> {
    let mut address = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let mut sockets = Vec::new();
    for _ in 0..cores {
        let socket = Socket::new(Domain::IPV4, Type::DGRAM, None)?;
        socket.set_reuse_port(true)?;
        socket.set_nonblocking(true)?;
        socket.bind(&address.into())?;
        let socket = UdpSocket::from_std(socket.into())?;
        address = socket.local_addr()?;
        sockets.push(socket);
    }
    Ok(sockets)
}

/// Returns the CPU time of this process.
fn spent() -> Duration {
    let spent = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
    Duration::try_from(spent).unwrap_or_default()
}

/// The number after a label in the output of `dnsperf`.
fn figure(output: &str, label: &str) -> f64 {
    let line = output.lines().find_map(|line| line.trim().strip_prefix(label)).unwrap_or_default();
    line.split_whitespace().next().and_then(|word| word.parse().ok()).unwrap_or(0.0)
}

fn measure(name: &str, port: u16, questions: &std::path::Path) -> std::io::Result<()> {
    let before = spent();
    let output = Process::new("dnsperf")
        .args(["-s", "127.0.0.1", "-p", &port.to_string(), "-l", SECONDS, "-c", "8", "-q", "64", "-d"])
        .arg(questions)
        .output()?;
    let taken = spent() - before;
    let output = String::from_utf8_lossy(&output.stdout).into_owned();
    let (completed, rate) = (figure(&output, "Queries completed:"), figure(&output, "Queries per second:"));
    let lost = figure(&output, "Queries lost:");
    let each = taken.as_secs_f64() * 1e6 / completed.max(1.0);
    println!("{name:>8}: {rate:>9.0} queries/s, {each:>5.1} us of CPU time each, {lost} lost");
    Ok(())
}

#[tokio::main]
async fn main() -> std::io::Result<()> {
    let tasks = Tasks::new();
    let backend = backend(&tasks).await;
    let prepared_queries = PreparedQueries { backend: backend.clone(), lan: None, node_name: "bench".to_owned() };
    let settings = agent_config::Dns::default();
    let context = Context { backend, prepared_queries, settings, recursors: Vec::new(), datacenter: "dc1".to_owned() };
    let ours = Sockets::bind((Ipv4Addr::LOCALHOST, 0).into()).await.map_err(|(_, error)| error)?;
    let our_port = ours.local_addr().port();
    let handle = agent_dns::serve(ours, context, &tasks);
    let mut hickory = Server::new(handle);
    let sockets = shared_sockets()?;
    let its_port = sockets[0].local_addr()?.port();
    sockets.into_iter().for_each(|socket| hickory.register_socket(socket));
    let questions = std::env::temp_dir().join(format!("questions-{}", std::process::id()));
    std::fs::write(&questions, QUESTIONS)?;
    for _ in 0..ROUNDS {
        for (name, port) in [("ours", our_port), ("hickory", its_port)] {
            let questions = questions.clone();
            let measured = tokio::task::spawn_blocking(move || measure(name, port, &questions)).await?;
            if measured.is_err_and(|error| error.kind() == std::io::ErrorKind::NotFound) {
                println!("did not run: no dnsperf");
                return std::fs::remove_file(std::env::temp_dir().join(format!("questions-{}", std::process::id())));
            }
        }
    }
    std::fs::remove_file(&questions)
}
