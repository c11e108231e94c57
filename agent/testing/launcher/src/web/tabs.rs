//! Open pages, which are fetched again when `live.js` and `view.js` would. No other file knows the live stream.

use std::sync::mpsc::sync_channel;
use std::sync::{Arc, Mutex, Weak};
use std::thread;
use std::time::Duration;

use super::outline::difference;
use super::visitor::{Page, Visitor};
use crate::http::{Answer, Stream};

const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The visible pages of one browser, which share a stream.
pub struct Tabs {
    visitor: Visitor,
    tabs: Arc<[Tab]>,
}

struct Tab {
    url: String,
    /// Most answers are replaced before anybody looks, so only a look parses one.
    shown: Mutex<Answer>,
}

impl Tabs {
    #[track_caller]
    pub fn open(visitor: &Visitor, urls: &[impl AsRef<str>]) -> Self {
        let load = |url: &str| visitor.fetch("GET", url, "").unwrap_or_else(|error| panic!("GET {url}: {error}")).1;
        let tab = |url: &str| Tab { url: url.to_owned(), shown: Mutex::new(load(url)) };
        let tabs: Arc<[Tab]> = urls.iter().map(|url| tab(url.as_ref())).collect();
        let stream = tabs[0].data("stream");
        let followed = Arc::downgrade(&tabs);
        let follower = visitor.clone();
        thread::spawn(move || follow(&follower, &stream, &followed));
        Self { visitor: visitor.clone(), tabs }
    }

    pub fn urls(&self) -> impl Iterator<Item = &str> {
        self.tabs.iter().map(|tab| tab.url.as_str())
    }

    /// The page that the tab with this address shows now.
    #[track_caller]
    pub fn page(&self, url: &str) -> Arc<Page> {
        self.tabs.iter().find(|tab| tab.url == url).expect("an open page").page()
    }

    /// Describes how an open page differs from a reloaded one, which does not replace it.
    #[track_caller]
    pub fn difference(&self, url: &str) -> Option<String> {
        let reloaded = self.visitor.open(url);
        difference(&self.page(url).document, &reloaded.document)
    }
}

impl Tab {
    fn page(&self) -> Arc<Page> {
        Arc::new(Page::parse(self.url.clone(), &self.shown.lock().expect("no panic")))
    }

    /// An attribute of the body.
    fn data(&self, name: &str) -> String {
        let shown = self.shown.lock().expect("no panic");
        let value = shown.body.split_once(&format!(" data-{name}=\"")).and_then(|(_, rest)| rest.split_once('"'));
        value.unwrap_or_else(|| panic!("no data-{name} in {shown:?}")).0.to_owned()
    }

    fn refresh(&self, visitor: &Visitor) {
        if let Ok((_, answer)) = visitor.fetch("GET", &self.url, "")
            && answer.header("content-type").is_some_and(|it| it.starts_with("text/html"))
        {
            *self.shown.lock().expect("no panic") = answer;
        }
    }
}

/// Follows the stream until the tabs are dropped. Each tab fetches by itself, and once more if a version has arrived
/// meanwhile.
fn follow(visitor: &Visitor, url: &str, tabs: &Weak<[Tab]>) {
    thread::scope(|scope| {
        let start_fetcher = |at: usize| {
            let (sender, requests) = sync_channel(1);
            scope.spawn(move || requests.iter().filter_map(|()| tabs.upgrade()).for_each(|it| it[at].refresh(visitor)));
            sender
        };
        let fetchers: Vec<_> = (0..tabs.upgrade().map_or(0, |tabs| tabs.len())).map(start_fetcher).collect();
        while tabs.strong_count() > 0 {
            let mut stream = Stream::open_with(&visitor.address, url, &visitor.headers).ok().map(|(_, stream)| stream);
            while let Some(frame) = stream.as_mut().and_then(Stream::next_frame)
                && let Some(tabs) = tabs.upgrade()
            {
                let Some(version) = frame.lines().find_map(|line| line.strip_prefix("data: ")) else { continue };
                let outdated = tabs.iter().zip(&fetchers).filter(|(tab, _)| tab.data("version") != version);
                for (_, fetcher) in outdated {
                    // The error is ignored, because it means that a fetch is due already.
                    let _ = fetcher.try_send(());
                }
            }
            thread::sleep(RETRY_DELAY);
        }
    });
}
