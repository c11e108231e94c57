//! Lists the running ECS tasks with a tag: requests the clusters, their tasks, and the tasks' details in batches.

use agent_runtime::clock;
use serde_json::{Value, json};

use super::{Signer, endpoint};
use crate::providers::candidate::{Candidate, Skip};
use crate::providers::context::Context;
use crate::providers::error::Error;
use crate::providers::http::{Answer, Request, items, string};

/// The most tasks that one DescribeTasks request may name.
const TASKS_MAX: usize = 100;

pub(super) async fn find(context: &Context<'_>, signer: &Signer) -> Result<Vec<Candidate>, Error> {
    let url = endpoint(context, "ecs", &signer.region);
    let call = |operation: &'static Operation, body: Value| {
        let request = Request::post(operation.call, url.clone(), "application/x-amz-json-1.1", body.to_string());
        signer.sign("ecs", request.header("x-amz-target", operation.target).advice(operation.advice), clock::wall())
    };
    let clusters = match context.get("ecs_cluster") {
        Some(cluster) => vec![cluster.to_owned()],
        None => {
            let request = |token: &String| call(&LIST_CLUSTERS, with_token(json!({}), token));
            context.http.pages(String::new(), request, |_, answer| read_names(answer, "/clusterArns")).await?
        }
    };
    let mut candidates = Vec::new();
    for cluster in clusters {
        let mut filter = json!({ "cluster": cluster, "desiredStatus": "RUNNING" });
        if let Some(family) = context.get("ecs_family") {
            filter["family"] = family.into();
        }
        let request = |token: &String| call(&LIST_TASKS, with_token(filter.clone(), token));
        let tasks = context.http.pages(String::new(), request, |_, answer| read_names(answer, "/taskArns")).await?;
        for tasks in tasks.chunks(TASKS_MAX) {
            let body = json!({ "cluster": cluster, "include": ["TAGS"], "tasks": tasks });
            let answer = context.http.send(|| call(&DESCRIBE_TASKS, body.clone())).await?.json()?;
            candidates.extend(read_tasks(&answer, context.need("tag_key")?, context.need("tag_value")?));
        }
    }
    Ok(candidates)
}

struct Operation {
    call: &'static str,
    target: &'static str,
    advice: &'static str,
}

const LIST_CLUSTERS: Operation = Operation {
    call: "ecs ListClusters",
    target: "AmazonEC2ContainerServiceV20141113.ListClusters",
    advice: "the role needs ecs:ListClusters, or set ecs_cluster=…",
};
const LIST_TASKS: Operation = Operation {
    call: "ecs ListTasks",
    target: "AmazonEC2ContainerServiceV20141113.ListTasks",
    advice: "the role needs ecs:ListTasks",
};
const DESCRIBE_TASKS: Operation = Operation {
    call: "ecs DescribeTasks",
    target: "AmazonEC2ContainerServiceV20141113.DescribeTasks",
    advice: "the role needs ecs:DescribeTasks",
};

fn with_token(mut body: Value, token: &str) -> Value {
    if !token.is_empty() {
        body["nextToken"] = token.into();
    }
    body
}

fn read_names(answer: &Answer, list: &str) -> Result<(Vec<String>, Option<String>), Error> {
    let json = answer.json()?;
    let names = items(&json, list).iter().filter_map(Value::as_str).map(str::to_owned).collect();
    Ok((names, string(&json, "/nextToken")))
}

/// The private address of each task with the tag.
fn read_tasks(json: &Value, key: &str, value: &str) -> Vec<Candidate> {
    let has_tag = |task: &Value| items(task, "/tags").iter().any(|tag| tag["key"] == key && tag["value"] == value);
    let address = |task: &Value| {
        let details = items(task, "/attachments").iter().flat_map(|attachment| items(attachment, "/details"));
        let mut addresses = details.filter(|detail| detail["name"] == "privateIPv4Address");
        addresses.next().and_then(|detail| string(detail, "/value"))
    };
    let candidate = |task| Candidate::at(address(task)).only_if(has_tag(task), Skip::OtherTag);
    items(json, "/tasks").iter().map(candidate).collect()
}
