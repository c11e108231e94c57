//! `provider=k8s`: pods that match a selector.

mod access;
mod kubeconfig;

use serde_json::Value;
use shared_go::addr;

use super::context::Context;
use super::error::Error;
use super::http::{Request, items, query, string};

/// The annotation of a pod that has the name or the number of the port to join.
const PORT_ANNOTATION: &str = "consul.hashicorp.com/auto-join-port";
const PAGE: &str = "100";

pub(super) async fn find(context: &Context<'_>) -> Result<Vec<String>, Error> {
    let access = access::find(context).await?;
    let context = context.with_tls(access.tls);
    let is_host = context.is_on("host_network");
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
        let pods = items(json, "/items").iter().filter(|pod| is_ready(pod));
        (pods.filter_map(|pod| address(pod, is_host)).collect(), string(json, "/metadata/continue"))
    };
    context.http.pages(String::new(), request, |_, answer| Ok(read(&answer.json()?))).await
}

/// Whether a pod is ready. Consul: a pod without the condition `Ready` counts as ready.
fn is_ready(pod: &Value) -> bool {
    let is_unready = |condition: &Value| condition["type"] == "Ready" && condition["status"] != "True";
    pod["status"]["phase"] == "Running" && !items(pod, "/status/conditions").iter().any(is_unready)
}

/// The address to join, with a port if the pod names one. None if the pod has no such address or port.
fn address(pod: &Value, is_host: bool) -> Option<String> {
    let ip = string(pod, if is_host { "/status/hostIP" } else { "/status/podIP" })?;
    let Some(name) = pod["metadata"]["annotations"][PORT_ANNOTATION].as_str().filter(|name| !name.is_empty()) else {
        return Some(ip);
    };
    let mut ports = items(pod, "/spec/containers").iter().flat_map(|container| items(container, "/ports"));
    let named = ports.find(|port| port["name"] == name);
    let port = match named {
        Some(port) => {
            port[if is_host { "hostPort" } else { "containerPort" }].as_u64().and_then(|port| u16::try_from(port).ok())
        }
        None => name.parse().ok(),
    };
    port.filter(|port| *port > 0).map(|port| addr::host_port(&ip, port))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn pods_name_their_port() {
        let check = |annotation: &str, is_host: bool, expected: Option<&str>| {
            let pod = json!({
                "metadata": { "annotations": { PORT_ANNOTATION: annotation } },
                "spec": { "containers": [{ "ports": [
                    { "name": "serf", "containerPort": 8301, "hostPort": 9301 },
                    { "name": "inner", "containerPort": 8302 },
                ] }] },
                "status": { "podIP": "10.1.0.1", "hostIP": "10.0.0.1" },
            });
            assert_eq!(address(&pod, is_host).as_deref(), expected, "{annotation}");
        };
        check("", false, Some("10.1.0.1"));
        check("", true, Some("10.0.0.1"));
        check("8400", false, Some("10.1.0.1:8400"));
        check("serf", false, Some("10.1.0.1:8301"));
        check("serf", true, Some("10.0.0.1:9301"));
        check("inner", true, None);
        check("none", false, None);
    }
}
