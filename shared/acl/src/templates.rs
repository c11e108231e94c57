//! The built-in policy templates, such as `builtin/service`. They are expanded into rules when a token is resolved.

use super::is_identity_name;

const VARIABLE: &str = "{{.Name}}";
const READ_AGENTS: Rule = ("agent_prefix", Some(""), "read");
const READ_NODES: Rule = ("node_prefix", Some(""), "read");
const READ_SERVICES: Rule = ("service_prefix", Some(""), "read");
const WRITE_SERVICES: Rule = ("service_prefix", Some(""), "write");
const WRITE_SERVICE: Rule = ("service", Some(VARIABLE), "write");

/// The keyword, the name if the keyword takes one, and the access.
type Rule = (&'static str, Option<&'static str>, &'static str);

pub struct Template {
    pub name: &'static str,
    /// The last digit of the template's ID, which is the same as in Consul. All other digits are 0.
    number: u8,
    pub description: &'static str,
    rules: &'static [Rule],
}

/// All built-in templates, sorted by name.
pub static TEMPLATES: [Template; 6] = [
    Template {
        name: "builtin/api-gateway",
        number: 8,
        description: "For an API gateway: registers it, and reads the catalog.",
        rules: &[("mesh", None, "read"), READ_NODES, READ_SERVICES, WRITE_SERVICE],
    },
    Template {
        name: "builtin/dns",
        number: 5,
        description: "For DNS: reads all nodes, services and prepared queries.",
        rules: &[READ_NODES, READ_SERVICES, ("query_prefix", Some(""), "read")],
    },
    Template {
        name: "builtin/node",
        number: 4,
        description: "For an agent: registers its node, and reads all services.",
        rules: &[("node", Some(VARIABLE), "write"), READ_SERVICES],
    },
    Template {
        name: "builtin/nomad-client",
        number: 9,
        description: "For a client of Nomad: registers services, and reads agents, nodes and keys.",
        rules: &[READ_AGENTS, READ_NODES, WRITE_SERVICES, ("key_prefix", Some(""), "read")],
    },
    Template {
        name: "builtin/nomad-server",
        number: 6,
        description: "For a server of Nomad: manages tokens, registers services, and reads agents and nodes.",
        rules: &[("acl", None, "write"), READ_AGENTS, READ_NODES, WRITE_SERVICES],
    },
    Template {
        name: "builtin/service",
        number: 3,
        description: "For a service: registers it and its sidecar, and reads the catalog.",
        rules: &[WRITE_SERVICE, ("service", Some("{{.Name}}-sidecar-proxy"), "write"), READ_SERVICES, READ_NODES],
    },
];

impl Template {
    pub fn named(name: &str) -> Option<&'static Self> {
        TEMPLATES.iter().find(|template| template.name == name)
    }

    pub fn id(&self) -> String {
        format!("00000000-0000-0000-0000-{:012}", self.number)
    }

    pub fn needs_name(&self) -> bool {
        self.rules.iter().any(|(_, name, _)| name.is_some_and(|name| name.contains(VARIABLE)))
    }

    /// The template's rules in HCL, with a placeholder for the variable.
    pub fn text(&self) -> String {
        let rule = |(keyword, name, access): &Rule| match name {
            Some(name) => format!("{keyword} \"{name}\" {{\n\tpolicy = \"{access}\"\n}}\n"),
            None => format!("{keyword} = \"{access}\"\n"),
        };
        self.rules.iter().map(rule).collect()
    }

    /// The template's rules with `name` filled in. `None` if the template needs a name and this one is invalid: such a
    /// name could close the quotes and inject rules.
    pub fn render(&self, name: &str) -> Option<String> {
        (!self.needs_name() || is_identity_name(name)).then(|| self.text().replace(VARIABLE, name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Rules;

    fn rules(template: &str, name: &str) -> Option<Rules> {
        Some(Rules::parse(&Template::named(template)?.render(name)?).expect("valid rules"))
    }

    #[test]
    fn templates_grant_what_identities_do_and_take_only_names() {
        assert!(TEMPLATES.iter().all(|template| rules(template.name, "a").is_some()));
        let sorted = |rules: Option<Rules>| {
            let mut named: Vec<_> = rules.expect("rules").named.iter().map(|rule| format!("{rule:?}")).collect();
            named.sort();
            named
        };
        assert_eq!(sorted(rules("builtin/service", "web")), sorted(Some(Rules::of_service("web"))));
        assert_eq!(sorted(rules("builtin/node", "one")), sorted(Some(Rules::of_node("one"))));
        for name in ["", "a\" { policy = \"read\" } acl = \"write\" key \"b"] {
            assert_eq!(rules("builtin/node", name), None);
        }
    }
}
