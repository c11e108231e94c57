//! The messages of `consul exec`: the event that announces a command, the job in the key-value store, and the
//! keys of the answers.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// The payload of the event `_rexec`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Announcement {
    pub prefix: String,
    /// The session that must hold the keys of the answers.
    pub session: Uuid,
}

/// The command of a `consul exec`, which is stored in the key `job`. One of `command`, `args` and `script` is set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Job {
    /// A line for the shell.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub command: String,
    /// A program with its arguments.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub args: Vec<String>,
    /// A file to run, in base64.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub script: String,
    /// How long, in nanoseconds, a command may be silent before the agent writes an empty part of output as a
    /// heartbeat.
    pub wait: u64,
}

impl Announcement {
    fn key(&self, name: &str) -> String {
        let prefix = self.prefix.trim_matches('/');
        format!("{prefix}/{}/{name}", self.session)
    }

    /// The key of the job.
    pub fn job_key(&self) -> String {
        self.key("job")
    }

    /// The key of an answer of a node: `ack`, `exit` or a part of the output.
    pub fn answer_key(&self, node: &str, name: &str) -> String {
        self.key(&format!("{node}/{name}"))
    }
}

/// The name of a part of the output.
pub fn output_name(number: u32) -> String {
    format!("out/{number:05x}")
}

impl Job {
    pub fn wait(&self) -> Duration {
        Duration::from_nanos(self.wait)
    }

    /// The decoded script. None if there is none.
    pub fn script(&self) -> Option<Vec<u8>> {
        shared_go::base64::decode(self.script.as_bytes()).ok().filter(|script| !script.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected texts are those of Consul 1.8.7.
    #[test]
    fn messages_are_those_of_consul() {
        let id = "1d0e79b6-9116-7f76-4fe6-5c19e7fa79e0";
        let text = format!(r#"{{"Prefix":"_rexec","Session":"{id}"}}"#);
        let event: Announcement = serde_json::from_str(&text).expect("an event");
        assert_eq!(serde_json::to_string(&event).expect("JSON"), text);
        assert_eq!(event.job_key(), format!("_rexec/{id}/job"));
        assert_eq!(event.answer_key("one", &output_name(26)), format!("_rexec/{id}/one/out/0001a"));
        let text = r#"{"Command":"sleep 4","Wait":2000000000}"#;
        let job: Job = serde_json::from_str(text).expect("a job");
        assert_eq!((job.wait(), job.script()), (Duration::from_secs(2), None));
        assert_eq!(serde_json::to_string(&job).expect("JSON"), text);
    }
}
