//! PURE: parses the XML responses of STS and IAM. An element is accepted only at its expected place below the expected
//! root.

use std::collections::BTreeMap;

use roxmltree::{Document, Node};

/// The names that differ between IAM's API for roles and its API for users: XML element, action and parameter.
#[derive(Clone, Copy)]
pub(super) struct EntityKind {
    element: &'static str,
    pub(super) action: &'static str,
    pub(super) name_parameter: &'static str,
}

const ROLE: EntityKind = EntityKind { element: "Role", action: "GetRole", name_parameter: "RoleName" };
const USER: EntityKind = EntityKind { element: "User", action: "GetUser", name_parameter: "UserName" };

/// The AWS identity that has signed a request, as STS reports it.
pub(super) struct Caller {
    pub(super) kind: EntityKind,
    /// The ARN of the role or user, without its path and session name.
    pub(super) arn: String,
    pub(super) name: String,
    pub(super) id: String,
    pub(super) account: String,
}

#[derive(Default)]
pub(super) struct Entity {
    pub(super) arn: String,
    pub(super) id: String,
    pub(super) path: String,
    pub(super) tags: BTreeMap<String, String>,
}

impl Caller {
    pub(super) fn parse(xml: &str) -> Option<Self> {
        let document = Document::parse(xml.trim()).ok()?;
        let result = result(document.root(), "GetCallerIdentity")?;
        let arn = text(result, "Arn")?;
        let parts: Vec<&str> = arn.split(':').collect();
        let ["arn", partition, "iam" | "sts", _, account, resource] = parts[..] else { return None };
        let segments: Vec<&str> = resource.split('/').collect();
        let (kind, name) = match segments[..] {
            ["assumed-role", name, _] | ["role", .., name] => (ROLE, name),
            ["user", .., name] => (USER, name),
            _ => return None,
        };
        // The ID of a role is followed by the name of the session.
        let id = text(result, "UserId")?.split(':').next()?.to_owned();
        Some(Self {
            kind,
            arn: format!("arn:{partition}:iam::{account}:{}/{name}", kind.element.to_ascii_lowercase()),
            name: name.to_owned(),
            id,
            account: text(result, "Account")?,
        })
    }
}

impl Entity {
    pub(super) fn parse(xml: &str, kind: EntityKind) -> Option<Self> {
        let document = Document::parse(xml.trim()).ok()?;
        let entity = only_child(result(document.root(), kind.action)?, kind.element)?;
        let members = only_child(entity, "Tags").into_iter().flat_map(|tags| tags.children());
        let tags = members.filter_map(|member| text(member, "Key").zip(text(member, "Value"))).collect();
        let id = text(entity, &format!("{}Id", kind.element))?;
        Some(Self { arn: text(entity, "Arn")?, id, path: text(entity, "Path").unwrap_or_default(), tags })
    }
}

fn result<'a, 'input>(document: Node<'a, 'input>, action: &str) -> Option<Node<'a, 'input>> {
    only_child(only_child(document, &format!("{action}Response"))?, &format!("{action}Result"))
}

fn only_child<'a, 'input>(parent: Node<'a, 'input>, name: &str) -> Option<Node<'a, 'input>> {
    let mut found = parent.children().filter(|child| child.tag_name().name() == name);
    let first = found.next()?;
    found.next().is_none().then_some(first)
}

fn text(parent: Node<'_, '_>, name: &str) -> Option<String> {
    only_child(parent, name)?.text().map(str::to_owned)
}
