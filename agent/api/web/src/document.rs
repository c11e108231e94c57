//! The HTML document around a page: the header with the navigation and the cluster's verdict, the result of a change,
//! and the help.

use agent_store::list::HealthCounts;
use maud::{DOCTYPE, Html, html};
use shared_cluster::mark::Mark;
use shared_cluster::wording::verdict_line::{Facts, Form, Join, verdict_line};
use shared_events::MemberStatus;
use shared_i18n::{Language, t, with_language};
use shared_text::format;

use super::cluster::Cluster;
use super::elements::{Age, glyph, marked, shown, text};
use super::links::Links;
use super::live::Version;
use super::notices::Notice;
use super::pages::{Entry, PAGES};
use super::reader::Reader;
use super::request::{Scene, View};

/// The parts of the document around the page.
pub(super) struct Head<'a> {
    pub(super) reader: &'a Reader,
    pub(super) links: &'a Links,
    pub(super) cluster: &'a Cluster,
    pub(super) page: Option<&'static Entry>,
    /// The number of checks in each status; `None` if the state could not be read.
    pub(super) problems: Option<HealthCounts>,
    pub(super) notice: Option<Notice>,
    pub(super) language: Language,
}

/// Draws the document in the language of the reader.
pub(super) fn draw(head: &Head<'_>, view: View) -> String {
    with_language(head.language, || {
        let agent = &head.reader.web.agent;
        let scene = Scene {
            reader: head.reader,
            links: head.links,
            cluster: head.cluster,
            port: agent.port,
            is_https: agent.is_https,
            has_wan: agent.server,
        };
        let drawn = (view.draw)(&scene);
        document(head, &drawn.title, &drawn.content).into_string()
    })
}

fn document(head: &Head<'_>, title: &str, content: &Html) -> Html {
    let links = head.links;
    let cluster = head.cluster;
    let now = cluster.now.micros() / 1_000;
    html! {
        (DOCTYPE)
        html lang=(head.language.tag()) {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (shown(title)) " · " (text(&links.datacenter)) }
                link rel="icon" href=(links.asset("icon.svg"));
                link rel="stylesheet" href=(links.asset("style.css"));
                script type="module" src=(links.asset("view.js")) {}
            }
            body data-now=(now) data-version=(head.reader.version()) data-stream={ (links.root) "live" }
                data-worker=(links.asset("live.js")) {
                div #gone .gone role="alert" hidden {
                    (marked(Mark::Failed, t!("The agent does not answer since"))) " " time .clock {} ". "
                    (t!("This page comes back by itself."))
                }
                noscript { p .standstill { (marked(Mark::Quiet, t!("This page does not update itself without JavaScript."))) } }
                div #page {
                    a .skip href="#main" { (t!("Skip to the content")) }
                    header { (navigation(head)) (verdict(head)) (standstill(head)) }
                    main #main tabindex="-1" {
                        @if let Some(Notice { mark, text: words, undo }) = &head.notice {
                            p .notice .(super::elements::class(*mark)) role="status" {
                                (marked(*mark, words))
                                @if let Some(dialog) = undo { " " a href=(dialog) { (t!("Restore folder")) } }
                            }
                        }
                        (content)
                    }
                    (foot(head))
                }
                (help())
            }
        }
    }
}

/// Says why the page does not update itself, unless it does.
fn standstill(head: &Head<'_>) -> Html {
    html! {
        @if head.reader.version() == Version::Withheld {
            p .standstill { (marked(Mark::Quiet, t!("This page does not update itself until you sign in."))) }
        }
    }
}

fn navigation(head: &Head<'_>) -> Html {
    let links = head.links;
    let reader = head.reader;
    let tab = head.page.map(Entry::tab);
    let is_shown = |entry: &&Entry| !entry.key.is_empty() && (entry.path != "acls" || reader.has_access_control());
    html! {
        div .head {
            div .where { a href=(links.overview()) { (text(&links.datacenter)) } span .faint { " ▸ " (shown(&head.cluster.node_name)) } }
            nav aria-label=(t!("Pages")) { ul .pages {
                @for entry in PAGES.iter().filter(is_shown) {
                    @let is_here = tab == Some(entry.path);
                    @let address = if entry.path.is_empty() { links.overview() } else { links.page(&[entry.path]) };
                    li { a href=(slashed(entry.path, address)) aria-current=[is_here.then_some("page")] aria-keyshortcuts=(entry.key) {
                        kbd aria-hidden="true" { (entry.key) } " " ((entry.title)())
                    } }
                }
            } }
            @if reader.has_access_control() {
                a href=(links.sign_in()) aria-current=[(tab == Some("sign-in")).then_some("page")] { (if reader.is_signed_in() { t!("Token") } else { t!("Sign in") }) }
            }
        }
    }
}

/// Appends a slash to the URL of the key browser's top folder, as in Consul's UI. Other URLs are unchanged.
fn slashed(path: &str, address: String) -> String {
    if path == "kv" { format!("{address}/") } else { address }
}

/// The verdict, the leader, and the number of problems. Screen readers announce only changes of the verdict, because
/// the ages change all the time.
fn verdict(head: &Head<'_>) -> Html {
    let cluster = head.cluster;
    if !head.reader.sees_servers() {
        let text = if head.reader.web.blocked.servers() {
            t!("block_endpoints hides the state of the servers")
        } else {
            head.reader.why_hidden(t!("your token may not read the state of the servers"))
        };
        return html! { div .verdict { div role="status" { (marked(Mark::Unknown, text)) } (problems(head)) } };
    }
    let facts = Facts {
        verdict: cluster.verdict(),
        raft: &cluster.raft,
        servers: &cluster.servers,
        lost_voters: cluster.lost_voters.as_ref(),
        here: &cluster.node_name,
        advice: Some(t!("open the pages of another server")),
        now: cluster.now,
        utc_offset_s: 0,
    };
    let line = verdict_line(facts, Form::Long);
    html! {
        div .verdict .failed[line.mark == Mark::Failed] {
            div role="status" aria-live="polite" {
                strong { (marked(line.mark, line.heading)) }
                @for phrase in &line.phrases {
                    @if phrase.join == Join::Dot { span .faint { " · " } } @else { " " }
                    span .warning[phrase.is_warning] { (text(&phrase.text)) }
                }
            }
            @if let Some(since) = line.since { div { (t!("for")) " " (Age { since, now: cluster.now }) } }
            @if let Some((name, words)) = &line.leader { div { (glyph(Mark::Leader)) " " strong { (shown(name)) } (leader(cluster, words)) } }
            (problems(head))
        }
    }
}

/// Draws the text about the leader. The script keeps the age in it current, because a quiet cluster triggers no refresh
/// of the page.
fn leader(cluster: &Cluster, words: &str) -> Html {
    let since = cluster.raft.leader_info().and_then(|info| info.since);
    let age = since.map(|since| format::age_whole(cluster.now.micros_since(since)));
    let parts = age.as_ref().and_then(|age| words.rsplit_once(age.as_str()));
    html! {
        @if let (Some(since), Some((before, after))) = (since, parts) {
            (text(before)) (Age { since, now: cluster.now }) (text(after))
        } @else { (text(words)) }
    }
}

fn problems(head: &Head<'_>) -> Html {
    let links = head.links;
    let cluster = head.cluster;
    let checks = head.problems.unwrap_or_default();
    // An agent behind a partition sees running members as failed, so their numbers are left out.
    let is_partial = cluster.raft.is_view_partial();
    let nodes = |status: MemberStatus| (status.into(), if is_partial { 0 } else { cluster.count(status) });
    let failed = nodes(MemberStatus::Failed);
    let suspect = nodes(MemberStatus::Suspect);
    let critical = (Mark::Failed, checks.critical as usize);
    let warning = (Mark::Warning, checks.warning as usize);
    let rows = [
        (failed, t!("{n} member"), t!("{n} members"), links.page(&["nodes"]) + "?filter=status%3Dfailed"),
        (suspect, t!("{n} suspect"), t!("{n} suspects"), links.page(&["nodes"]) + "?filter=status%3Dsuspect"),
        (critical, t!("{n} check"), t!("{n} checks"), links.overview() + "#attention"),
        (warning, t!("{n} check"), t!("{n} checks"), links.overview() + "#attention"),
    ];
    html! {
        div .problems {
            @if head.problems.is_none() { (marked(Mark::Unknown, t!("checks not read"))) }
            @for ((mark, n), one, more, link) in rows.into_iter().filter(|((_, n), ..)| *n > 0) {
                a href=(link) { (marked(mark, &shared_i18n::fill(if n == 1 { one } else { more }, &[("n", &format::count(n as u64))]))) }
            }
        }
    }
}

fn foot(head: &Head<'_>) -> Html {
    html! {
        footer .foot {
            span { "Quorate " (head.reader.web.agent.version) }
            span { (t!("? shows the keys")) }
            span { (t!("The same in a terminal:")) " " code { "console" } }
        }
    }
}

fn help() -> Html {
    let keys = [
        ("1-9", t!("pages")),
        ("/", t!("filter; esc leaves it")),
        ("j k", t!("next and previous row")),
        ("g G", t!("first and last row")),
        ("enter", t!("open")),
        ("J", t!("join, on the overview and the list of nodes")),
        ("M T L X P R", t!("changes, on the page of a node: each of them asks first")),
        ("?", t!("these keys")),
    ];
    html! {
        dialog #help aria-labelledby="help-title" {
            h2 #help-title { (t!("Keys of the keyboard")) }
            dl .facts { @for (key, meaning) in keys { dt { kbd { (key) } } dd { (meaning) } } }
            h2 { (t!("Filter")) }
            dl .facts {
                dt { code { "web" } } dd { (t!("rows with this text")) }
                dt { code { "!web" } } dd { (t!("rows without it")) }
                dt { code { "status=failed" } } dd { (t!("a column with this value; != for any other")) }
                dt { code { "node~^db-" } } dd { (t!("a column that matches a regular expression")) }
                dt { code { "meta.rack=3" } } dd { (t!("metadata of the node")) }
                dt { code { "a b or c" } } dd { (t!("both of a and b, or c")) }
            }
            form method="dialog" { button { (t!("Close")) } }
        }
    }
}
