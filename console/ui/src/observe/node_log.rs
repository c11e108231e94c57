//! Applies the reports about the live log of one node.

use shared_events::{Body, Level, LogEvent};
use shared_time::WallTime;

use super::log_parser::{self, Line};
use super::monitor_log::classify;
use crate::cluster::event_log::NewEntry;
use crate::cluster::node_log::NodeLog;
use crate::messages::node_log::LogReport;

impl NodeLog {
    /// Returns whether the report is about the open log.
    pub(crate) fn apply(&mut self, node: &str, at: WallTime, report: LogReport) -> bool {
        if node != self.node {
            return false;
        }
        match report {
            LogReport::Link(link) => self.link = link,
            LogReport::Past(events) => {
                // Compare times in whole milliseconds, which is the precision of the monitor's lines.
                let newest_ms = self.lines.newest().next().map(|entry| entry.at.micros() / 1_000);
                for event in events.iter().filter(|event| Some(event.time.micros() / 1_000) > newest_ms) {
                    if let Body::Log(LogEvent::Line { level, logger, message }) = &event.body {
                        self.push(event.time, Line { at: None, level: *level, logger, message });
                    }
                }
            }
            LogReport::Lines(lines) => {
                for message in &lines {
                    let unparsed = Line { at: None, level: Level::Info, logger: "", message };
                    self.push(at, log_parser::parse(message).unwrap_or(unparsed));
                }
            }
        }
        true
    }

    fn push(&mut self, received: WallTime, line: Line<'_>) {
        let (kind, mark) = classify(&line);
        let Line { at, level, logger, message } = line;
        let text = if logger.is_empty() { message.to_owned() } else { format!("{logger}: {message}") };
        self.lines
            .push(NewEntry { at: at.unwrap_or(received), node: self.node.clone(), kind, level, mark, text }.line());
    }
}
