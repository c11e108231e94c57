//! PURE: the position of a watch between its requests: which index to wait for, which values are new, and how long to
//! pause after an error.

use std::time::Duration;

use agent_config::watch::{Plan, Response, ResponseError};
use bytes::Bytes;
use serde_json::Value;

const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The index of the last response. If it is 0, the next request is not a blocking query.
    index: u64,
    /// The last value that was passed to the handler; `None` before the first call.
    value: Option<Bytes>,
    /// The ID of the last user event that was passed to the handler.
    event: Option<String>,
    /// Errors since the last response.
    failures: u32,
}

impl Progress {
    /// The index for the next blocking query; `None` if the next request must return at once.
    pub fn index(&self) -> Option<u64> {
        (self.index > 0).then_some(self.index)
    }

    /// Takes a response. Returns its value, encoded as one line of JSON, if it is new. After an error call
    /// [`Self::fail`].
    pub fn accept(&mut self, plan: &Plan, response: &Response) -> Result<Option<Bytes>, ResponseError> {
        let mut value = plan.value(response)?;
        self.failures = 0;
        // An index that went back comes from a restored snapshot or another server, so start over. This does not apply
        // to a watch of user events, whose indexes have no order.
        let went_back = response.index < self.index && !plan.is_of_events();
        self.index = if went_back { 0 } else { response.index };
        if plan.is_of_events() {
            self.remove_known_events(&mut value);
            if self.value.is_some() && value == Value::Array(Vec::new()) {
                return Ok(None);
            }
        }
        let mut line = shared_go::json::encode(&value, false).map_err(ResponseError::Encode)?;
        line.push(b'\n');
        if self.value.as_ref().is_some_and(|before| *before == line) {
            return Ok(None);
        }
        let line = Bytes::from(line);
        self.value = Some(line.clone());
        Ok(Some(line))
    }

    /// Starts over after a reload, so that the handler gets the current value again. A watch of user events keeps its
    /// position, because each event must be handled only once.
    pub fn restart(&mut self, plan: &Plan) {
        if !plan.is_of_events() {
            *self = Self::default();
        }
    }

    /// Removes the events up to the last one that was handed over, if it is still in the list.
    fn remove_known_events(&mut self, events: &mut Value) {
        let Some(events) = events.as_array_mut() else { return };
        let id = |event: &Value| event["ID"].as_str().map(str::to_owned);
        let known = events.iter().rposition(|event| self.event.is_some() && id(event) == self.event);
        let last = events.last().and_then(id);
        self.event = last.or(self.event.take());
        events.drain(..known.map_or(0, |at| at + 1));
    }

    /// Records an error, and returns the pause before the next request. That request is not a blocking query.
    ///
    /// Consul differs: it pauses 5, 20, 45 and 80 seconds, and then calls the handler even if nothing has changed.
    pub fn fail(&mut self) -> Duration {
        self.index = 0;
        let pause = shared_time::backoff(PAUSE_MIN, PAUSE_MAX, self.failures);
        self.failures = self.failures.saturating_add(1);
        pause
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn plan(parameters: Value) -> Plan {
        let Value::Object(mut parameters) = parameters else { panic!("no object") };
        Plan::parse(&mut parameters).expect("a good watch")
    }

    fn response(index: u64, body: &Value) -> Response {
        Response { status: 200, index, body: body.to_string().into_bytes() }
    }

    #[test]
    fn only_changed_values_are_handed_over() {
        let plan = plan(json!({"type": "services"}));
        let mut progress = Progress::default();
        let mut accept = |index, value: Value| {
            let new = progress.accept(&plan, &response(index, &value)).expect("a good response");
            (new.map(|line| String::from_utf8_lossy(&line).into_owned()), progress.index())
        };
        assert_eq!(accept(5, json!({"a": ["<"]})), (Some("{\"a\":[\"\\u003c\"]}\n".to_owned()), Some(5)));
        assert_eq!(accept(5, json!({"a": ["<"]})), (None, Some(5)));
        assert_eq!(accept(7, json!({"a": ["<"]})), (None, Some(7)));
        assert_eq!(accept(8, json!({})), (Some("{}\n".to_owned()), Some(8)));
        // The index goes back, as after the restore of a snapshot.
        assert_eq!(accept(3, json!({"b": []})), (Some("{\"b\":[]}\n".to_owned()), None));
        assert_eq!(accept(3, json!({"b": []})), (None, Some(3)));
    }

    #[test]
    fn an_error_makes_longer_pauses_and_repeats_no_value() {
        let plan = plan(json!({"type": "services"}));
        let mut progress = Progress::default();
        let value = json!({"a": []});
        assert!(progress.accept(&plan, &response(5, &value)).expect("a good response").is_some());
        let bad = Response { status: 500, ..Response::default() };
        assert!(progress.accept(&plan, &bad).is_err());
        let pauses: Vec<u64> = (0..9).map(|_| progress.fail().as_secs()).collect();
        assert_eq!((pauses, progress.index()), (vec![1, 2, 4, 8, 16, 32, 60, 60, 60], None));
        assert_eq!(progress.accept(&plan, &response(6, &value)).expect("a good response"), None);
        assert_eq!(progress.fail(), PAUSE_MIN);
    }

    #[test]
    fn each_event_is_handed_over_once() {
        let plan = plan(json!({"type": "event"}));
        let mut progress = Progress::default();
        let mut accept = |index, ids: &[&str]| {
            let events: Vec<_> = ids.iter().map(|id| json!({"ID": id})).collect();
            let new = progress.accept(&plan, &response(index, &events.into())).expect("a good response")?;
            let new: Vec<Value> = serde_json::from_slice(&new).expect("a list");
            Some(new.iter().map(|event| event["ID"].as_str().unwrap_or_default().to_owned()).collect::<String>())
        };
        assert_eq!(accept(1, &[]).as_deref(), Some(""));
        assert_eq!(accept(9, &["a"]).as_deref(), Some("a"));
        assert_eq!(accept(4, &["a", "b", "c"]).as_deref(), Some("bc"));
        // The oldest events were dropped from the list.
        assert_eq!(accept(6, &["c", "d"]).as_deref(), Some("d"));
        assert_eq!(accept(6, &["d"]), None);
        assert_eq!(accept(2, &["x", "y"]).as_deref(), Some("xy"));
        assert_eq!(progress.index(), Some(2));
    }

    #[test]
    fn a_restart_repeats_a_value_and_no_event() {
        for (kind, value, is_repeated) in [("services", json!({"a": []}), true), ("event", json!([{"ID": "a"}]), false)]
        {
            let plan = plan(json!({"type": kind}));
            let mut progress = Progress::default();
            assert!(progress.accept(&plan, &response(5, &value)).expect("a good response").is_some());
            progress.restart(&plan);
            assert_eq!(
                progress.accept(&plan, &response(5, &value)).expect("a good response").is_some(),
                is_repeated,
                "{kind}"
            );
        }
    }
}
