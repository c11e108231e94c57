//! Drives a real Chromium through ChromeDriver, which speaks the WebDriver protocol: JSON over HTTP.
//!
//! Each browser has a driver and a profile of its own.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::{eventually, http_request, reserve_core, scratch};

const COMMAND_TIMEOUT: Duration = Duration::from_secs(60);
/// The pause within a double click.
const CLICK_PAUSE_MS: u64 = 120;
/// The name under which WebDriver returns an element.
const ELEMENT: &str = "element-6066-11e4-a52e-4f735466cecf";
/// The flags of Chromium. Without them it would look for updates and contact other hosts.
const FLAGS: &[&str] = &[
    "--headless=new",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--no-proxy-server",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--disable-dev-shm-usage",
    "--hide-scrollbars",
];

pub(crate) struct Browser {
    driver: Child,
    address: String,
    session: String,
    _profile: TempDir,
}

/// Starts ChromeDriver. Returns `None` if its port is taken: it picks one for IPv6, and then needs the same for IPv4.
fn start_driver() -> Option<(Child, u16)> {
    let driver = Command::new("chromedriver").arg("--port=0").stdout(Stdio::piped()).stderr(Stdio::null()).spawn();
    let mut driver = driver.expect("chromedriver is installed (Debian: chromium-driver)");
    let mut output = String::new();
    for line in BufReader::new(driver.stdout.take().expect("a pipe")).lines().map_while(Result::ok) {
        if let Some(port) = line.strip_prefix("ChromeDriver was started successfully on port ") {
            return Some((driver, port.trim_end_matches('.').parse().expect("a port")));
        }
        output += &line;
    }
    let status = driver.wait();
    assert!(output.contains("port not available"), "chromedriver has ended with {status:?}: {output}");
    None
}

impl Browser {
    /// Starts a browser whose reader prefers `language`.
    pub(crate) fn start(language: &str) -> Self {
        Self::start_with(language, &[])
    }

    pub(crate) fn start_with(language: &str, more_flags: &[String]) -> Self {
        reserve_core();
        let (driver, port) =
            eventually("a free port for chromedriver", start_driver, Option::is_some).expect("started");
        let address = format!("127.0.0.1:{port}");
        let profile = scratch();
        let mut flags: Vec<String> = FLAGS.iter().map(ToString::to_string).collect();
        flags.extend_from_slice(more_flags);
        flags.push(format!("--user-data-dir={}", profile.path().display()));
        // Chromium's sandbox does not work for root.
        flags.extend(rustix::process::geteuid().is_root().then(|| "--no-sandbox".to_owned()));
        let options = json!({ "args": flags, "prefs": { "intl.accept_languages": language } });
        let wanted = json!({ "capabilities": { "alwaysMatch": { "goog:chromeOptions": options } } });
        let mut browser = Self { driver, address, session: String::new(), _profile: profile };
        let created = browser.send("POST /session", &wanted);
        let session = created["sessionId"].as_str().unwrap_or_else(|| panic!("Chromium does not start: {created}"));
        browser.session = format!("/session/{session}");
        browser
    }

    /// Sends a command and returns its value, or the error that describes why there is none.
    fn send(&self, line: &str, body: &Value) -> Value {
        let body = if line.starts_with("GET") { String::new() } else { body.to_string() };
        let answer = http_request(&self.address, line, &body, COMMAND_TIMEOUT).expect("an answer of chromedriver");
        answer.json()["value"].take()
    }

    #[track_caller]
    fn command(&self, method: &str, path: &str, body: &Value) -> Value {
        let value = self.send(&format!("{method} {}{path}", self.session), body);
        assert!(value["error"].is_null(), "{method} {path} {body}: {}", value["message"]);
        value
    }

    #[track_caller]
    pub(crate) fn open(&self, address: &str) {
        self.command("POST", "/url", &json!({ "url": address }));
    }

    pub(crate) fn address(&self) -> String {
        self.command("GET", "/url", &Value::Null).as_str().expect("a text").to_owned()
    }

    #[track_caller]
    pub(crate) fn back(&self) {
        self.command("POST", "/back", &json!({}));
    }

    /// Runs the body of a function in the page.
    #[track_caller]
    pub(crate) fn run(&self, script: &str) -> Value {
        self.command("POST", "/execute/sync", &json!({ "script": script, "args": [] }))
    }

    /// Runs a script that calls `done` with its result.
    #[track_caller]
    pub(crate) fn run_async(&self, script: &str) -> Value {
        let script = format!("const done = arguments[0]; {script}");
        self.command("POST", "/execute/async", &json!({ "script": script, "args": [] }))
    }

    /// The text of the page as a reader sees it.
    pub(crate) fn text(&self) -> String {
        self.run("return document.body.innerText").as_str().unwrap_or_default().to_owned()
    }

    /// Waits until the page has a text.
    #[track_caller]
    pub(crate) fn wait_for(&self, text: &str) {
        eventually(&format!("{text:?} on {}", self.address()), || self.text(), |seen| seen.contains(text));
    }

    /// Acts on an element as soon as it is there. The page may replace it meanwhile, as when another one loads.
    #[track_caller]
    fn act(&self, (using, value): (&str, &str), action: &str, body: &Value) {
        let query = json!({ "using": using, "value": value });
        let act = || {
            let element = self.send(&format!("POST {}/element", self.session), &query);
            let Some(id) = element[ELEMENT].as_str() else { return element["message"].to_string() };
            self.send(&format!("POST {}/element/{id}/{action}", self.session), body)["message"].to_string()
        };
        eventually(&format!("{value} on {}", self.address()), act, |error| error == "null");
    }

    #[track_caller]
    pub(crate) fn click(&self, selector: &str) {
        self.act(("css selector", selector), "click", &json!({}));
        self.wait_for_answer();
    }

    /// Clicks twice in one place, as fast as people do.
    #[track_caller]
    pub(crate) fn double_click(&self, selector: &str) {
        let find = format!("const it = document.querySelector({selector:?}); it?.scrollIntoView(); return it");
        let element = eventually(selector, || self.run(&find), |element| !element.is_null());
        let click = [json!({ "type": "pointerDown", "button": 0 }), json!({ "type": "pointerUp", "button": 0 })];
        let place = [json!({ "type": "pointerMove", "origin": element, "x": 0, "y": 0, "duration": 0 })];
        let steps = [&place[..], &click, &[json!({ "type": "pause", "duration": CLICK_PAUSE_MS })], &click].concat();
        let actions = json!([{ "type": "pointer", "id": "mouse", "actions": steps }]);
        self.command("POST", "/actions", &json!({ "actions": actions }));
        self.wait_for_answer();
    }

    /// Waits until no form is being sent. WebDriver itself waits only for a form that is sent without the script.
    #[track_caller]
    pub(crate) fn wait_for_answer(&self) {
        let query = json!({ "using": "css selector", "value": "form[aria-busy]" });
        let busy = || self.send(&format!("POST {}/elements", self.session), &query);
        eventually("the answer to a form", busy, |forms| *forms == json!([]));
    }

    /// Follows the link with this text.
    #[track_caller]
    pub(crate) fn follow(&self, text: &str) {
        self.act(("link text", text), "click", &json!({}));
    }

    /// Types into a field after emptying it.
    #[track_caller]
    pub(crate) fn fill(&self, selector: &str, text: &str) {
        self.act(("css selector", selector), "clear", &json!({}));
        self.act(("css selector", selector), "value", &json!({ "text": text }));
    }

    /// The text in a field; `None` if the page has no such field.
    pub(crate) fn value(&self, selector: &str) -> Option<String> {
        self.run(&format!("return document.querySelector({selector:?})?.value")).as_str().map(str::to_owned)
    }

    /// Presses keys wherever the focus is.
    #[track_caller]
    pub(crate) fn press(&self, keys: &str) {
        self.press_slowly(keys, Duration::ZERO);
    }

    /// Like [`Self::press`], with a pause after each key.
    #[track_caller]
    pub(crate) fn press_slowly(&self, keys: &str, pause: Duration) {
        let strokes = keys.chars().flat_map(|key| {
            let [down, up] = ["keyDown", "keyUp"].map(|kind| json!({ "type": kind, "value": key.to_string() }));
            [down, up, json!({ "type": "pause", "duration": pause.as_millis() })]
        });
        let actions = json!([{ "type": "key", "id": "keys", "actions": strokes.collect::<Vec<_>>() }]);
        self.command("POST", "/actions", &json!({ "actions": actions }));
    }

    /// The handle of the current tab.
    pub(crate) fn tab(&self) -> String {
        self.command("GET", "/window", &Value::Null).as_str().expect("a handle").to_owned()
    }

    /// Opens another tab and returns its handle.
    pub(crate) fn new_tab(&self) -> String {
        let tab = self.command("POST", "/window/new", &json!({ "type": "tab" }));
        tab["handle"].as_str().expect("a handle").to_owned()
    }

    pub(crate) fn switch_to(&self, tab: &str) {
        self.command("POST", "/window", &json!({ "handle": tab }));
    }

    /// Sets the size of the page and the colour scheme that the reader prefers.
    pub(crate) fn emulate(&self, width: u32, height: u32, scheme: &str) {
        let size = json!({ "width": width, "height": height, "deviceScaleFactor": 1, "mobile": false });
        self.devtools("Emulation.setDeviceMetricsOverride", &size);
        let features = json!({ "features": [{ "name": "prefers-color-scheme", "value": scheme }] });
        self.devtools("Emulation.setEmulatedMedia", &features);
    }

    pub(crate) fn disable_scripts(&self) {
        self.devtools("Emulation.setScriptExecutionDisabled", &json!({ "value": true }));
    }

    fn devtools(&self, command: &str, params: &Value) -> Value {
        self.command("POST", "/goog/cdp/execute", &json!({ "cmd": command, "params": params }))
    }

    /// A screenshot of the visible part of the page: WebP in Base64.
    pub(crate) fn screenshot(&self) -> String {
        let screenshot = self.devtools("Page.captureScreenshot", &json!({ "format": "webp", "quality": 80 }));
        screenshot["data"].as_str().expect("a screenshot").to_owned()
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        if !self.session.is_empty() {
            let _ = http_request(&self.address, &format!("DELETE {}", self.session), "", COMMAND_TIMEOUT);
        }
        // The error is ignored, because the driver may have ended already.
        let _ = self.driver.kill();
        let _ = self.driver.wait();
    }
}
