//! A user of the web UI with a browser that runs no script.

use std::collections::BTreeMap;
use std::fmt::{self, Write};
use std::io;
use std::time::Duration;

use super::html::Element;
use crate::http::{self, Answer};

const ANSWER_MAX: Duration = Duration::from_secs(60);
const REDIRECTS_MAX: usize = 5;

#[derive(Clone)]
pub struct Visitor {
    pub(super) address: String,
    /// The headers of each request, each with its line break.
    pub(super) headers: String,
}

#[derive(Clone)]
pub struct Page {
    /// The path and the query, after any redirects.
    pub url: String,
    pub status: u16,
    pub document: Element,
}

impl Visitor {
    pub fn at(address: &str) -> Self {
        Self { address: address.to_owned(), headers: String::new() }
    }

    pub fn with_token(self, token: &str) -> Self {
        Self { headers: format!("X-Consul-Token: {token}\r\n"), ..self }
    }

    #[track_caller]
    pub fn open(&self, url: &str) -> Page {
        self.request("GET", url, "").unwrap_or_else(|error| panic!("GET {url}: {error}"))
    }

    /// Follows the first link with this text.
    #[track_caller]
    pub fn follow(&self, page: &Page, text: &str) -> Page {
        let link = page.document.all("a").into_iter().find(|link| link.text() == text);
        self.open(&page.target(link.unwrap_or_else(|| panic!("no link {text:?} on {page:?}"))))
    }

    /// Presses a button, after typing texts into the fields with these names. All other fields are sent as drawn, and
    /// a box is ticked if it is required or named.
    #[track_caller]
    pub fn submit(&self, page: &Page, typed: &[(&str, &str)], button: &str) -> Page {
        let (form, button) = page.button(button).unwrap_or_else(|| panic!("no button {button:?} on {page:?}"));
        let is_sent = |field: &&Element| {
            let is_ticked = field.attribute("checked").or(field.attribute("required")).is_some();
            let is_typed = typed.iter().any(|(name, _)| field.attribute("name") == Some(name));
            is_ticked || is_typed || field.attribute("type") != Some("checkbox")
        };
        let fields = [form.all("input"), form.all("textarea"), vec![button]].concat().into_iter().filter(is_sent);
        let mut values: BTreeMap<_, _> = fields.filter_map(|it| Some((it.attribute("name")?, it.value()))).collect();
        for (name, text) in typed {
            *values.get_mut(name).unwrap_or_else(|| panic!("no field {name} on {page:?}")) = (*text).to_owned();
        }
        let pairs: Vec<String> = values.iter().map(|(name, value)| format!("{name}={}", encoded(value))).collect();
        let url = page.resolve(form.attribute("action").unwrap_or_default());
        self.request("POST", &url, &pairs.join("&")).unwrap_or_else(|error| panic!("POST {url}: {error}"))
    }

    fn request(&self, method: &str, url: &str, body: &str) -> io::Result<Page> {
        self.fetch(method, url, body).map(|(url, answer)| Page::parse(url, &answer))
    }

    /// Follows redirects, and returns the last address with its answer.
    pub(super) fn fetch(&self, method: &str, url: &str, body: &str) -> io::Result<(String, Answer)> {
        let send = |line: String, body: &str| http::request_with(&self.address, &line, &self.headers, body, ANSWER_MAX);
        let mut url = without_fragment(url).to_owned();
        let mut answer = send(format!("{method} {url}"), body)?;
        for _ in 0..REDIRECTS_MAX {
            let Some(location) = answer.header("location") else { break };
            url = without_fragment(location).to_owned();
            answer = send(format!("GET {url}"), "")?;
        }
        Ok((url, answer))
    }
}

impl Page {
    pub(super) fn parse(url: String, answer: &Answer) -> Self {
        Self { url, status: answer.status, document: Element::parse(&answer.body) }
    }

    /// The text of the header below the navigation: the verdict, and the numbers of problems.
    pub fn verdict(&self) -> String {
        self.document.text_of("header .verdict")
    }

    /// The text below the header, without that in the fields of forms.
    pub fn text(&self) -> String {
        self.document.first("main").unwrap_or(&self.document).without("textarea").text()
    }

    /// The text of the row of a table that has this name.
    pub fn row(&self, name: &str) -> Option<String> {
        let mut rows = self.document.all("tbody tr").into_iter();
        rows.find(|row| row.text_of("th a") == name).map(Element::text)
    }

    /// The content of the field with this name.
    pub fn field(&self, name: &str) -> Option<String> {
        self.document.first(&format!("form [name={name}]")).map(Element::value)
    }

    /// The description of a term in a list of facts.
    pub fn fact(&self, term: &str) -> Option<&Element> {
        let mut facts = self.document.all("main dl").into_iter().flat_map(Element::elements);
        facts.find(|it| it.name == "dt" && it.text() == term)?;
        facts.next()
    }

    pub fn has_button(&self, text: &str) -> bool {
        self.button(text).is_some()
    }

    /// The addresses that the links lead to.
    pub fn links(&self) -> Vec<String> {
        self.document.all("a").into_iter().map(|link| self.target(link)).collect()
    }

    pub fn target(&self, link: &Element) -> String {
        self.resolve(link.attribute("href").expect("the address of a link"))
    }

    fn resolve(&self, address: &str) -> String {
        match address.chars().next() {
            Some('?') => format!("{}{address}", self.url.split('?').next().unwrap_or_default()),
            Some('#') | None => format!("{}{address}", self.url),
            Some(_) => address.to_owned(),
        }
    }

    /// The button with this text, and its form.
    fn button(&self, text: &str) -> Option<(&Element, &Element)> {
        let forms = self.document.all("form[method=post]").into_iter();
        let mut buttons = forms.flat_map(|form| form.all("button").into_iter().map(move |button| (form, button)));
        buttons.find(|(_, button)| button.text() == text)
    }
}

impl fmt::Debug for Page {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({}): {} | {}", self.url, self.status, self.verdict(), self.text())
    }
}

fn without_fragment(url: &str) -> &str {
    url.split_once('#').map_or(url, |(url, _)| url)
}

fn encoded(text: &str) -> String {
    text.bytes().fold(String::new(), |mut out, byte| {
        let _ = write!(out, "%{byte:02X}");
        out
    })
}
