//! `provider=vsphere`: virtual machines with a tag, with the addresses that VMware Tools report.

use std::net::IpAddr;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use reqwest::Method;
use serde_json::{Value, json};

use super::candidate::{Candidate, Skip};
use super::context::Context;
use super::error::{Error, HttpError};
use super::http::{Request, Tls, items, string};

/// A session of the REST API.
struct Session<'a> {
    context: &'a Context<'a>,
    url: String,
    id: String,
}

pub(super) async fn find(context: &Context<'_>) -> Result<Vec<Candidate>, Error> {
    let context = &context.with_tls(Tls { is_insecure: context.is_on("insecure_ssl")?, ..Tls::default() });
    let url = context.url("host", "https")?;
    let login =
        format!("Basic {}", STANDARD.encode(format!("{}:{}", context.need("user")?, context.need("password")?)));
    let request = || {
        Request::post("the vSphere login", format!("{url}/api/session"), "application/json", String::new())
            .header("authorization", &login)
    };
    let id = context.http.send(request).await?.json()?;
    let id = id.as_str().ok_or(Error::IncompleteResponse { call: "the vSphere login", field: "session" })?.to_owned();
    let session = Session { context, url, id };
    let found = session.find().await;
    // Close the session, because vSphere limits their number and each attempt to join opens one.
    let _ = session.request(Method::DELETE, "close session", "/session", None).await;
    found
}

impl Session<'_> {
    async fn find(&self) -> Result<Vec<Candidate>, Error> {
        let category = self.context.need("category_name")?;
        let tag = self.context.need("tag_name")?;
        let categories = self.get("list categories", "/cis/tagging/category").await?;
        let category_id = self.named(&categories, "/cis/tagging/category", category).await?;
        let category_id = category_id.ok_or_else(|| Error::VsphereUnknownCategory(category.to_owned()))?;
        let body = json!({ "category_id": category_id });
        let path = "/cis/tagging/tag?action=list-tags-for-category";
        let tags = self.request(Method::POST, "list tags", path, Some(body)).await?;
        let tag_id = self.named(&tags, "/cis/tagging/tag", tag).await?;
        let tag_id =
            tag_id.ok_or_else(|| Error::VsphereUnknownTag { category: category.to_owned(), tag: tag.to_owned() })?;
        let path = format!("/cis/tagging/tag-association/{tag_id}?action=list-attached-objects");
        let objects = self.request(Method::POST, "list attached objects", &path, None).await?;
        let machines = items(&objects, "").iter().filter(|object| object["type"] == "VirtualMachine");
        let mut candidates = Vec::new();
        for id in machines.filter_map(|machine| string(machine, "/id")) {
            let path = format!("/vcenter/vm/{id}/guest/networking/interfaces");
            candidates.push(match self.request(Method::GET, "list guest interfaces", &path, None).await {
                Ok(interfaces) => Candidate::at(read_interfaces(&interfaces)),
                Err(error) if matches!(error.status(), Some(404 | 503)) => Candidate::skipped(Skip::NoGuestTools),
                Err(error) => return Err(error.into()),
            });
        }
        Ok(candidates)
    }

    /// Finds the object with this name among a list of IDs.
    async fn named(&self, ids: &Value, path: &str, name: &str) -> Result<Option<String>, Error> {
        for id in items(ids, "").iter().filter_map(Value::as_str) {
            if self.get("get tag or category", &format!("{path}/{id}")).await?["name"] == name {
                return Ok(Some(id.to_owned()));
            }
        }
        Ok(None)
    }

    async fn get(&self, call: &'static str, path: &str) -> Result<Value, HttpError> {
        self.request(Method::GET, call, path, None).await
    }

    async fn request(
        &self,
        method: Method,
        call: &'static str,
        path: &str,
        body: Option<Value>,
    ) -> Result<Value, HttpError> {
        let body = body.map(|body| body.to_string()).unwrap_or_default();
        let request = || {
            let request = Request::post(call, format!("{}/api{path}", self.url), "application/json", body.clone());
            let request = request.header("vmware-api-session-id", &self.id);
            // Do not retry: here status 503 means that VMware Tools do not run, and not an overload.
            let request = Request { method: method.clone(), ..request }.once();
            request.advice("the user needs permission to read tags and virtual machines")
        };
        let answer = self.context.http.send(request).await?;
        // The request that closes a session has an empty response.
        if answer.text().is_empty() { Ok(Value::Null) } else { answer.json() }
    }
}

/// Returns a machine's addresses. Consul: loopback, link-local and multicast addresses are left out.
fn read_interfaces(json: &Value) -> Vec<String> {
    let is_reachable = |text: &String| match text.parse() {
        Ok(IpAddr::V4(ip)) => !(ip.is_loopback() || ip.is_link_local() || ip.is_multicast()),
        Ok(IpAddr::V6(ip)) => !(ip.is_loopback() || ip.is_unicast_link_local() || ip.is_multicast()),
        Err(_) => false,
    };
    let addresses = items(json, "").iter().flat_map(|interface| items(interface, "/ip/ip_addresses"));
    addresses.filter_map(|address| string(address, "/ip_address")).filter(is_reachable).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_of_the_link_are_left_out() {
        let ips = ["127.0.0.1", "169.254.1.1", "10.0.0.1", "fe80::1", "::1", "fd00::1", "?"];
        let ips: Vec<_> = ips.iter().map(|ip| json!({ "ip_address": ip })).collect();
        assert_eq!(
            read_interfaces(&json!([{ "ip": { "ip_addresses": ips } }, { "nic": "4000" }])),
            ["10.0.0.1", "fd00::1"]
        );
    }
}
