//! `provider=k8s`: pods that match a selector.

mod access;
mod kubeconfig;

use serde_json::Value;
use shared_go::addr;

use super::candidate::{Candidate, Skip};
use super::context::Context;
use super::error::Error;
use super::http::{Request, items, query, string};

/// The annotation of a pod that has the name or the number of the port to join.
const PORT_ANNOTATION: &str = "consul.hashicorp.com/auto-join-port";
const PAGE: &str = "100";

pub(super) async fn find(context: &Context<'_>) -> Result<Vec<Candidate>, Error> {
    let access = access::find(context).await?;
    let context = context.with_tls(access.tls);
    let is_host = context.is_on("host_network")?;
    let list = format!("{}/api/v1/namespaces/{}/pods", access.server, context.text("namespace"));
    let request = |position: &String| {
        let mut pairs = vec![("limit", PAGE)];
        let selectors = [("labelSelector", "label_selector"), ("fieldSelector", "field_selector")];
        pairs.extend(selectors.iter().filter_map(|(name, argument)| Some((*name, context.get(argument)?))));
        if !position.is_empty() {
            pairs.push(("continue", position));
        }
        let request = Request::get("k8s list pods", format!("{list}?{}", query(&pairs)));
        let request = request.advice("the service account needs permission to list pods in this namespace");
        access.authorization.iter().fold(request, |request, value| request.header("authorization", value))
    };
    let read = |json: &Value| {
        let pods = items(json, "/items").iter().map(|pod| candidate(pod, is_host));
        (pods.collect(), string(json, "/metadata/continue"))
    };
    context.http.pages(String::new(), request, |_, answer| Ok(read(&answer.json()?))).await
}

/// Consul: a running pod without the condition `Ready` counts as ready.
fn candidate(pod: &Value, is_host: bool) -> Candidate {
    let is_unready = |condition: &Value| condition["type"] == "Ready" && condition["status"] != "True";
    let is_ready = !items(pod, "/status/conditions").iter().any(is_unready);
    let is_running = pod["status"]["phase"] == "Running";
    with_port(pod, is_host).only_if(is_ready, Skip::NotReady).only_if(is_running, Skip::NotRunning)
}

/// The address to join, with a port if the pod names one.
fn with_port(pod: &Value, is_host: bool) -> Candidate {
    let ip = string(pod, if is_host { "/status/hostIP" } else { "/status/podIP" });
    let Some(name) = pod["metadata"]["annotations"][PORT_ANNOTATION].as_str().filter(|name| !name.is_empty()) else {
        return Candidate::at(ip);
    };
    let mut ports = items(pod, "/spec/containers").iter().flat_map(|container| items(container, "/ports"));
    let named = ports.find(|port| port["name"] == name);
    let port = match named {
        Some(port) => {
            port[if is_host { "hostPort" } else { "containerPort" }].as_u64().and_then(|port| u16::try_from(port).ok())
        }
        None => name.parse().ok(),
    };
    match port.filter(|port| *port > 0) {
        Some(port) => Candidate::at(ip.map(|ip| addr::host_port(&ip, port))),
        None => Candidate::skipped(Skip::NoPort),
    }
}
