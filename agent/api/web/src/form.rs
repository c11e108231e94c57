//! The forms of the web UI, and their protection against cross-site request forgery.
//!
//! Each form has a token that only pages of this process contain. Browsers also name the site that a request comes
//! from; the HTTP server refuses other sites before a form gets here.

use axum::body::Bytes;
use maud::{Html, html};
use rand::Rng;
use rand::rand_core::UnwrapErr;
use rand::rngs::SysRng;

/// The name of the hidden field that holds the anti-forgery token.
const TOKEN: &str = "token";
/// The field that names the node whose agent drew the form.
const AGENT: &str = "agent";

/// The secret that forms of this process carry, and the name of its node.
pub(super) struct Token {
    secret: String,
    node: String,
}

impl Token {
    pub(super) fn random(node: &str) -> Self {
        let mut bytes = [0; 16];
        UnwrapErr(SysRng).fill_bytes(&mut bytes);
        Self { secret: hex::encode(bytes), node: node.to_owned() }
    }

    /// The hidden fields of a form.
    pub(super) fn field(&self) -> Html {
        html! {
            input type="hidden" name=(TOKEN) value=(self.secret);
            input type="hidden" name=(AGENT) value=(self.node);
        }
    }
}

/// The fields of a submitted form. There is no `Debug`, because a field may hold the secret of an ACL token.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct Fields(Vec<(String, String)>);

impl Fields {
    pub(super) fn parse(body: &Bytes) -> Self {
        Self(form_urlencoded::parse(body).into_owned().collect())
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    /// The value without surrounding blanks; empty if the form has no such field.
    pub(super) fn text(&self, name: &str) -> &str {
        self.get(name).unwrap_or_default().trim()
    }

    /// Whether the form came from a page of this process.
    pub(super) fn has(&self, token: &Token) -> bool {
        self.get(TOKEN) == Some(&*token.secret) && self.other_agent(token).is_none()
    }

    /// Returns the name of the node whose agent drew the form, if that is not this agent.
    pub(super) fn other_agent(&self, token: &Token) -> Option<&str> {
        self.get(AGENT).filter(|node| *node != token.node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_form_without_the_token_of_this_process_is_not_genuine() {
        let token = Token::random("one");
        let other = Token::random("one");
        let body = format!("token={}&node=a+b%26c", token.secret);
        let fields = Fields::parse(&Bytes::from(body));
        assert!(fields.has(&token) && !fields.has(&other));
        assert_eq!(fields.text("node"), "a b&c");
        assert!(!Fields::parse(&Bytes::from_static(b"node=a&token=")).has(&token));
        assert!(!Fields::default().has(&token));
    }
}
