//! Recordings: written as the recorder does, read as replay and the live console do.

mod segments;

use std::collections::BTreeMap;
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};

use console_fixture as fixture;
use console_fixture::{AGENT, IDS, Scenario, assert_hides, assert_shows, check, member, t};
use console_recording::{Limits, Recorder, Recording, Writer};
use console_ui::messages::connection::{AgentId, AgentKind, ConnectionState, Listing};
use console_ui::messages::effect::Discover;
use console_ui::messages::node_dump::NodeDump;
use console_ui::messages::polled::{EntryNode, EntryService, InstanceEntry, Polled};
use console_ui::messages::{DiscoveredServer, Effect, Msg, Screen, Seek, SeekTo, StreamFrame};
use console_ui::model::{Model, Recording as Kind, Setup};
use console_ui::update::sought;
use shared_client::Settings;
use shared_events::*;

use crate::segments::{content, files};

const MINUTE: i64 = 60_000;

fn agents() -> Vec<Settings> {
    vec![Settings { address: "172.20.20.10:8500".into(), token: Some("own-acl-token".into()), ..Settings::default() }]
}

fn recorder(directory: &Path, start_ms: i64) -> Recorder {
    let writer = Writer::open(directory, Limits::default(), &agents(), t(start_ms)).expect("the directory is free");
    Recorder::new(writer, &agents(), Discover::WithoutToken)
}

/// Adds the messages of a scenario, and flushes every second as the recorder does.
fn feed(recorder: &mut Recorder, messages: &[Msg]) {
    let mut flushed = None;
    for msg in messages {
        let Some(at) = msg.at() else { continue };
        if flushed.is_none_or(|flushed| at.micros_since(flushed) >= 1_000_000) {
            recorder.flush(at);
            flushed = Some(at);
        }
        recorder.add(msg.clone());
    }
}

/// A replay as `console replay PATH` shows it.
fn replay(path: &Path, to: SeekTo) -> Scenario {
    let mut scenario = Scenario::new(&[]);
    scenario.model = Model::new(Setup { recording: Kind::Replay, read_only: true, ..Setup::default() });
    (scenario.model.width, scenario.model.height) = (120, 36);
    let seek = Seek { to, screen: Screen::Overview, leaders: false };
    let paths = [path.to_owned()];
    scenario.model.seeking = Some(seek);
    perform(&mut scenario, &paths, vec![Effect::Seek(seek)]);
    scenario
}

/// Reads the parts of the recording that the model asks for.
fn perform(scenario: &mut Scenario, paths: &[PathBuf], effects: Vec<Effect>) {
    for effect in effects {
        let Effect::Seek(seek) = effect else { continue };
        let result = console_recording::read(paths, seek).map(Box::new);
        let more = sought(&mut scenario.model, seek, result);
        perform(scenario, paths, more);
    }
}

fn press(scenario: &mut Scenario, path: &Path, keys: &str) {
    for key in keys.split(' ') {
        let effects = scenario.press(key);
        perform(scenario, &[path.to_owned()], effects);
    }
}

fn fails(scenario: &mut Scenario, ms: i64, at: usize) {
    let state = member(&format!("srv-{}", at + 1), &format!("172.20.20.1{at}"), IDS[at], MemberStatus::Failed);
    scenario.event(ms, "srv-1", Body::Member(MemberEvent::Failed(state.into())));
}

#[test]
fn recorded_session_is_replayed_with_the_same_screens() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut live = fixture::three();
    let mut recorder = recorder(directory.path(), 0);
    feed(&mut recorder, &live.sent);
    recorder.flush(t(60_000));
    let mut past = replay(directory.path(), SeekTo::End);
    for keys in ["1", "2", "3"] {
        let lines = |scenario: &mut Scenario| {
            scenario.press(keys);
            let screen = scenario.screen(120, 36);
            screen.lines().filter(|line| line.contains("srv-")).skip(1).take(3).map(str::to_owned).collect::<Vec<_>>()
        };
        let live = lines(&mut live);
        let past = lines(&mut past);
        let names =
            |lines: &[String]| lines.iter().map(|line| line.chars().take(40).collect()).collect::<Vec<String>>();
        assert_eq!(names(&live), names(&past), "screen {keys}");
    }
    assert_shows(&mut past, &["recorded", "\\ end"]);
    press(&mut past, directory.path(), "2 [ [");
    assert_shows(&mut past, &["◀ 11-21 10:00:05.000"]);
    press(&mut past, directory.path(), "[");
    assert_shows(&mut past, &["there is no earlier event in the recording"]);
    press(&mut past, directory.path(), "] ]");
    assert_shows(&mut past, &["there is no later event in the recording"]);
    assert_eq!(past.press("q"), [Effect::Quit]);
}

#[test]
fn a_segment_is_complete_without_those_before_it() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut live = fixture::three();
    fails(&mut live, 31 * MINUTE, 1);
    live.polled(32 * MINUTE, Polled::Checks(vec![check("srv-1", "serfHealth", "", "passing", "Agent alive")]));
    let mut recorder = recorder(directory.path(), 0);
    feed(&mut recorder, &live.sent);
    recorder.flush(t(33 * MINUTE));
    let files = files(directory.path());
    assert_eq!(files.len(), 2, "{files:?}");
    assert!(files[0].to_string_lossy().ends_with(".ndjson.gz"), "{files:?}");
    let past = replay(&files[1], SeekTo::End);
    let past = past.model.past.expect("the end of the recording");
    let members = |model: &Model| {
        let rows = model.cluster.members.lan().map(|member| (member.state.name.clone(), member.state.status));
        rows.collect::<BTreeMap<_, _>>()
    };
    assert_eq!(members(&past), members(&live.model));
    assert_eq!(past.cluster.raft.leader_name(), Some("srv-1"));
    assert_eq!(past.cluster.raft.elections.len(), 3);
    assert_eq!(past.cluster.checks.rows().len(), 1);
    // The replay also reads the previous segment, so the timeline and the events reach further back.
    let mut past = replay(directory.path(), SeekTo::End);
    press(&mut past, directory.path(), "2 [ [");
    assert_shows(&mut past, &["◀ 11-21 10:00:09.000"]);
}

#[test]
fn steps_are_found_over_quiet_hours() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut live = fixture::three();
    for hour in 1..8 {
        live.polled(hour * 60 * MINUTE, Polled::LogSyncTimes { mean_ms: hour as f64, max_ms: 9.0 });
    }
    let mut recorder = recorder(directory.path(), 0);
    feed(&mut recorder, &live.sent);
    recorder.flush(t(8 * 60 * MINUTE));
    assert!(files(directory.path()).len() >= 7);
    let mut past = replay(directory.path(), SeekTo::End);
    press(&mut past, directory.path(), "[");
    assert_shows(&mut past, &["◀ 11-21 10:00:09.000"]);
    press(&mut past, directory.path(), "\\");
    assert_shows(&mut past, &["◀ 11-21 17:00:00.000"]);
}

#[test]
fn replay_opens_with_the_events_before_its_moment() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut live = fixture::three();
    for hour in 1..6 {
        live.polled(hour * 60 * MINUTE, Polled::LogSyncTimes { mean_ms: hour as f64, max_ms: 9.0 });
    }
    // A busy agent's log has thousands of debug lines between two events.
    for number in 0..2_500 {
        live.log_line(300 * MINUTE + number, &format!("[DEBUG] agent.http: Request finished: latency={number}ms"));
    }
    fails(&mut live, 310 * MINUTE, 1);
    let mut recorder = recorder(directory.path(), 0);
    feed(&mut recorder, &live.sent);
    recorder.flush(t(311 * MINUTE));
    let mut past = replay(directory.path(), SeekTo::At(t(305 * MINUTE)));
    for screen in ["1", "5"] {
        past.press(screen);
        assert_shows(&mut past, &["server failed: srv-3"]);
        assert_hides(&mut past, &["server failed: srv-2"]);
    }
    assert_eq!(past.screen(120, 36).matches("election won: term 41").count(), 1);
}

#[test]
fn unchanged_responses_about_raft_are_all_recorded() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut live = Scenario::new(&["172.20.20.10:8500"]);
    let health = serde_json::json!({"Healthy": true, "FailureTolerance": 1, "Servers": []});
    for ms in (0..20).map(|second| second * 1_000) {
        live.polled(ms, Polled::Leader(Some("172.20.20.10:8300".into())));
        live.polled(ms, Polled::Stats(BTreeMap::from([("term".to_owned(), "2".to_owned())])));
        live.polled(ms, Polled::Autopilot(fixture::answer(health.clone())));
        live.polled(ms, Polled::Checks(Vec::new()));
    }
    let mut recorder = recorder(directory.path(), 0);
    feed(&mut recorder, &live.sent);
    recorder.flush(t(20_000));
    let text = content(directory.path());
    let counts = ["Leader", "Stats", "Autopilot", "Checks"].map(|name| text.matches(&format!("{{\"{name}\":")).count());
    assert_eq!(counts, [20, 20, 20, 1]);
}

#[test]
fn a_removed_service_is_forgotten_and_recorded_again_when_it_returns() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut live = Scenario::new(&["172.20.20.10:8500"]);
    let list = Listing::Instances("job".into());
    live.link(0, ConnectionState::Live { kind: AgentKind::HashiCorp });
    for ms in [1_000, 21_000] {
        live.polled(ms, Polled::Services(BTreeMap::from([("job".to_owned(), Vec::new())])));
        live.polled(ms, Polled::FilteredByAcls { list: list.clone(), is_filtered: true });
        live.polled(ms, Polled::Instances { service: "job".into(), entries: Vec::new() });
        assert!(live.model.cluster.agents[0].filtered.contains(&list));
        live.polled(ms + 10_000, Polled::Services(BTreeMap::new()));
        assert!(live.model.cluster.agents[0].filtered.is_empty());
    }
    let mut recorder = recorder(directory.path(), 0);
    feed(&mut recorder, &live.sent);
    recorder.flush(t(40_000));
    let text = content(directory.path());
    assert_eq!(["{\"FilteredByAcls\":", "\"service\":\"job\""].map(|it| text.matches(it).count()), [2, 2]);
}

#[test]
fn later_segments_count_instances_that_were_read_before_the_last_list_of_names() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut live = fixture::three();
    let names = |names: &[&str]| Polled::Services(names.iter().map(|it| ((*it).to_owned(), Vec::new())).collect());
    let node = serde_json::json!({"Node": "srv-1", "Services": [{"ID": "job", "Service": "job"}]});
    let dump: NodeDump = fixture::answer(serde_json::json!([node]));
    live.polled(61_000, names(&["job"]));
    live.polled(61_000, Polled::Checks(Vec::new()));
    live.polled(62_000, Polled::AllInstances(dump.into_registrations()));
    live.polled(63_000, names(&["job", "new"]));
    let mut recorder = recorder(directory.path(), 0);
    feed(&mut recorder, &live.sent);
    recorder.flush(t(31 * MINUTE));
    let past = replay(&files(directory.path())[1], SeekTo::End).model.past.expect("the end of the recording");
    assert_eq!(past.cluster.services.find("job").map(|job| job.instances().count()), Some(1));
}

#[test]
fn later_segments_know_the_discovered_agents() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut live = fixture::three();
    let server =
        DiscoveredServer { node: "srv-2".into(), address: "172.20.20.11:8500".into(), error: None, proven_name: None };
    live.send(Msg::Discovered { at: t(61_000), with_token: false, servers: vec![server] });
    let state = ConnectionState::Observed { kind: AgentKind::Quorate };
    live.send(Msg::Connection { agent: AgentId(1), at: t(61_100), state: state.clone() });
    let mut recorder = recorder(directory.path(), 0);
    feed(&mut recorder, &live.sent);
    recorder.flush(t(31 * MINUTE));
    let past = replay(&files(directory.path())[1], SeekTo::End).model.past.expect("the end of the recording");
    let agent = past.cluster.agents.get(1).map(|agent| (agent.address.as_str(), &agent.connection));
    assert_eq!(agent, Some(("172.20.20.11:8500", &state)));
}

#[test]
fn tokens_values_and_keys_are_never_recorded() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut live = fixture::three();
    let secrets = [
        "own-acl-token",
        "0bc6bc46-f25e-4262-b2d9-ffbe1d96be6f",
        "pUqJrVyVRj5jsiYEkM/tFQYfWyJIv4s3XkvDwy7Cu5s=",
        "c2VjcmV0IHZhbHVl",
        "hunter2",
        "joe:pa55",
        "app/db/master",
        "s3cr3t-meta",
    ];
    let payload = secrets[3].to_owned();
    let fired = UserEvent::Fired {
        name: "deploy".into(),
        event_id: None,
        payload,
        ltime: 1,
        matches_filters: true,
        node_filter: None,
        service_filter: None,
        tag_filter: None,
    };
    live.event(61_000, "srv-1", Body::User(fired));
    for message in [
        format!("Request finished: method=GET url=/v1/kv/{}?token={} from=127.0.0.1:1", secrets[6], secrets[0]),
        format!("ACL token {} not found", secrets[1]),
        format!("installed key {}", secrets[2]),
        format!("encrypt = \"{}\"", secrets[2]),
    ] {
        let line = LogEvent::Line { level: Level::Info, logger: "agent.http".into(), message: message.clone() };
        live.event(62_000, "srv-1", Body::Log(line));
        live.log_line(62_000, &format!("[INFO] agent: {message}"));
    }
    live.polled(62_500, Polled::Keys { folder: "app/db/".into(), names: vec![secrets[6].into()] });
    live.polled(62_500, Polled::KeyValue { key: secrets[6].into(), pair: None });
    let output =
        format!("HTTP GET http://{}@web/health: 200 OK Output: {{\"password\":\"{}\"}}", secrets[5], secrets[4]);
    live.polled(63_000, Polled::Checks(vec![check("srv-1", "service:web", "web", "passing", &output)]));
    let service = EntryService {
        id: "web".into(),
        meta: Some(BTreeMap::from([("db_password".to_owned(), secrets[7].to_owned())])),
        ..EntryService::default()
    };
    let node = EntryNode { node: "srv-1".into(), address: "172.20.20.10".into(), ..EntryNode::default() };
    let entries = vec![InstanceEntry { node, service, checks: None }];
    live.polled(64_000, Polled::Instances { service: "web".into(), entries });
    let mut recorder = recorder(directory.path(), 0);
    feed(&mut recorder, &live.sent);
    // Key presses are never recorded either, nor the text that they type.
    for c in secrets[4].chars() {
        recorder.add(Msg::Action(console_ui::messages::Action::FilterChar(c)));
    }
    recorder.add(Msg::Paste(secrets[4].into()));
    recorder.flush(t(65_000));
    live.tick(40 * MINUTE);
    recorder.flush(t(40 * MINUTE));
    let text = content(directory.path());
    for secret in secrets {
        assert!(!text.contains(secret), "{secret} is in the recording");
    }
    for kept in ["deploy", "HTTP GET http://", "200 OK", "db_password", "from=127.0.0.1:1"] {
        assert!(text.contains(kept), "{kept:?} is missing");
    }
}

#[test]
fn damaged_and_unknown_lines_are_skipped_and_reported() {
    let directory = tempfile::tempdir().expect("a directory");
    let live = fixture::three();
    let mut recorder = recorder(directory.path(), 0);
    feed(&mut recorder, &live.sent);
    recorder.flush(t(60_000));
    let path = files(directory.path()).remove(0);
    let mut file = fs::OpenOptions::new().append(true).open(&path).expect("the segment");
    file.write_all(b"{\"Forecast\":{\"agent\":0,\"rain\":true}}\n{\"Event\":{\"agent\":0,\"at\":\"20")
        .expect("written");
    let mut past = replay(&path, SeekTo::End);
    assert_shows(&mut past, &["1 line of a later version was skipped; the last line is incomplete and was ignored"]);
    assert_shows(&mut past, &["srv-1 leads term 41"]);
    // A recorder that starts again compresses what the killed one left.
    drop(recorder);
    let again = self::recorder(directory.path(), 90_000);
    assert!(!path.exists() && path.with_extension("ndjson.gz").exists());
    drop(again);
    assert!(Recording::open(directory.path()).is_ok());
}

#[test]
fn wrong_files_are_refused_by_their_fault() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("file");
    for (content, expected) in [
        ("", "the file is empty"),
        ("{\"Servers\":[]}\n", "this is no recording of `console record`"),
        ("\u{7f}ELF\0\0\0", "this is no recording of `console record`"),
        ("{\"recording\":{\"format\":1,\"ver", "the file is truncated: it ends within its first line"),
        (
            "{\"recording\":{\"format\":2,\"version\":\"3.1.0\"}}\n",
            "the recording has format 2, and this version reads up to 1: use console 3.1.0 or later",
        ),
    ] {
        fs::write(&path, content).expect("written");
        assert_eq!(Recording::open(&path).expect_err("a wrong file").to_string(), expected);
    }
    fs::remove_file(&path).expect("removed");
    let error = Recording::open(directory.path()).expect_err("no segments").to_string();
    assert_eq!(error, "this directory holds no recording");
    assert!(Recording::open(&path).expect_err("no file").to_string().contains("No such file"));
}

#[test]
fn second_recorder_is_refused() {
    let directory = tempfile::tempdir().expect("a directory");
    let _first = recorder(directory.path(), 0);
    let second = Writer::open(directory.path(), Limits::default(), &agents(), t(0));
    let expected = format!("another recorder (process {}) uses this directory", std::process::id());
    assert_eq!(second.expect_err("the directory is in use").to_string(), expected);
}

#[test]
fn recording_goes_on_after_an_error() {
    let parent = tempfile::tempdir().expect("a directory");
    let directory = parent.path().join("recording");
    let mut live = fixture::three();
    let mut recorder = recorder(&directory, 0);
    feed(&mut recorder, &live.sent);
    recorder.flush(t(60_000));
    // The directory is gone when the next segment starts.
    fs::rename(&directory, parent.path().join("away")).expect("moved");
    let (_, notes) = recorder.flush(t(31 * MINUTE));
    assert!(notes.len() == 1 && notes[0].contains("recording stops until this is solved"), "{notes:?}");
    let before = live.sent.len();
    fails(&mut live, 31 * MINUTE + 1_000, 1);
    feed(&mut recorder, &live.sent[before..]);
    assert_eq!(recorder.flush(t(31 * MINUTE + 12_000)).1, [""; 0]);
    fs::create_dir(&directory).expect("created");
    let (_, notes) = recorder.flush(t(32 * MINUTE));
    assert_eq!(notes, ["recording again; 1 message was lost"]);
    let past = replay(&directory, SeekTo::End);
    assert_eq!(
        past.model.past.map(|past| past.cluster.members.counts.failed),
        Some(2),
        "the picture has what was lost"
    );
}

#[test]
fn recorder_reads_the_elections_of_other_hashicorp_servers_without_a_token() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut recorder = recorder(directory.path(), 0);
    for msg in &fixture::hashicorp_three().sent {
        recorder.add(msg.clone());
    }
    let (effects, _) = recorder.flush(t(60_000));
    let searches: Vec<_> = effects.iter().filter(|effect| matches!(effect, Effect::Discover { .. })).collect();
    let is_without_token = |effect: &&Effect| matches!(effect, Effect::Discover { with_token: false, .. });
    assert!(searches.len() == 2 && searches.iter().all(is_without_token), "{effects:?}");
    let (effects, _) = recorder.flush(t(61_000));
    assert!(!effects.iter().any(|effect| matches!(effect, Effect::Discover { .. })), "one search at a time");
}

#[test]
fn old_segments_are_removed_by_size_and_age() {
    let directory = tempfile::tempdir().expect("a directory");
    let limits = Limits { bytes: 64 << 10, ..Limits::default() };
    let writer = Writer::open(directory.path(), limits, &agents(), t(0)).expect("the directory is free");
    let mut recorder = Recorder::new(writer, &agents(), Discover::WithoutToken);
    let live = fixture::three();
    feed(&mut recorder, &live.sent);
    for second in 100..1_500 {
        // The text consists of random letters, so that it does not compress.
        let text: String = (0..100_u64).map(|at| char::from(b'a' + (mix(second * 100 + at) % 26) as u8)).collect();
        let polled = Polled::MonitorLine(format!("{} [INFO] agent: {text}", t(0)));
        let at = t(i64::try_from(second).expect("small") * 1_000);
        recorder.add(Msg::Polled { agent: AGENT, at, polled });
        recorder.flush(at);
    }
    let size: u64 = files(directory.path()).iter().map(|path| fs::metadata(path).expect("a file").len()).sum();
    assert!((16 << 10..80 << 10).contains(&size), "{size} bytes");
    assert!(Recording::open(directory.path()).expect("a recording").start() > t(100_000));
}

fn mix(seed: u64) -> u64 {
    let mixed = (seed ^ 0x9e37_79b9_7f4a_7c15).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    (mixed ^ (mixed >> 29)).wrapping_mul(0x94d0_49bb_1331_11eb) >> 33
}

/// A console that was started 20 minutes after the recorder.
fn console_started_later(peers: Vec<RaftPeer>) -> Scenario {
    let mut live = Scenario::new(&["172.20.20.10:8500"]);
    live.model.setup.recording = Kind::Beside;
    let start = 20 * MINUTE;
    live.link(start, ConnectionState::Live { kind: AgentKind::Quorate });
    live.frame(start, StreamFrame::SnapshotBegin);
    fixture::running(&mut live, start, "srv-1", IDS[0], "172.20.20.10");
    let me = member("srv-1", "172.20.20.10", IDS[0], MemberStatus::Alive);
    live.event(start, "srv-1", Body::Member(MemberEvent::Present(me.into())));
    let state = RaftState { peers, ..fixture::raft_state(3, Role::Leader, 41, Some(0), Some(start)) };
    live.event(start, "srv-1", Body::Raft(RaftEvent::State(state)));
    live.frame(start, StreamFrame::SnapshotEnd);
    live
}

#[test]
fn live_console_steps_into_the_recording_and_back() {
    let directory = tempfile::tempdir().expect("a directory");
    let earlier = fixture::three();
    let mut recorder = recorder(directory.path(), 0);
    feed(&mut recorder, &earlier.sent);
    recorder.flush(t(60_000));
    let mut live = console_started_later(fixture::peers(3));
    fails(&mut live, 20 * MINUTE + 5_000, 1);
    live.press("2");
    press(&mut live, directory.path(), "[");
    assert_shows(&mut live, &["◀ 10:20:05.000  1 step back"]);
    press(&mut live, directory.path(), "[");
    assert_shows(&mut live, &["◀ 11-21 10:00:09.000  recorded  \\ live", "failed 1"]);
    press(&mut live, directory.path(), "]");
    assert_shows(&mut live, &["◀ 10:20:05.000  1 step back"]);
    press(&mut live, directory.path(), "]");
    assert_hides(&mut live, &["◀"]);
}

#[test]
fn recording_of_another_cluster_is_not_mixed_in() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut recorder = recorder(directory.path(), 0);
    feed(&mut recorder, &fixture::three().sent);
    recorder.flush(t(60_000));
    let peer = RaftPeer { id: "other".into(), node: "srv-1".into(), address: "10.0.0.1:8300".into(), voter: true };
    let mut live = console_started_later(vec![peer]);
    press(&mut live, directory.path(), "[");
    assert_shows(&mut live, &["the recording on this machine is of another cluster"]);
}

#[test]
fn recording_plays_forward() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut recorder = recorder(directory.path(), 0);
    feed(&mut recorder, &fixture::three().sent);
    recorder.flush(t(60_000));
    let mut past = replay(directory.path(), SeekTo::At(t(4_000)));
    past.press("2");
    assert_shows(&mut past, &["alive 5", "failed 0"]);
    past.tick(100_000);
    past.press("space");
    past.tick(101_500);
    assert_shows(&mut past, &["▶ 11-21 10:00:05.500  1x", "suspect 1"]);
    past.press(">");
    past.tick(102_000);
    assert_shows(&mut past, &["◀ 11-21 10:00:10.500", "the recording ends here", "failed 1"]);
}

/// A recording of format 1. Later versions must open it unchanged.
#[test]
fn format_1_is_still_read() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/recording-format-1.ndjson");
    let mut past = replay(&path, SeekTo::End);
    assert_shows(&mut past, &["srv-1 leads term 41", "1 line of a later version was skipped"]);
    let past = past.model.past.take().expect("the end of the recording");
    assert_eq!(
        (past.cluster.members.counts.total(), past.cluster.raft.elections.len(), past.cluster.checks.rows().len()),
        (5, 3, 4)
    );
    assert_eq!(past.place.screen, Screen::Overview);
}

#[test]
fn replay_has_a_failure_of_one_second_among_hundreds_of_checks() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut scenario = fixture::crowded();
    fixture::crowded_checks(&mut scenario, 81_000, &["payments-api-2"]);
    fixture::crowded_checks(&mut scenario, 82_000, &[]);
    let mut recorder = recorder(directory.path(), 0);
    feed(&mut recorder, &scenario.sent);
    recorder.flush(t(120_000));
    assert_eq!(content(directory.path()).matches("CheckChanges").count(), 2);

    let mut during = replay(directory.path(), SeekTo::At(t(81_500)));
    assert_shows(&mut during, &["payments-api 1/2"]);
    during.press("4");
    assert_shows(&mut during, &["payments-api-2", "output  503", "broker unreachable"]);
    assert_shows(&mut replay(directory.path(), SeekTo::At(t(82_000))), &["none is down or degraded"]);
}
