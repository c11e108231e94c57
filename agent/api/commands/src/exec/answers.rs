//! Formats the answers of nodes to a remote command as lines for the terminal, as Consul does. Pure.

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Answers {
    is_verbose: bool,
    acknowledged: usize,
    exited: usize,
    failed: usize,
}

impl Answers {
    pub(super) fn new(is_verbose: bool) -> Self {
        Self { is_verbose, ..Self::default() }
    }

    /// Records a key that a node wrote below the session's prefix, and returns the lines to print for it.
    pub(super) fn accept(&mut self, key: &str, value: &str) -> String {
        if let Some(node) = key.strip_suffix("/ack") {
            self.acknowledged += 1;
            return self.note(node, "acknowledged");
        }
        if let Some(node) = key.strip_suffix("/exit") {
            self.exited += 1;
            self.failed += usize::from(value != "0");
            return lines("==>", node, &format!("finished with exit code {value}"));
        }
        match key.rsplit_once("/out/") {
            Some((node, _)) if value.is_empty() => self.note(node, "heartbeat received"),
            Some((node, _)) => lines("   ", node, value),
            // The key of the job itself is not an answer of a node.
            None => String::new(),
        }
    }

    fn note(&self, node: &str, text: &str) -> String {
        if self.is_verbose { lines("==>", node, text) } else { String::new() }
    }

    /// Whether all nodes that have started the command have ended it.
    pub(super) fn are_complete(&self) -> bool {
        self.exited >= self.acknowledged
    }

    /// Whether all nodes that started the command have finished it with exit code 0.
    pub(super) fn are_good(&self) -> bool {
        self.are_complete() && self.failed == 0
    }

    pub(super) fn summary(&self) -> String {
        format!("{} / {} node(s) completed / acknowledged", self.exited, self.acknowledged)
    }
}

/// Puts the name of the node before each line.
fn lines(arrow: &str, node: &str, text: &str) -> String {
    let lines: String = text.split('\n').map(|line| format!("{arrow} {node}: {line}\n")).collect();
    lines.trim_end().to_owned() + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_are_printed_as_by_consul() {
        let mut answers = Answers::new(true);
        assert_eq!(answers.accept("job", "{}"), "");
        assert_eq!(answers.accept("one/ack", ""), "==> one: acknowledged\n");
        assert_eq!(answers.accept("one/out/00000", "hi\n"), "    one: hi\n    one:\n");
        assert_eq!(answers.accept("one/out/00001", ""), "==> one: heartbeat received\n");
        assert!(!answers.are_complete());
        assert_eq!(answers.accept("one/exit", "0"), "==> one: finished with exit code 0\n");
        assert!(answers.are_good());
        assert_eq!(answers.accept("two/ack", ""), "==> two: acknowledged\n");
        assert_eq!(answers.accept("two/exit", "3"), "==> two: finished with exit code 3\n");
        assert!(answers.are_complete() && !answers.are_good());
        assert_eq!(answers.summary(), "2 / 2 node(s) completed / acknowledged");
    }
}
