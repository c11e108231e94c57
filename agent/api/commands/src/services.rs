//! The commands `services register` and `services deregister`.

use agent_config::check_definition::Check;
use agent_config::service_definition::ServiceDefinition;
use serde_json::{Map, Value, json};
use shared_go::flags::{Flag, Kind};

use super::{Call, Command, Entry, Group, Output, Target, failure};

pub(super) const GROUP: Group = Group {
    path: "services",
    synopsis: "Registers and deregisters services",
    arguments: "[options] [args]",
    description: "  Registers and deregisters services of one agent. Use \"{program} catalog\" to see\n  \
            the services of all agents.",
    commands: &[Entry::Command(&DEREGISTER), Entry::Command(&REGISTER)],
};

pub(super) const DEREGISTER: Command = Command {
    path: "services deregister",
    synopsis: "Deregisters services of an agent",
    arguments: "[options] [FILE...]",
    description: "  Deregisters services of the agent.\n\n  \
            The services that files define:\n\n      $ {program} services deregister web.json db.json\n\n  \
            A single service by its ID:\n\n      $ {program} services deregister -id=web",
    flags: &[Flag::new("id", Kind::String, "ID of the service. Cannot be combined with files.")],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(deregister(call).await) }),
};

pub(super) const REGISTER: Command = Command {
    path: "services register",
    synopsis: "Registers services with an agent",
    arguments: "[options] [FILE...]",
    description: "  Registers services with the agent: all services that configuration files\n  \
            define, or a single one that flags describe. They persist over restarts of\n  \
            the agent until they are deregistered.\n\n      \
            $ {program} services register web.json\n      \
            $ {program} services register -name=web -port=80",
    flags: &[
        Flag::new("address", Kind::String, "Address of the service. The default is that of the node."),
        Flag::new("id", Kind::String, "ID of the service. The default is its name."),
        Flag::new("kind", Kind::String, "Kind of the service, such as mesh-gateway. The default is an ordinary one."),
        Flag::new("meta", Kind::Pairs, "Metadata of the service. Can be repeated.").value("key=value"),
        Flag::new("name", Kind::String, "Name of the service. Cannot be combined with files."),
        Flag::new("port", Kind::Int, "Port of the service."),
        Flag::new("socket", Kind::String, "Path of its Unix socket, instead of an address and a port."),
        Flag::new("tag", Kind::List, "Tag of the service. Can be repeated."),
        Flag::new("tagged-address", Kind::Pairs, "Address of the service with a tag. Can be repeated.")
            .value("tag=host:port"),
    ],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(register(call).await) }),
};

async fn deregister(call: &Call) -> Result<Output, Output> {
    let id = call.flags.text("id");
    let files = call.flags.rest();
    let (ids, skipped) = match (id.is_empty(), files.is_empty()) {
        (true, true) => {
            return Err(Output::failure("Service deregistration requires at least one argument or -id."));
        }
        (false, false) => return Err(Output::failure("Service deregistration requires arguments or -id, not both.")),
        (false, true) => (vec![id.to_owned()], String::new()),
        (true, false) => {
            let (services, skipped) = read(files)?;
            (services.into_iter().map(|service| service.fields.id).collect(), skipped)
        }
    };
    let client = call.client()?;
    let mut done = String::new();
    for id in ids {
        let context = format!("Error deregistering service {id:?}");
        let response = client.put(&format!("/v1/agent/service/deregister/{id}")).send().await;
        response.map_err(|error| with_progress(&done, failure(&context)(error)))?;
        done += &format!("Deregistered service: {id}\n");
    }
    Ok(Output { stderr: skipped, ..Output::success(done) })
}

async fn register(call: &Call) -> Result<Output, Output> {
    let name = call.flags.text("name");
    let files = call.flags.rest();
    let (bodies, skipped): (Vec<(String, Value)>, _) = match (name.is_empty(), files.is_empty()) {
        (true, true) => {
            return Err(Output::failure("Service registration requires at least one argument or flags."));
        }
        (false, false) => return Err(Output::failure("Service registration requires arguments or -id, not both.")),
        (false, true) => (vec![(name.to_owned(), body_from_flags(call, name)?)], String::new()),
        (true, false) => {
            let (services, skipped) = read(files)?;
            (services.iter().map(|service| (service.fields.name.clone(), body(service))).collect(), skipped)
        }
    };
    let client = call.client()?;
    let mut done = String::new();
    for (name, body) in bodies {
        let context = format!("Error registering service {name:?}");
        let response = client.put("/v1/agent/service/register").json_body(&body).send().await;
        response.map_err(|error| with_progress(&done, failure(&context)(error)))?;
        done += &format!("Registered service: {name}\n");
    }
    Ok(Output { stderr: skipped, ..Output::success(done) })
}

/// Adds to an error the output about the services that were already changed.
fn with_progress(done: &str, error: Output) -> Output {
    Output { stdout: done.into(), ..error }
}

/// Returns the services that files define, and a line for each skipped file and dropped setting.
fn read(files: &[String]) -> Result<(Vec<ServiceDefinition>, String), Output> {
    let (services, skipped) =
        agent_config::load_services(files).map_err(|errors| Output::failure(format!("Error: {}", errors.plain())))?;
    // Consul: files without a service are no error, so that a script may pass all files of a directory in turn.
    let none = services.is_empty().then(|| format!("Warning: no service is defined in {}", files.join(", ")));
    let warnings: Vec<_> = none.into_iter().chain(skipped).collect();
    Ok((services, warnings.join("\n")))
}

/// Splits `key=value`. The flag parser has checked the format.
fn pairs(given: &[String]) -> Vec<(String, String)> {
    given
        .iter()
        .filter_map(|pair| pair.split_once('='))
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .collect()
}

/// The request body for the service that flags describe.
fn body_from_flags(call: &Call, name: &str) -> Result<Value, Output> {
    let flags = &call.flags;
    let mut addresses = Map::new();
    for (tag, address) in pairs(flags.list("tagged-address")) {
        let is_bare_ip = address.parse::<std::net::IpAddr>().is_ok();
        let (host, port) = match address.rsplit_once(':') {
            Some(parts) if !is_bare_ip => parts,
            _ => (&*address, "0"),
        };
        let Ok(port) = port.parse::<i64>() else {
            return Err(Output::failure(format!("Error: the tagged address {tag:?} has no port: {address}")));
        };
        addresses.insert(tag, json!({"Address": host.trim_matches(['[', ']']), "Port": port}));
    }
    let meta: Map<_, _> = pairs(flags.list("meta")).into_iter().map(|(k, v)| (k, Value::String(v))).collect();
    let mut body = json!({
        "ID": flags.text("id"),
        "Name": name,
        "Kind": flags.text("kind"),
        "Address": flags.text("address"),
        "Port": flags.given_int("port").unwrap_or(0),
        "Tags": flags.list("tag"),
        "Meta": meta,
        "TaggedAddresses": addresses,
    });
    // `SocketPath` is sent only when given, because older Consul agents refuse the field.
    if let Some(path) = flags.given_text("socket") {
        body["SocketPath"] = path.into();
    }
    Ok(body)
}

/// The request body for a service.
fn body(service: &ServiceDefinition) -> Value {
    let fields = &service.fields;
    let tagged = fields.tagged_addresses.iter();
    let tagged: Map<_, _> = tagged
        .map(|(tag, (host, port))| (tag.clone(), json!({"Address": host, "Port": fields.wide_ports.widen(*port)})))
        .collect();
    let mut body = json!({
        "ID": fields.id,
        "Name": fields.name,
        "Tags": fields.tags,
        "Address": fields.address,
        "TaggedAddresses": tagged,
        "Meta": fields.meta,
        "Port": fields.wide_ports.widen(fields.port),
        "Weights": {"Passing": fields.weights.0, "Warning": fields.weights.1},
        "Checks": service.checks.iter().map(check).collect::<Vec<_>>(),
    });
    for (name, value) in fields.options.to_consul() {
        body[name] = value;
    }
    body
}

/// The request body for a check. Unset fields are left out, because older Consul agents refuse unknown ones.
fn check(check: &Check) -> Value {
    let mut body = json!({
        "CheckID": check.id,
        "Name": check.name,
        "Status": check.status.map(|status| status.as_str()).unwrap_or_default(),
        "Notes": check.notes,
    });
    if let Some(fields) = body.as_object_mut() {
        fields.extend(check.to_consul(|span| shared_go::duration::format(span).into()));
        fields.retain(|_, value| !shared_go::unmarshal::is_zero(value) && *value != "0s");
    }
    if !check.h2ping.is_empty() {
        body["H2PingUseTLS"] = (!check.h2ping_is_plain).into();
    }
    body
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_becomes_a_request_body() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("web.hcl");
        let text = "service { name = \"web\" port = 80 check { tcp = \"a:1\" interval = \"90s\" } }";
        std::fs::write(&path, text).expect("written");
        let (services, _) = read(&[path.to_string_lossy().into_owned()]).expect("a definition");
        let body = body(&services[0]);
        assert_eq!((&body["ID"], &body["Port"]), (&json!("web"), &json!(80)));
        let expected =
            json!([{"CheckID": "service:web", "Name": "Service 'web' check", "TCP": "a:1", "Interval": "1m30s"}]);
        assert_eq!(body["Checks"], expected);
        std::fs::write(&path, "service { name = \"web\" connect { sidecar_service {} } }").expect("written");
        let (services, warning) = read(&[path.to_string_lossy().into_owned()]).expect("a definition");
        assert!(services.len() == 1 && warning.contains("connect has no effect"), "{warning}");
        let missing = read(&["/no/such/file.json".to_owned()]).expect_err("no file");
        assert_eq!(
            missing.stderr,
            "Error: config: Open failed on /no/such/file.json. open /no/such/file.json: no such file or directory"
        );
    }
}
