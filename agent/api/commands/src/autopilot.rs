//! The commands `operator autopilot get-config`, `set-config` and `state`.

use serde_json::Value;
use shared_api::operator::AutopilotConfiguration;
use shared_go::duration;
use shared_go::flags::{Flag, Kind};

use super::{Call, Command, Entry, Group, Output, Target, failure, format};

pub(super) const GROUP: Group = Group {
    path: "operator autopilot",
    synopsis: "Shows and changes the autopilot settings",
    arguments: "[options]",
    description: "  Shows and changes the autopilot settings: when new servers become voters, and\n  when dead servers are removed.",
    commands: &[Entry::Command(&GET_CONFIG), Entry::Command(&SET_CONFIG), Entry::Command(&STATE)],
};

const GET_CONFIG: Command = Command {
    path: "operator autopilot get-config",
    synopsis: "Shows the autopilot settings",
    arguments: "[options]",
    description: "  Shows the autopilot settings.",
    flags: &[],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(get_config(call).await) }),
};

const ENTERPRISE: &str = "No effect: only Consul Enterprise has it.";

const SET_CONFIG: Command = Command {
    path: "operator autopilot set-config",
    synopsis: "Changes the autopilot settings",
    arguments: "[options]",
    description: "  Changes the given settings and keeps the others. The changes take effect at\n  once on all servers.",
    flags: &[
        Flag::new("cleanup-dead-servers", Kind::BoolValue, "Remove dead servers while enough others are alive.")
            .value("true|false"),
        Flag::new("disable-upgrade-migration", Kind::BoolValue, ENTERPRISE).value("true|false"),
        Flag::new(
            "last-contact-threshold",
            Kind::DurationValue,
            "Longest time without contact for a healthy server; never less than three heartbeats.",
        )
        .value("200ms"),
        Flag::new("max-trailing-logs", Kind::UintValue, "Most log entries that a healthy server may be behind."),
        Flag::new("min-quorum", Kind::UintValue, "Remove dead servers only while this many voters remain."),
        Flag::new("redundancy-zone-tag", Kind::String, ENTERPRISE).value("value"),
        Flag::new(
            "server-stabilization-time",
            Kind::DurationValue,
            "How long a new server must be healthy to become a voter.",
        )
        .value("10s"),
        Flag::new("upgrade-version-tag", Kind::String, ENTERPRISE).value("value"),
    ],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(set_config(call).await) }),
};

const STATE: Command = Command {
    path: "operator autopilot state",
    synopsis: "Shows the health of the servers",
    arguments: "[options]",
    description: "  Shows the health of the servers as the leader sees it.",
    flags: &[format::FLAG],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(state(call).await) }),
};

async fn state(call: &Call) -> Result<Output, Output> {
    let is_json = format::is_json(call)?;
    let client = call.client_or("Error initializing client")?;
    let request = call.scoped(client.get("/v1/operator/autopilot/state"));
    let mut state: Value = request.json().await.map_err(failure("Error querying Autopilot state"))?;
    // Consul: only Enterprise servers send `OptimisticFailureTolerance`, but the command always prints it.
    if let Some(fields) = state.as_object_mut() {
        fields.entry("OptimisticFailureTolerance").or_insert(0.into());
    }
    if is_json {
        return format::json(&state);
    }
    let shown = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    // Each label, without its spaces, is the name of the JSON field whose value is printed beside it.
    let lines = |of: &Value, labels: &[&str], indent: &str, width: usize| -> String {
        let line =
            |label: &&str| format!("{indent}{:width$}{}\n", format!("{label}:"), shown(&of[label.replace(' ', "")]));
        labels.iter().map(line).collect()
    };
    let mut text = lines(&state, &["Healthy", "Failure Tolerance", "Optimistic Failure Tolerance", "Leader"], "", 30)
        + "Voters:\n";
    text.extend(state["Voters"].as_array().into_iter().flatten().map(|id| format!("   {}\n", shown(id))));
    text += "Servers:\n";
    let labels = [
        "Name",
        "Address",
        "Version",
        "Status",
        "Node Type",
        "Node Status",
        "Healthy",
        "Last Contact",
        "Last Term",
        "Last Index",
    ];
    for (id, server) in state["Servers"].as_object().into_iter().flatten() {
        text += &format!("   {id}\n{}", lines(server, &labels, "      ", 17));
        if let Some(meta) = server["Meta"].as_object().filter(|meta| !meta.is_empty()) {
            text += "      Meta\n";
            text.extend(meta.iter().map(|(key, value)| format!("         {key:?}: {value}\n")));
        }
    }
    Ok(Output::success(text))
}

const PATH: &str = "/v1/operator/autopilot/configuration";

async fn read(call: &Call) -> Result<AutopilotConfiguration, Output> {
    let client = call.client_or("Error initializing client")?;
    let request = call.scoped(client.get(PATH));
    request.json().await.map_err(failure("Error querying Autopilot configuration"))
}

async fn get_config(call: &Call) -> Result<Output, Output> {
    let settings = read(call).await?;
    Ok(Output::success(format!(
        "CleanupDeadServers = {}\nLastContactThreshold = {}\nMaxTrailingLogs = {}\nMinQuorum = {}\n\
         ServerStabilizationTime = {}\nRedundancyZoneTag = {:?}\nDisableUpgradeMigration = {}\nUpgradeVersionTag = {:?}\n",
        settings.cleanup_dead_servers,
        settings.last_contact_threshold,
        settings.max_trailing_logs,
        settings.min_quorum,
        settings.server_stabilization_time,
        settings.redundancy_zone_tag,
        settings.disable_upgrade_migration,
        settings.upgrade_version_tag,
    )))
}

/// Writes with check-and-set, so that a concurrent change is not lost.
async fn set_config(call: &Call) -> Result<Output, Output> {
    let mut settings = read(call).await?;
    let flags = &call.flags;
    let put = |field: &mut bool, name| *field = flags.given_bool(name).unwrap_or(*field);
    put(&mut settings.cleanup_dead_servers, "cleanup-dead-servers");
    put(&mut settings.disable_upgrade_migration, "disable-upgrade-migration");
    for (field, name) in
        [(&mut settings.max_trailing_logs, "max-trailing-logs"), (&mut settings.min_quorum, "min-quorum")]
    {
        if flags.is_given(name) {
            *field = flags.uint(name);
        }
    }
    for (field, name) in [
        (&mut settings.last_contact_threshold, "last-contact-threshold"),
        (&mut settings.server_stabilization_time, "server-stabilization-time"),
    ] {
        // The flag parser has already refused invalid durations, so no error is lost here.
        if let Some(duration) = flags.given_text(name).and_then(|text| duration::parse(text).ok()) {
            *field = duration::format(duration);
        }
    }
    for (field, name) in [
        (&mut settings.redundancy_zone_tag, "redundancy-zone-tag"),
        (&mut settings.upgrade_version_tag, "upgrade-version-tag"),
    ] {
        if let Some(text) = flags.given_text(name) {
            text.clone_into(field);
        }
    }
    let client = call.client_or("Error initializing client")?;
    let body = serde_json::to_vec(&settings).map_err(|error| Output::failure(error.to_string()))?;
    let request = call.scoped_to_datacenter(client.put(PATH).query("cas", settings.modify_index)).body(body);
    let is_done: bool = request.json().await.map_err(failure("Error setting Autopilot configuration"))?;
    if is_done {
        Ok(Output::success("Configuration updated!\n"))
    } else {
        Ok(Output { code: 1, ..Output::success("Configuration could not be atomically updated, please try again\n") })
    }
}
