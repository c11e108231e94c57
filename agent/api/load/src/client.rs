//! One simulated client: the calls of Consul 1.8.7 in their order and rhythm. It is not in the gossip pool.

use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use agent_runtime::clock;
use futures_util::future::try_join4;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio::time::sleep;
use tokio_yamux::Control;

use crate::connection::{Calls, Program, subscribe, with_connection};
use crate::{COMMON, INSTANCES_PER_NODE, INSTANCES_PER_SERVICE, Shared};

/// An order to a client: the check status to set for its last instance.
pub(crate) type Order = &'static str;

pub(crate) struct Client {
    number: u32,
    shared: Arc<Shared>,
}

impl Client {
    pub(crate) fn new(number: u32, shared: &Arc<Shared>) -> Self {
        Self { number, shared: Arc::clone(shared) }
    }

    pub(crate) fn address(&self) -> Ipv4Addr {
        Ipv4Addr::from_bits(Ipv4Addr::new(127, 254, 0, 1).to_bits() + self.number)
    }

    fn node(&self) -> String {
        format!("client-{:05}", self.number)
    }

    /// Returns the service of one of this node's instances. The first instance of every node belongs to the same
    /// service; the others share a service with neighbouring nodes.
    fn service(&self, instance: u32) -> String {
        match instance {
            0 => "exporter".to_owned(),
            _ => format!("service-{}-{instance}", self.number / INSTANCES_PER_SERVICE),
        }
    }

    pub(crate) fn registration(&self, instance: Option<(&str, &str)>) -> Value {
        let address = self.address().to_string();
        let node = self.node();
        let mut call = json!({
            "Datacenter": "dc1", "ID": format!("{:08x}-0000-4000-8000-000000000000", self.number), "Node": node,
            "Address": address, "TaggedAddresses": {"lan": address, "wan": address},
            "NodeMeta": {"consul-network-segment": ""}, "SkipNodeUpdate": instance.is_some(),
        });
        if let Some((name, status)) = instance {
            call["Service"] = json!({"ID": name, "Service": name, "Port": 80, "Weights": {"Passing": 1, "Warning": 1}});
            call["Check"] = json!({
                "Node": node, "CheckID": format!("service:{name}"), "Name": "up", "Status": status,
                "Output": "HTTP GET: 200 OK", "ServiceID": name, "ServiceName": name,
            });
        }
        call
    }

    /// Runs the client. After each failure it connects to the next server.
    pub(crate) async fn run(self, mut orders: mpsc::Receiver<Order>) {
        let mut rng = SmallRng::seed_from_u64(self.number.into());
        let mut registered = 0;
        for turn in self.number..=u32::MAX {
            let registered = &mut registered;
            let orders = &mut orders;
            let seed = rng.random();
            let server = self.shared.server(turn);
            self.shared.failed(
                self.number,
                with_connection(self.address(), server, |it| self.serve(it, registered, orders, seed)).await,
            );
            sleep(Duration::from_secs_f64(rng.random_range(0.5..1.5))).await;
        }
    }

    /// Runs a client that registers nothing and only watches `service`: by the streaming subscription of the given
    /// program, or else by blocking queries.
    pub(crate) async fn follow(self, service: &str, subscription: Option<Program>) {
        let mut rng = SmallRng::seed_from_u64(self.number.into());
        for turn in self.number..=u32::MAX {
            let server = self.shared.server(turn);
            let report = || self.shared.arrived(self.number, true);
            let client = &self;
            let poll = |control| async move { client.watch(&control, service).await };
            let result = match subscription {
                Some(program) => subscribe(program, self.address(), server, service, report).await,
                None => with_connection(self.address(), server, poll).await,
            };
            self.shared.failed(self.number, result);
            sleep(Duration::from_secs_f64(rng.random_range(0.5..1.5))).await;
        }
    }

    async fn sync(&self, calls: &mut Calls) -> io::Result<()> {
        let own =
            json!({"Datacenter": "dc1", "Node": self.node(), "AllowStale": true, "MaxStaleDuration": 2_000_000_000});
        calls.call("Catalog.NodeServiceList", &own).await?;
        calls.call("Health.NodeChecks", &own).await.map(drop)
    }

    /// Registers, watches and takes orders on one connection. `registered` counts the records that the servers have
    /// acknowledged: the node, then its instances.
    async fn serve(
        &self,
        control: Control,
        registered: &mut u32,
        orders: &mut mpsc::Receiver<Order>,
        seed: u64,
    ) -> io::Result<()> {
        let mut calls = Calls::open(&control).await?;
        self.sync(&mut calls).await?;
        while *registered <= INSTANCES_PER_NODE {
            let name = registered.checked_sub(1).map(|instance| self.service(instance));
            calls.call("Catalog.Register", &self.registration(name.as_deref().map(|it| (it, "passing")))).await?;
            *registered += 1;
        }
        self.shared.synced(self.number);
        let _ = self.shared.is_watching.subscribe().wait_for(|it| *it).await;
        // Choose the second service to watch so that each service has about five watchers.
        let own = self.service(1 + self.number % (INSTANCES_PER_NODE - 1));
        let last = self.service(INSTANCES_PER_NODE - 1);
        let obey = async {
            while let Some(status) = orders.recv().await {
                calls.call("Catalog.Register", &self.registration(Some((&last, status)))).await?;
                self.shared.synced(self.number);
            }
            Ok(())
        };
        let common = self.watch(&control, COMMON);
        let own = self.watch(&control, &own);
        try_join4(common, own, obey, self.idle(&control, seed)).await.map(drop)
    }

    /// Watches a service as consul-template does: with stale blocking queries, each sent as soon as the last returns.
    async fn watch(&self, control: &Control, service: &str) -> io::Result<()> {
        let mut calls = Calls::open(control).await?;
        let mut index = 0;
        loop {
            let query = json!({
                "Datacenter": "dc1", "ServiceName": service, "AllowStale": true, "MinQueryIndex": index,
                "MaxQueryTime": 600_000_000_000_u64,
            });
            let now = calls.call("Health.ServiceNodes", &query).await?;
            self.shared.seen.lock().replies += 1;
            if std::mem::replace(&mut index, now) != now {
                self.shared.arrived(self.number, service == COMMON);
            }
        }
    }

    /// Sends an idle client's periodic calls: coordinate updates, full syncs and pings. As in Consul, the pauses
    /// between coordinate updates and between full syncs grow with the size of the pool.
    async fn idle(&self, control: &Control, seed: u64) -> io::Result<()> {
        let count = f64::from(self.shared.count);
        let coordinate = (count / 64.0).max(15.0);
        let scale = (count.log2() - 7.0).ceil().max(0.0) + 1.0;
        let pauses = [coordinate..2.0 * coordinate, 60.0..60.0 + 60.0 * scale, 120.0..180.0];
        let mut rng = SmallRng::seed_from_u64(seed);
        let after = |seconds: f64| clock::now() + Duration::from_secs_f64(seconds / self.shared.speed);
        // Start each periodic call at a random point of its interval, so that the clients do not act in step.
        let mut due = pauses.clone().map(|pause| after(rng.random_range(0.0..f64::midpoint(pause.start, pause.end))));
        let mut calls = Calls::open(control).await?;
        loop {
            let next = (0..due.len()).min_by_key(|at| due[*at]).unwrap_or(0);
            sleep(due[next].since(clock::now())).await;
            due[next] = after(rng.random_range(pauses[next].clone()));
            let coord = json!({"Vec": vec![0.0; 8], "Error": 1.5, "Adjustment": 0.0, "Height": 1e-5});
            let update = json!({"Datacenter": "dc1", "Node": self.node(), "Coord": coord});
            match next {
                0 => drop(calls.call("Coordinate.Update", &update).await?),
                1 => self.sync(&mut calls).await?,
                _ => drop(calls.call("Status.Ping", &json!({})).await?),
            }
        }
    }
}
