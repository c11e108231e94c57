//! The agent's log: writes lines in Consul's format to standard output, a file and syslog, and to subscribers with
//! their own levels (`/v1/agent/monitor`, the event stream).
//!
//! Code logs with `tracing`; the target is the name of the logger, such as `agent.server.raft`. Other targets belong to
//! libraries and are dropped. Lines are buffered until the banner was printed ([`Logs::flush_buffered`]).
//!
//! A warning or an error that repeats is reported as a condition, at any level of the log, unless it has
//! `name: EXPLAINED`. Callers need no throttle: `throttle` folds repeated lines for all outputs and subscribers.

mod file;
mod outputs;
mod recent;
mod syslog;
mod throttle;

use std::collections::{BTreeMap, VecDeque};
use std::fmt::{self, Write as _};
use std::io::{self, Write as _};
use std::sync::atomic::{AtomicU8, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Once, OnceLock};

use agent_runtime::clock;
use agent_runtime::conditions::{self, EXPLAINED};
use agent_runtime::scope::PerAgent;
use jiff::tz::TimeZone;
use parking_lot::{Mutex, MutexGuard};
use serde_json::Value;
use shared_api::conditions::Kind;
use shared_events::Level;
use shared_go::json;
use shared_time::WallTime;
use tokio::sync::mpsc;
use tracing::field::{Field, Visit};
use tracing::level_filters::LevelFilter;
use tracing::subscriber::Interest;
use tracing::{Event, Metadata, Subscriber};
use tracing_subscriber::layer::{Context, SubscriberExt as _};
use tracing_subscriber::{Layer, Registry};

pub use self::file::{FileSettings, LogFile};
use self::outputs::Outputs;
pub use self::recent::RecentLine;
use self::recent::RecentLines;
use self::syslog::Syslog;
use self::throttle::Throttle;

/// Limit for the lines that are buffered before the banner. The oldest are dropped first.
const BUFFERED_LINES_MAX: usize = 1_024;
/// Lines that wait for one subscriber. Further ones are dropped and counted.
const SUBSCRIBER_QUEUE: usize = 1_024;

static INSTALLED: PerAgent<OnceLock<Logs>> = PerAgent::new(OnceLock::new);
/// The number of logs that want lines below `INFO`. `tracing` has one most verbose level for the whole process.
static VERBOSE_LOGS: AtomicUsize = AtomicUsize::new(0);

/// A line of the log. `Display` has Consul's format, without the line end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogLine {
    pub at: WallTime,
    pub level: Level,
    /// The name of the logger, such as `agent.server.raft`.
    pub logger: String,
    /// The message and its `key=value` fields.
    pub message: String,
    /// Length of the message without the fields.
    plain_len: usize,
    fields: BTreeMap<&'static str, Value>,
}

impl LogLine {
    pub fn new(at: WallTime, level: Level, logger: &str, message: String) -> Self {
        let plain_len = message.len();
        Self { at, level, logger: logger.to_owned(), message, plain_len, fields: BTreeMap::new() }
    }

    /// Returns the message without its `key=value` fields, and without the sender that memberlist's messages have in
    /// their text as `from=…` or `(from: …)`.
    fn subject(&self) -> &str {
        let plain = &self.message[..self.plain_len];
        [" from=", " (from: "].iter().find_map(|field| plain.split_once(field)).map_or(plain, |(start, _)| start)
    }

    /// Appends the number of lines that this one stands for.
    fn with_count(mut self, field: &'static str, count: u64) -> Self {
        let colon = if self.fields.is_empty() { ":" } else { "" };
        let _ = write!(self.message, "{colon} {field}={count}");
        self.fields.insert(field, count.into());
        self
    }

    /// The line as Consul writes it with `log_json`, without the line end.
    pub fn to_json(&self) -> String {
        let own = [
            ("@level", format!("{:?}", self.level).to_lowercase()),
            ("@message", self.message[..self.plain_len].to_owned()),
            ("@module", self.logger.clone()),
            ("@timestamp", local_time(self.at, "%.6f", "%:z")),
        ];
        let own = own.into_iter().map(|(name, text)| (name, Value::String(text)));
        let all: BTreeMap<&str, Value> = self.fields.clone().into_iter().chain(own).collect();
        String::from_utf8(json::encode(&all, false).unwrap_or_default()).unwrap_or_default()
    }
}

/// Where the log goes beside standard output, and its format.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    pub json: bool,
    /// Standard output is systemd's journal, which reads a line's priority from its start.
    pub is_journal: bool,
    pub file: Option<FileSettings>,
    /// The syslog facility; `None` if nothing is sent to syslog.
    pub syslog: Option<u8>,
}

struct Opened {
    json: bool,
    is_journal: bool,
    outputs: Option<Outputs>,
}

impl fmt::Display for LogLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let level = match self.level {
            Level::Trace => "[TRACE]",
            Level::Debug => "[DEBUG]",
            Level::Info => "[INFO]",
            Level::Warn => "[WARN]",
            Level::Error => "[ERROR]",
        };
        write!(f, "{} {level:<8}{}: {}", local_time(self.at, "%.3f", "%z"), self.logger, self.message)
    }
}

/// The time in the zone of this host.
fn zoned(at: WallTime) -> jiff::ZonedDateTime {
    static ZONE: OnceLock<TimeZone> = OnceLock::new();
    let zone = ZONE.get_or_init(TimeZone::system);
    let stamp = jiff::Timestamp::from_microsecond(at.micros()).unwrap_or(jiff::Timestamp::UNIX_EPOCH);
    stamp.to_zoned_datetime(zone.clone())
}

/// Local time in RFC 3339, with these formats for the fraction and the offset. Go: the offset of UTC is `Z`.
fn local_time(at: WallTime, fraction: &str, offset: &str) -> String {
    let zoned = zoned(at);
    let offset = if zoned.offset().is_zero() { "Z" } else { offset };
    zoned.strftime(&format!("%Y-%m-%dT%H:%M:%S{fraction}{offset}")).to_string()
}

/// The sending side of a [`Subscription`].
struct SubscriptionSender {
    level: Arc<AtomicU8>,
    queue: mpsc::Sender<Arc<LogLine>>,
    dropped: Arc<AtomicU64>,
}

struct Inner {
    stdout: AtomicU8,
    /// The lowest level that standard output or a subscriber wants. Lines below it are not even formatted, except for
    /// warnings and errors.
    lowest: AtomicU8,
    subscriptions: Mutex<Vec<SubscriptionSender>>,
    /// Buffered lines; None after the banner was printed.
    buffered: Mutex<Option<VecDeque<String>>>,
    /// The outputs and format of the log, which are unset until the configuration is known.
    opened: OnceLock<Opened>,
    recent: Mutex<RecentLines>,
    throttle: Mutex<Throttle>,
}

/// The log. Clones refer to the same one.
#[derive(Clone)]
pub struct Logs {
    inner: Arc<Inner>,
}

/// Receives new lines of the log until it is dropped.
pub struct Subscription {
    level: Arc<AtomicU8>,
    queue: mpsc::Receiver<Arc<LogLine>>,
    dropped: Arc<AtomicU64>,
    logs: Logs,
}

impl Logs {
    /// Makes this the log of the calling thread's agent. Call it once, before anything logs.
    pub fn install(&self) {
        static SUBSCRIBER: Once = Once::new();
        INSTALLED.get_or_init(|| self.clone());
        SUBSCRIBER.call_once(|| drop(tracing::subscriber::set_global_default(Registry::default().with(LogLayer))));
    }

    /// A log that gets no lines until it is installed.
    pub fn new(level: Level) -> Self {
        count_verbose(false, is_verbose(rank(level)));
        let inner = Inner {
            stdout: AtomicU8::new(rank(level)),
            lowest: AtomicU8::new(rank(level)),
            subscriptions: Mutex::new(Vec::new()),
            buffered: Mutex::new(Some(VecDeque::new())),
            opened: OnceLock::new(),
            recent: Mutex::default(),
            throttle: Mutex::default(),
        };
        Self { inner: Arc::new(inner) }
    }

    /// Sets the format, and opens the file and syslog. Called once, before the banner.
    pub fn open(&self, settings: Settings) -> io::Result<()> {
        let Settings { json, is_journal, file, syslog } = settings;
        let file = file.map(LogFile::open).transpose()?;
        let syslog = syslog.map(Syslog::new);
        let outputs = if file.is_some() || syslog.is_some() { Some(Outputs::start(file, syslog, json)?) } else { None };
        let _ = self.inner.opened.set(Opened { json, is_journal, outputs });
        Ok(())
    }

    /// Ends each period of the throttle, for as long as the agent runs.
    pub async fn run_throttle(self) {
        loop {
            tokio::time::sleep(throttle::PERIOD).await;
            self.write_counts();
        }
    }

    /// Writes the counts of the folded lines, each with the time of its last line, and begins a new period.
    fn write_counts(&self) {
        let ended = std::mem::take(&mut *lock(&self.inner.throttle));
        for line in ended.into_counts() {
            self.accept(line);
        }
    }

    /// Writes the last counts, and waits until the lines are in the file and in syslog, for a second at most.
    pub fn finish(&self) {
        self.write_counts();
        if let Some(outputs) = self.inner.opened.get().and_then(|opened| opened.outputs.as_ref()) {
            outputs.finish();
        }
    }

    /// Whether the log is in JSON. Consul: with `log_json`, standard output has only log lines, and no banner.
    fn is_json(&self) -> bool {
        self.inner.opened.get().is_some_and(|opened| opened.json)
    }

    /// Sets the level of standard output.
    pub fn set_level(&self, level: Level) {
        self.inner.stdout.store(rank(level), Ordering::Relaxed);
        self.update_lowest(&lock(&self.inner.subscriptions));
    }

    /// Writes a line without time and level, such as `==> Consul agent running!`.
    pub fn print_line(&self, text: &str) {
        if !self.is_json() {
            self.write(text.to_owned());
        }
    }

    /// Writes to standard output before the buffered lines.
    pub fn print_banner(&self, text: &str) {
        if !self.is_json() {
            let _ = writeln!(io::stdout().lock(), "{text}");
        }
    }

    /// Prints the buffered lines. Later lines are printed at once.
    pub fn flush_buffered(&self) {
        let buffered = lock(&self.inner.buffered).take().unwrap_or_default();
        let mut out = io::stdout().lock();
        for line in buffered {
            // A closed pipe must not stop the agent.
            let _ = writeln!(out, "{line}");
        }
        let _ = out.flush();
    }

    /// Subscribes to new lines of `level` and above. If [`SUBSCRIBER_QUEUE`] lines wait, further ones are dropped and
    /// counted.
    pub fn subscribe(&self, level: Level) -> Subscription {
        let (tx, rx) = mpsc::channel(SUBSCRIBER_QUEUE);
        let level = Arc::new(AtomicU8::new(rank(level)));
        let dropped = Arc::new(AtomicU64::new(0));
        let mut subscriptions = lock(&self.inner.subscriptions);
        subscriptions.retain(|l| !l.queue.is_closed());
        subscriptions.push(SubscriptionSender { level: Arc::clone(&level), queue: tx, dropped: Arc::clone(&dropped) });
        self.update_lowest(&subscriptions);
        drop(subscriptions);
        Subscription { level, queue: rx, dropped, logs: self.clone() }
    }

    /// The newest warnings and errors, oldest first, whatever the level of the log is.
    pub fn recent(&self) -> Vec<RecentLine> {
        lock(&self.inner.recent).list(clock::now())
    }

    fn keep_recent(&self, line: RecentLine) {
        let replaced = lock(&self.inner.recent).push(line);
        if replaced.is_some() {
            metrics::counter!("quorate.self_test.log_lines_dropped").increment(1);
        }
    }

    fn update_lowest(&self, subscriptions: &[SubscriptionSender]) {
        let stdout = self.inner.stdout.load(Ordering::Relaxed);
        let live = subscriptions.iter().filter(|l| !l.queue.is_closed());
        let lowest = live.map(|l| l.level.load(Ordering::Relaxed)).min().unwrap_or(stdout).min(stdout);
        let before = self.inner.lowest.swap(lowest, Ordering::Relaxed);
        count_verbose(is_verbose(before), is_verbose(lowest));
    }

    fn write(&self, line: String) {
        if let Some(buffered) = lock(&self.inner.buffered).as_mut() {
            if buffered.len() == BUFFERED_LINES_MAX {
                buffered.pop_front();
            }
            buffered.push_back(line);
            return;
        }
        let _ = writeln!(io::stdout().lock(), "{line}");
    }

    fn accept(&self, line: LogLine) {
        let line = Arc::new(line);
        let level = rank(line.level);
        if level >= self.inner.stdout.load(Ordering::Relaxed) {
            let opened = self.inner.opened.get();
            let priority = match opened {
                Some(Opened { is_journal: true, .. }) => format!("<{}>", syslog::severity(line.level)),
                _ => String::new(),
            };
            if self.is_json() {
                self.write(format!("{priority}{}", line.to_json()))
            } else {
                self.write(format!("{priority}{line}"))
            }
            if let Some(outputs) = opened.and_then(|opened| opened.outputs.as_ref()) {
                outputs.send(&line);
            }
        }
        for listener in lock(&self.inner.subscriptions).iter() {
            if level >= listener.level.load(Ordering::Relaxed)
                && let Err(mpsc::error::TrySendError::Full(_)) = listener.queue.try_send(Arc::clone(&line))
            {
                listener.dropped.fetch_add(1, Ordering::Relaxed);
            }
        }
    }
}

impl Subscription {
    /// The next line. None when the log has ended.
    pub async fn next(&mut self) -> Option<Arc<LogLine>> {
        self.queue.recv().await
    }

    /// The number of lines dropped since the last call.
    pub fn dropped(&self) -> u64 {
        self.dropped.swap(0, Ordering::Relaxed)
    }

    /// Changes the level for new lines.
    pub fn set_level(&self, level: Level) {
        self.level.store(rank(level), Ordering::Relaxed);
        self.logs.update_lowest(&lock(&self.logs.inner.subscriptions));
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.queue.close();
        let mut subscriptions = lock(&self.logs.inner.subscriptions);
        subscriptions.retain(|l| !l.queue.is_closed());
        self.logs.update_lowest(&subscriptions);
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock()
}

fn rank(level: Level) -> u8 {
    level as u8
}

fn level_of(metadata: &Metadata<'_>) -> Level {
    match *metadata.level() {
        tracing::Level::TRACE => Level::Trace,
        tracing::Level::DEBUG => Level::Debug,
        tracing::Level::INFO => Level::Info,
        tracing::Level::WARN => Level::Warn,
        tracing::Level::ERROR => Level::Error,
    }
}

fn is_verbose(lowest: u8) -> bool {
    lowest < rank(Level::Info)
}

fn count_verbose(was_verbose: bool, is_verbose: bool) {
    match (was_verbose, is_verbose) {
        (false, true) => VERBOSE_LOGS.fetch_add(1, Ordering::Relaxed),
        (true, false) => VERBOSE_LOGS.fetch_sub(1, Ordering::Relaxed),
        _ => return,
    };
    tracing::callsite::rebuild_interest_cache();
}

/// Writes each event to the log of the agent that the calling thread belongs to.
struct LogLayer;

fn is_agent_event(metadata: &Metadata<'_>) -> bool {
    let target = metadata.target();
    metadata.is_event() && (target == "agent" || target.starts_with("agent."))
}

impl<S: Subscriber> Layer<S> for LogLayer {
    fn register_callsite(&self, metadata: &'static Metadata<'static>) -> Interest {
        // `never` disables a call site for good, which keeps the many log calls of libraries cheap.
        if is_agent_event(metadata) { Interest::sometimes() } else { Interest::never() }
    }

    /// Tells `tracing` the most verbose level that is wanted, so that a more verbose log statement costs only one
    /// comparison. A single Raft write passes hundreds of such statements in openraft.
    fn max_level_hint(&self) -> Option<LevelFilter> {
        let is_verbose = VERBOSE_LOGS.load(Ordering::Relaxed) > 0;
        Some(if is_verbose { LevelFilter::TRACE } else { LevelFilter::INFO })
    }

    fn enabled(&self, metadata: &Metadata<'_>, _: Context<'_, S>) -> bool {
        let lowest = |logs: &Logs| logs.inner.lowest.load(Ordering::Relaxed).min(rank(Level::Warn));
        is_agent_event(metadata) && INSTALLED.get().is_some_and(|logs| rank(level_of(metadata)) >= lowest(logs))
    }

    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let Some(logs) = INSTALLED.get() else { return };
        let mut text = Text::default();
        event.record(&mut text);
        let plain_len = text.message.len();
        let message = if text.fields.is_empty() { text.message } else { format!("{}:{}", text.message, text.fields) };
        let line = LogLine {
            at: clock::wall(),
            level: level_of(event.metadata()),
            logger: event.metadata().target().to_owned(),
            message,
            plain_len,
            fields: text.values,
        };
        if rank(line.level) >= rank(Level::Warn) {
            let is_explained = event.metadata().name() == EXPLAINED;
            let recent = RecentLine::new(clock::now(), event.metadata().callsite(), &line, is_explained);
            if !is_explained {
                conditions::recur(Kind::RepeatedError, line.subject(), || recent.text.clone());
            }
            logs.keep_recent(recent);
        }
        let admitted = lock(&logs.inner.throttle).admit(event.metadata().callsite(), line);
        match admitted {
            Some(line) => logs.accept(line),
            None => metrics::counter!("quorate.log.folded").increment(1),
        }
    }
}

/// Formats message and fields like Consul: `message: key=value key="two words"`.
#[derive(Default)]
struct Text {
    message: String,
    fields: String,
    values: BTreeMap<&'static str, Value>,
}

impl Text {
    /// Appends a field and hides any token in it. Every text of every log line passes here, so no caller has to
    /// remember that.
    fn push(&mut self, field: &Field, value: &str) {
        let value = &*shared_text::stray_tokens::hide(value);
        if field.name() == "message" {
            escape(value, &mut self.message);
            return;
        }
        self.values.entry(field.name()).or_insert_with(|| value.into());
        let quoted = value.contains([' ', '\t', '\n', '\r']);
        let quote = if quoted { "\"" } else { "" };
        let _ = write!(self.fields, " {}={quote}", field.name());
        escape(value, &mut self.fields);
        self.fields.push_str(quote);
    }
}

/// Escapes control characters. Names and addresses come from other hosts and must not control the terminal.
fn escape(value: &str, out: &mut String) {
    for c in value.chars() {
        if c.is_control() { out.extend(c.escape_default()) } else { out.push(c) }
    }
}

impl Visit for Text {
    fn record_u64(&mut self, field: &Field, value: u64) {
        self.values.insert(field.name(), value.into());
        self.push(field, &value.to_string());
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.values.insert(field.name(), value.into());
        self.push(field, &value.to_string());
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.values.insert(field.name(), value.into());
        self.push(field, &value.to_string());
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.push(field, value);
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.push(field, &format!("{value:?}"));
    }

    fn record_error(&mut self, field: &Field, value: &(dyn std::error::Error + 'static)) {
        let mut text = value.to_string();
        let mut source = value.source();
        while let Some(cause) = source {
            let _ = write!(text, ": {cause}");
            source = cause.source();
        }
        self.push(field, &text);
    }
}

#[cfg(test)]
mod tests {
    use agent_runtime::scope::Scope;

    use super::*;

    fn installed() -> Logs {
        Scope::enter_new();
        let logs = Logs::new(Level::Error);
        logs.install();
        logs
    }

    fn lines(level: Level, log: impl FnOnce()) -> Vec<String> {
        let logs = installed();
        let mut tail = logs.subscribe(level);
        log();
        let mut seen = Vec::new();
        while let Ok(line) = tail.queue.try_recv() {
            seen.push(line.to_string().split_once(' ').expect("a time").1.to_owned());
        }
        seen
    }

    #[test]
    fn fields_follow_the_message_and_are_quoted_if_they_have_spaces() {
        let seen = lines(Level::Info, || {
            tracing::info!(target: "agent.server.raft", follower = %"Node at x [Follower]", leader = "", "entering follower state");
            tracing::warn!(target: "agent", "plain");
        });
        assert_eq!(
            seen,
            [
                "[INFO]  agent.server.raft: entering follower state: follower=\"Node at x [Follower]\" leader=",
                "[WARN]  agent: plain"
            ]
        );
    }

    #[test]
    fn a_count_has_the_time_of_the_last_folded_line() {
        let logs = installed();
        let mut tail = logs.subscribe(Level::Info);
        for second in 1..=7 {
            let line = LogLine::new(WallTime::from_micros(second * 1_000_000), Level::Info, "agent", "down".to_owned());
            lock(&logs.inner.throttle).admit("statement", line);
        }
        logs.write_counts();
        let count = tail.queue.try_recv().expect("a line");
        assert_eq!((&*count.message, count.at), ("down: repeated=2", WallTime::from_micros(7_000_000)));
    }

    #[test]
    fn json_lines_have_the_fields_apart_and_sorted() {
        let logs = installed();
        let mut tail = logs.subscribe(Level::Info);
        tracing::info!(target: "agent", term = 2, leader = "a <b>", "New leader");
        let json = tail.queue.try_recv().expect("a line").to_json();
        let (start, end) = json.split_once("\"@timestamp\":\"").expect("a time");
        assert_eq!(start, r#"{"@level":"info","@message":"New leader","@module":"agent","#);
        assert!(end.ends_with(r#"","leader":"a \u003cb\u003e","term":2}"#), "{end}");
    }

    #[test]
    fn other_crates_and_lower_levels_are_dropped() {
        let seen = lines(Level::Info, || {
            tracing::info!("module path target");
            tracing::error!(target: "openraft", "not ours");
            tracing::debug!(target: "agent", "too quiet");
            tracing::info!(target: "agent", "logged");
        });
        assert_eq!(seen, ["[INFO]  agent: logged"]);
    }

    #[test]
    fn a_repeated_warning_is_a_condition_unless_it_is_explained() {
        let logs = installed();
        for port in 0..100 {
            tracing::warn!(target: "agent", attempt = 1, "repeats from=a:{port}");
            tracing::warn!(name: EXPLAINED, target: "agent", "repeats harmlessly");
        }
        let found = conditions::current();
        assert!(found.iter().map(|it| it.subject.as_str()).eq(["repeats"]), "{found:?}");
        assert!(found[0].evidence.starts_with("agent: repeats from=a:"), "{found:?}");
        assert!(logs.recent().iter().all(|line| line.is_explained == line.text.ends_with("harmlessly")));
    }

    #[test]
    fn a_repeated_line_is_counted_at_the_end_of_the_period_and_written_again_in_the_next() {
        let fail = || tracing::error!(target: "agent", server = "a", "failed");
        let seen = lines(Level::Info, || {
            (0..100).for_each(|_| fail());
            INSTALLED.get().expect("a log").write_counts();
            fail();
        });
        let line = "[ERROR] agent: failed: server=a";
        assert_eq!(seen, [line, line, line, line, line, &format!("{line} repeated=95"), line]);
    }

    #[test]
    fn control_characters_are_escaped() {
        let seen = lines(Level::Info, || {
            tracing::info!(target: "agent", member = "a\u{1b}[2Jb\nc", "joined");
        });
        assert_eq!(seen, ["[INFO]  agent: joined: member=\"a\\u{1b}[2Jb\\nc\""]);
    }

    #[test]
    fn a_slow_subscriber_loses_lines_which_are_counted() {
        let logs = installed();
        let tail = logs.subscribe(Level::Info);
        for number in 0..SUBSCRIBER_QUEUE + 3 {
            tracing::info!(target: "agent", number, "again");
        }
        assert_eq!((tail.dropped(), tail.dropped()), (3, 0));
    }
}
