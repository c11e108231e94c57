//! A sequence of an operator's steps as text, such as `form s1 s2 s3 c1; kill s1; wipe s1; start s1; await`. Pure.
//!
//! Every sequence can be performed: a step does nothing to a host that it does not apply to.

use std::fmt;

pub(crate) const PRIMARY: &str = "fra";
pub(crate) const SECONDARY: &str = "sin";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Step {
    pub verb: String,
    pub words: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Steps(pub Vec<Step>);

/// Whether a word names a host: `s` and `c` are servers and clients of the primary datacenter, `t` and `d` those of the
/// secondary, and `x` is an agent that does not belong to the cluster.
pub(crate) fn is_host(word: &str) -> bool {
    word.strip_prefix(['s', 'c', 't', 'd', 'x']).is_some_and(|number| number.parse::<u8>().is_ok())
}

pub(crate) fn is_server(host: &str) -> bool {
    !host.starts_with(['c', 'd'])
}

pub(crate) fn datacenter_of(host: &str) -> &'static str {
    if host.starts_with(['t', 'd']) { SECONDARY } else { PRIMARY }
}

pub(crate) fn other_than(datacenter: &str) -> &'static str {
    if datacenter == PRIMARY { SECONDARY } else { PRIMARY }
}

impl Step {
    pub(crate) fn hosts(&self) -> Vec<&str> {
        self.words.iter().map(String::as_str).filter(|word| is_host(word)).collect()
    }

    pub(crate) fn has(&self, word: &str) -> bool {
        self.words.iter().any(|own| own == word)
    }

    /// How often each command is given in a run with this `form`.
    pub(crate) fn repetitions(&self) -> usize {
        if self.has("twice") { 2 } else { 1 }
    }

    /// Returns the number among the words, or 0.
    pub(crate) fn number(&self) -> f64 {
        self.words.iter().find_map(|word| word.parse().ok()).unwrap_or_default()
    }
}

impl Steps {
    pub(crate) fn parse(text: &str) -> Self {
        let step = |text: &str| {
            let mut words = text.split_whitespace().map(str::to_owned);
            Some(Step { verb: words.next()?, words: words.collect() })
        };
        Self(text.split(';').filter_map(step).collect())
    }

    /// Returns the sequences that lack one part of this one, the shortest first. Each keeps the first step, `form`.
    pub(crate) fn simpler(&self) -> Vec<Self> {
        let count = self.0.len();
        let mut found = Vec::new();
        for length in [count / 2, count / 4, 1].into_iter().filter(|length| *length > 0) {
            for start in (1..count).step_by(length) {
                found.push(Self([&self.0[..start], &self.0[count.min(start + length)..]].concat()));
            }
        }
        for (at, step) in self.0.iter().enumerate().filter(|(_, step)| step.words.len() > 1) {
            for word in 0..step.words.len() {
                let mut fewer = self.clone();
                fewer.0[at].words.remove(word);
                found.push(fewer);
            }
        }
        found
    }

    /// Removes parts for as long as the sequence `still_fails`, which is asked at most `runs_max` times.
    pub(crate) fn shrink(mut self, runs_max: usize, mut still_fails: impl FnMut(&Self) -> bool) -> Self {
        let mut tried = Vec::new();
        // The search goes on at the same position, since the candidates before it have just failed to fail.
        let mut position = 0;
        while tried.len() < runs_max {
            let mut candidates = self.simpler();
            let first = position.min(candidates.len());
            candidates.rotate_left(first);
            let Some(offset) = candidates.iter().position(|candidate| !tried.contains(candidate)) else { break };
            position = (first + offset) % candidates.len();
            tried.push(candidates[offset].clone());
            if still_fails(&candidates[offset]) {
                self = candidates.swap_remove(offset);
            }
        }
        self
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.verb)?;
        self.words.iter().try_for_each(|word| write!(f, " {word}"))
    }
}

impl fmt::Display for Steps {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.iter().map(Step::to_string).collect::<Vec<_>>().join("; "))
    }
}

#[test]
fn a_failure_shrinks_to_the_steps_and_words_that_it_needs() {
    let steps = Steps::parse("form s1 s2 c1 fixed-ids; wait 3; kill s1 s2; silence c1; wait 1; wipe s1; start s1 s2");
    let fails = |steps: &Steps| ["form s1", "kill s1", "wipe s1"].iter().all(|part| steps.to_string().contains(part));
    assert_eq!(steps.shrink(100, fails).to_string(), "form s1; kill s1; wipe s1");
}
