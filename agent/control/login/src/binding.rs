//! PURE: binding rules. A claim is only ever a value: it is never read as a selector, a variable or a rule.

use agent_filter::{Filter, Schema};
use shared_acl::{Template, is_identity_name, is_policy_name, is_role_name};
use shared_api::login::{AuthMethod, BindingRule};

use super::{Claims, Kind, LoginError, MethodError, Validator, aws_iam, jwt, kubernetes};

/// An identity, role or policy that a binding rule grants to a login's token, given by its name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Binding {
    Service(String),
    Node(String),
    Role(String),
    Policy(String),
    /// A templated policy: the template's name and the value of its variable.
    TemplatedPolicy(String, String),
}

/// Why a binding rule is invalid. The texts are Consul's.
#[derive(Debug, thiserror::Error)]
pub enum RuleError {
    #[error("invalid Binding Rule: Selector is invalid: {0}")]
    Selector(#[from] agent_filter::Error),
    #[error("Invalid Binding Rule: no {0} is set")]
    Missing(&'static str),
    #[error("Invalid Binding Rule: unknown BindType {0:?}")]
    BindType(String),
    #[error("Invalid Binding Rule: invalid BindName: 1:{column}: unknown variable accessed: {name}")]
    Variable { column: usize, name: String },
    #[error("Invalid Binding Rule: invalid BindName")]
    BindName,
    #[error("Invalid Binding Rule: BindVars can only be set for the BindType \"templated-policy\"")]
    BindVars,
}

impl Validator {
    /// Refuses a rule that could never bind.
    pub fn check_rule(&self, rule: &BindingRule) -> Result<(), RuleError> {
        self.selector(rule)?;
        for (field, value) in [("BindType", &rule.bind_type), ("BindName", &rule.bind_name)] {
            if value.is_empty() {
                return Err(RuleError::Missing(field));
            }
        }
        let binding = binding(rule, |name| self.has_variable(name).then(|| "a".to_owned()))?;
        if rule.bind_vars.as_ref().is_some_and(|it| !it.name.is_empty())
            && !matches!(binding, Binding::TemplatedPolicy(..))
        {
            return Err(RuleError::BindVars);
        }
        binding.is_valid().then_some(()).ok_or(RuleError::BindName)
    }

    /// The grant of a rule for these claims. None if its selector does not match.
    pub fn bind(&self, rule: &BindingRule, claims: &Claims) -> Result<Option<Binding>, LoginError> {
        if !self.selector(rule).is_ok_and(|selector| selector.is_none_or(|selector| selector.matches(&claims.0))) {
            return Ok(None);
        }
        let value = |name: &str| self.variable(name, claims).map(str::to_lowercase);
        let invalid = |name: &str| LoginError::BindName(rule.bind_type.clone(), name.to_owned());
        match binding(rule, value) {
            // Consul: a slash in a policy's name must come from the rule, not from a claim, which could otherwise reach
            // the policies of other teams.
            Ok(Binding::Policy(name)) if name.contains('/') && !rule.bind_name.contains('/') => Err(invalid(&name)),
            Ok(binding) if binding.is_valid() => Ok(Some(binding)),
            Ok(binding) => Err(invalid(binding.name())),
            // A rule with an unknown bind type grants nothing. Such a rule comes from an archive of a later Consul.
            Err(RuleError::BindType(_)) => Ok(None),
            Err(_) => Err(invalid(&rule.bind_name)),
        }
    }

    /// Returns the start of the name for a login's token, by filling in the auth method's `TokenNameFormat`.
    pub(super) fn token_name(&self, method: &AuthMethod, claims: &Claims) -> Result<String, MethodError> {
        let value = |name: &str| match name {
            "auth_method_type" => Some(method.kind.clone()),
            "auth_method_name" => Some(method.name.clone()),
            _ => self.variable(name, claims).map(str::to_owned),
        };
        interpolate(&method.token_name_format, &value).map_err(|_| MethodError::TokenNameFormat)
    }

    /// Returns the value of a variable: `None` if the auth method has no such variable, and empty if the bearer token
    /// lacks its claim.
    fn variable<'a>(&self, name: &str, claims: &'a Claims) -> Option<&'a str> {
        let claim = match name.split_once('.') {
            Some((map, key)) => &claims.0[map][key],
            None => &claims.0[name],
        };
        self.has_variable(name).then(|| claim.as_str().unwrap_or_default())
    }

    fn selector(&self, rule: &BindingRule) -> Result<Option<Filter>, agent_filter::Error> {
        let schema: &'static Schema = match self.0 {
            Kind::AwsIam(_) => &aws_iam::SCHEMA,
            Kind::Jwt(_) => &jwt::SCHEMA,
            Kind::Kubernetes(_) => &kubernetes::SCHEMA,
        };
        (!rule.selector.is_empty()).then(|| Filter::compile(&rule.selector, schema).map(Filter::strict)).transpose()
    }

    fn has_variable(&self, name: &str) -> bool {
        match &self.0 {
            Kind::AwsIam(aws) => aws.has_variable(name),
            Kind::Jwt(jwt) => name.strip_prefix("value.").is_some_and(|name| jwt.maps_to(name)),
            Kind::Kubernetes(_) => matches!(name.strip_prefix("serviceaccount."), Some("namespace" | "name" | "uid")),
        }
    }
}

impl Binding {
    fn name(&self) -> &str {
        let (Self::Service(name)
        | Self::Node(name)
        | Self::Role(name)
        | Self::Policy(name)
        | Self::TemplatedPolicy(_, name)) = self;
        name
    }

    fn is_valid(&self) -> bool {
        match self {
            Self::Service(name) | Self::Node(name) => is_identity_name(name),
            Self::Role(name) => is_role_name(name),
            Self::Policy(name) => is_policy_name(name.strip_prefix("builtin/").unwrap_or(name)),
            Self::TemplatedPolicy(template, name) => {
                Template::named(template).is_some_and(|it| it.render(name).is_some())
            }
        }
    }
}

fn binding(rule: &BindingRule, value: impl Fn(&str) -> Option<String>) -> Result<Binding, RuleError> {
    let name = || interpolate(&rule.bind_name, &value);
    Ok(match &*rule.bind_type {
        "service" => Binding::Service(name()?),
        "node" => Binding::Node(name()?),
        "role" => Binding::Role(name()?),
        "policy" => Binding::Policy(name()?),
        "templated-policy" => {
            let variable = rule.bind_vars.as_ref().map_or("", |variables| &variables.name);
            Binding::TemplatedPolicy(name()?, interpolate(variable, &value)?)
        }
        other => return Err(RuleError::BindType(other.to_owned())),
    })
}

/// Replaces each `${NAME}`.
fn interpolate(text: &str, value: &dyn Fn(&str) -> Option<String>) -> Result<String, RuleError> {
    let mut out = String::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once("${") {
        let (name, next) = after.split_once('}').ok_or(RuleError::BindName)?;
        let unknown =
            || RuleError::Variable { column: text.len() - after.trim_start().len() + 1, name: name.trim().to_owned() };
        out.extend([before, &value(name.trim()).ok_or_else(unknown)?]);
        rest = next;
    }
    Ok(out + rest)
}
