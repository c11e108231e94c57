//! Parses HTML in which every element is closed, as the agent and a browser write it. Pure.

/// The elements without a closing tag.
const VOID: [&str; 7] = ["!DOCTYPE", "br", "hr", "img", "input", "link", "meta"];
/// The elements whose text runs on with that of their neighbours.
const INLINE: [&str; 6] = ["a", "code", "kbd", "span", "strong", "time"];

#[derive(Clone, Debug, Default)]
pub struct Element {
    pub name: String,
    pub(super) attributes: Vec<(String, String)>,
    pub(super) children: Vec<Node>,
}

#[derive(Clone, Debug)]
pub(super) enum Node {
    Element(Element),
    Text(String),
}

impl Element {
    /// Returns an element without a name that holds the document.
    #[track_caller]
    pub fn parse(mut html: &str) -> Self {
        let mut parents = Vec::new();
        let mut open = Self::default();
        while let Some((text, tag)) = html.split_once('<') {
            open.push_text(text);
            if let Some(closing) = tag.strip_prefix('/') {
                let (name, rest) = closing.split_once('>').expect("the end of a tag");
                assert_eq!(name, open.name, "a closing tag");
                let closed = std::mem::replace(&mut open, parents.pop().expect("an open element"));
                open.children.push(Node::Element(closed));
                html = rest;
                continue;
            }
            let (element, rest) = Self::opening(tag);
            if VOID.contains(&element.name.as_str()) {
                open.children.push(Node::Element(element));
            } else {
                parents.push(std::mem::replace(&mut open, element));
            }
            html = rest;
        }
        assert!(parents.is_empty(), "{} is not closed", open.name);
        open.push_text(html);
        open
    }

    pub fn attribute(&self, name: &str) -> Option<&str> {
        self.attributes.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    pub fn elements(&self) -> impl Iterator<Item = &Self> {
        self.children.iter().filter_map(|child| if let Node::Element(element) = child { Some(element) } else { None })
    }

    /// The descendants that a CSS selector names. Each of its words is a tag, one `.class`, `#id`, `[name]` or
    /// `[name=value]`, or a tag with one of these.
    pub fn all(&self, selector: &str) -> Vec<&Self> {
        let mut found = vec![self];
        for word in selector.split(' ') {
            let selector = Selector::parse(word);
            std::mem::take(&mut found).into_iter().for_each(|parent| parent.collect(&selector, &mut found));
        }
        found
    }

    pub fn first(&self, selector: &str) -> Option<&Self> {
        self.all(selector).first().copied()
    }

    /// A copy without the descendants that a selector of one word names.
    pub fn without(&self, selector: &str) -> Self {
        self.pruned(&Selector::parse(selector))
    }

    /// The text as a browser shows it, in one line: a run of white space is one blank.
    pub fn text(&self) -> String {
        let mut text = String::new();
        self.write_text(&mut text);
        text.split_ascii_whitespace().collect::<Vec<_>>().join(" ")
    }

    /// The text of the first descendant that a selector names; empty if there is none.
    pub fn text_of(&self, selector: &str) -> String {
        self.first(selector).map(Self::text).unwrap_or_default()
    }

    /// The text between the child elements, with its white space.
    pub fn own_text(&self) -> String {
        let texts = self.children.iter().map(|child| if let Node::Text(text) = child { text } else { "" });
        texts.collect()
    }

    /// The content of an `input` or a `textarea`.
    pub fn value(&self) -> String {
        let text = self.own_text();
        self.attribute("value").or(text.strip_prefix('\n')).unwrap_or(&text).to_owned()
    }

    /// Parses a tag after its `<`, and returns the rest after its `>`.
    fn opening(tag: &str) -> (Self, &str) {
        let (name, mut rest) = tag.split_at(tag.find([' ', '>']).expect("the end of a tag"));
        let mut attributes = Vec::new();
        while let Some(attribute) = rest.strip_prefix(' ') {
            let (name, after) = attribute.split_at(attribute.find([' ', '=', '>']).expect("the end of a tag"));
            let (value, after) = after.strip_prefix("=\"").and_then(|it| it.split_once('"')).unwrap_or(("", after));
            attributes.push((name.to_owned(), unescaped(value)));
            rest = after;
        }
        let element = Self { name: name.to_owned(), attributes, children: Vec::new() };
        (element, rest.strip_prefix('>').expect("the end of a tag"))
    }

    fn push_text(&mut self, text: &str) {
        if !text.is_empty() {
            self.children.push(Node::Text(unescaped(text)));
        }
    }

    fn collect<'a>(&'a self, selector: &Selector<'_>, found: &mut Vec<&'a Self>) {
        for child in &self.children {
            let Node::Element(element) = child else { continue };
            if selector.names(element) {
                found.push(element);
            }
            element.collect(selector, found);
        }
    }

    fn pruned(&self, selector: &Selector<'_>) -> Self {
        let children = self.children.iter().filter_map(|child| match child {
            Node::Element(element) if selector.names(element) => None,
            Node::Element(element) => Some(Node::Element(element.pruned(selector))),
            Node::Text(_) => Some(child.clone()),
        });
        Self { name: self.name.clone(), attributes: self.attributes.clone(), children: children.collect() }
    }

    fn write_text(&self, out: &mut String) {
        for child in &self.children {
            match child {
                Node::Text(text) => out.push_str(text),
                Node::Element(element) if element.attribute("hidden").is_some() => {}
                Node::Element(element) if INLINE.contains(&element.name.as_str()) => element.write_text(out),
                Node::Element(element) => {
                    out.push(' ');
                    element.write_text(out);
                    out.push(' ');
                }
            }
        }
    }
}

pub fn unescaped(html: &str) -> String {
    if !html.as_bytes().contains(&b'&') {
        return html.to_owned();
    }
    let entities =
        [("&lt;", "<"), ("&gt;", ">"), ("&quot;", "\""), ("&#39;", "'"), ("&nbsp;", "\u{a0}"), ("&amp;", "&")];
    entities.into_iter().fold(html.to_owned(), |text, (entity, symbol)| text.replace(entity, symbol))
}

/// One word of a selector.
struct Selector<'a> {
    /// Empty for any tag.
    tag: &'a str,
    /// Empty for none.
    attribute: &'a str,
    /// The value of the attribute, or one of its classes.
    value: Option<&'a str>,
}

impl<'a> Selector<'a> {
    fn parse(word: &'a str) -> Self {
        let (tag, rest) = word.split_at(word.find(['.', '#', '[']).unwrap_or(word.len()));
        let (attribute, value) = match rest.trim_end_matches(']').split_at_checked(1) {
            Some((".", class)) => ("class", Some(class)),
            Some(("#", id)) => ("id", Some(id)),
            Some((_, pair)) => pair.split_once('=').map_or((pair, None), |(name, value)| (name, Some(value))),
            None => ("", None),
        };
        Self { tag, attribute, value }
    }

    fn names(&self, element: &Element) -> bool {
        let has_value = |found: &str| match self.value {
            Some(class) if self.attribute == "class" => found.split(' ').any(|it| it == class),
            Some(value) => found == value,
            None => true,
        };
        let has_tag = self.tag.is_empty() || self.tag == element.name;
        has_tag && (self.attribute.is_empty() || element.attribute(self.attribute).is_some_and(has_value))
    }
}
