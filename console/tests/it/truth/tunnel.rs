//! A tunnel between the console and its agent, which the history can cut.

use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

use agent_launcher::forward;

pub(super) struct Tunnel {
    pub(super) address: String,
    /// The console's connections; `None` while the tunnel is cut.
    connections: Arc<Mutex<Option<Vec<Arc<TcpStream>>>>>,
}

impl Tunnel {
    pub(super) fn to(agent: String) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = listener.local_addr().expect("its address").to_string();
        let connections = Arc::new(Mutex::new(Some(Vec::new())));
        let shared = Arc::clone(&connections);
        thread::spawn(move || {
            for console in listener.incoming().flatten().map(Arc::new) {
                let Ok(agent) = TcpStream::connect(&agent).map(Arc::new) else { continue };
                if let Some(connections) = shared.lock().expect("no panic").as_mut() {
                    connections.push(Arc::clone(&console));
                    connect(Arc::clone(&console), Arc::clone(&agent));
                    connect(agent, console);
                }
            }
        });
        Self { address, connections }
    }

    pub(super) fn cut(&self) {
        let connections = self.connections.lock().expect("no panic").take();
        // The errors are ignored, because a connection may have ended already.
        connections.iter().flatten().for_each(|connection| drop(connection.shutdown(Shutdown::Both)));
    }

    pub(super) fn mend(&self) {
        self.connections.lock().expect("no panic").get_or_insert_default();
    }
}

fn connect(from: Arc<TcpStream>, to: Arc<TcpStream>) {
    thread::spawn(move || forward(&*from, &to));
}
