//! Why a token was refused, in the words of Consul 1.15: who lacks which permission on what.

use std::fmt;

use super::Access;

const DENIED: &str = "Permission denied";

/// The token that an authorizer belongs to, as a denial names it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Holder {
    /// A token without an accessor, such as the recovery token of an agent.
    #[default]
    Unnamed,
    Anonymous,
    Accessor(String),
}

/// The cause of a refusal by ACLs. The default value is a denial that gives no cause.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Denial(Box<str>);

impl Denial {
    /// A denial that says which permission `holder` lacks. `name` is `None` for the scopes `acl`, `keyring` and
    /// `operator`, whose rules have no names.
    pub(super) fn new(holder: &Holder, kind: &str, name: Option<&str>, access: Access) -> Self {
        let lacks = format!("lacks permission '{kind}:{}'", access.name());
        let on = name.map(|name| format!(" on {name:?}")).unwrap_or_default();
        Self::with_cause(&match holder {
            Holder::Unnamed => format!("provided token {lacks}{on}"),
            Holder::Accessor(id) => format!("token with AccessorID '{id}' {lacks}{on}"),
            Holder::Anonymous => format!(
                "anonymous token {lacks}{on}. The anonymous token is used implicitly when a request does not specify a \
                 token."
            ),
        })
    }

    pub fn with_cause(cause: &str) -> Self {
        Self(cause.into())
    }

    /// The denial that an error text stands for.
    pub fn parse(text: &str) -> Option<Self> {
        Some(Self::with_cause(text.strip_prefix(DENIED)?.trim_start_matches([':', ' '])))
    }

    pub fn cause(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Denial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() { f.write_str(DENIED) } else { write!(f, "{DENIED}: {}", self.0) }
    }
}

impl std::error::Error for Denial {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_denial_names_the_token_and_the_permission() {
        let check = |holder: Holder, name: Option<&str>, expected: &str| {
            let denial = Denial::new(&holder, if name.is_some() { "key" } else { "acl" }, name, Access::Read);
            assert_eq!(denial.to_string(), format!("Permission denied: {expected}"));
            assert_eq!(Denial::parse(&denial.to_string()), Some(denial));
        };
        check(Holder::Unnamed, None, "provided token lacks permission 'acl:read'");
        let named = r#"token with AccessorID '1' lacks permission 'key:read' on "a\n""#;
        check(Holder::Accessor("1".to_owned()), Some("a\n"), named);
        let anonymous = "anonymous token lacks permission 'key:read' on \"k\". The anonymous token is used implicitly \
                         when a request does not specify a token.";
        check(Holder::Anonymous, Some("k"), anonymous);
        assert_eq!(Denial::parse("Permission denied"), Some(Denial::default()));
        assert_eq!(Denial::parse("ACL not found"), None);
    }
}
