//! All datacenters of the federation at a glance, and a service in each.

use std::time::Duration;

use agent_backend::calls::acl::{PolicyList, RoleList, TokenList};
use agent_backend::calls::health::ServiceHealth;
use agent_backend::{Backend, Consistency, ReadOptions};
use agent_runtime::clock;
use agent_store::list::instance_row;
use futures_util::future::{join_all, try_join3};
use maud::html;
use shared_api::acl::Replication;
use shared_cluster::datacenter::{Acls, Datacenter};
use shared_cluster::mark::Mark;
use shared_i18n::t;
use tokio::time::timeout;
use uuid::Uuid;

use super::services::SHOWN;
use crate::elements::{marked, partial, shown};
use crate::failure::Failure;
use crate::request::{Drawn, PageRequest, PageResult, Scene, View};

/// The longest time for which a datacenter that does not answer delays the page.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(2);

pub(super) async fn page(request: PageRequest) -> PageResult {
    let service = request.parameter("service").unwrap_or_default().trim().to_owned();
    let backend = &request.reader.backend;
    let blocked = &request.web.blocked;
    let is_service_blocked = !service.is_empty() && blocked.service(&service);
    if is_service_blocked || blocked.path("catalog/datacenters") || blocked.path("operator/raft/configuration") {
        return Err(Failure::Blocked);
    }
    let names = timeout(ANSWER_TIME_MAX, backend.datacenters()).await.map_err(|_| Failure::TimedOut)??;
    let all = join_all(names.iter().map(|name| ask(&request, name, &service))).await;
    let draw = move |scene: &Scene<'_>| {
        let content = html! {
            h1 { (t!("Datacenters")) }
            form .dialog method="get" {
                div .field { label for="service" { (t!("Service")) } input #service name="service" value=(service) autocomplete="off"; }
                div .actions { button { (t!("Ask")) } }
            }
            dl .facts {
                @for one in &all {
                    @let (mark, summary) = one.summary();
                    dt { (shown(&one.name)) }
                    dd {
                        (marked(mark, &summary))
                        @if !service.is_empty() && one.error.is_empty() && one.instances.is_none() {
                            " " (marked(Mark::Unknown, &t!("the instances of {service} are not known", service)))
                        }
                    }
                }
            }
            @if !service.is_empty() { (partial(scene, SHOWN)) }
        };
        Drawn { title: t!("Datacenters").to_owned(), content }
    };
    View::new(draw).reply()
}

async fn ask(request: &PageRequest, name: &str, service: &str) -> Datacenter {
    let backend = request.reader.backend.clone().in_datacenter(name);
    let blocked = &request.web.blocked;
    let mut found = Datacenter { name: backend.datacenter().to_owned(), ..Datacenter::default() };
    let start = clock::now();
    match timeout(ANSWER_TIME_MAX, backend.raft_peers(Consistency::Stale)).await {
        Ok(Ok(raft)) => found.leader = raft.leader,
        Ok(Err(error)) => return Datacenter { error: error.origin().to_string(), ..found },
        Err(_) => {
            let error = request.say(|| t!("no answer within {seconds} s", seconds = ANSWER_TIME_MAX.as_secs()));
            return Datacenter { error, ..found };
        }
    }
    found.round_trip_us = clock::now().since(start).as_micros().try_into().ok();
    // The details are read under a time limit, and those that have not arrived by then are shown as unknown.
    let details = async {
        if !service.is_empty()
            && let Ok(reply) = backend.call(ServiceHealth::of(service), ReadOptions::STALE).await
        {
            found.instances =
                Some(reply.answer.iter().map(|it| instance_row(&it.node, &it.service, it).health()).collect());
        }
        if backend.has_access_control()
            && !blocked.path("acl/replication")
            && let Ok(it) = backend.replication_status().await
        {
            let lag = lag(&backend, &it).await;
            found.acls = Some(Acls::new(it.is_stalled(), it.source_datacenter, it.last_error_message, lag));
        }
        if !blocked.path("operator/autopilot/health") {
            found.failure_tolerance = backend.health().await.ok().map(|it| it.failure_tolerance);
        }
    };
    let _ = timeout(ANSWER_TIME_MAX, details).await;
    found
}

async fn lag(backend: &Backend, status: &Replication) -> Option<u64> {
    if status.is_stalled() {
        return None;
    }
    let primary = backend.clone().in_datacenter(&status.source_datacenter);
    let options = ReadOptions::STALE;
    // Filter by a role that no token has, so that the reply is short.
    let tokens = TokenList { role: Some(Uuid::max()), ..TokenList::default() };
    let lists = try_join3(
        primary.call(PolicyList, options),
        primary.call(RoleList::default(), options),
        primary.call(tokens, options),
    );
    let (policies, roles, tokens) = timeout(ANSWER_TIME_MAX / 2, lists).await.ok()?.ok()?;
    Some(status.lag(policies.index, roles.index, tokens.index))
}
