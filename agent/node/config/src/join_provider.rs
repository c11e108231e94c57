//! PURE: the providers that find members for `retry_join`, with their arguments. `configuration.md` lists the same; a
//! test compares them. `agent_discovery` has the code of each.
//!
//! Names, defaults and values are those of Consul's cloud auto-join. For most providers, `endpoint` and similar
//! arguments are Quorate's additions.

use shared_go::duration;

use super::join_error::{ArgumentError, JoinTargetError};
use super::lookup;

#[derive(Debug, PartialEq, Eq)]
pub struct Provider {
    pub name: &'static str,
    /// The provider's name for people. An unknown name such as `provider=google` gets as a hint the provider with that
    /// word in its title.
    pub title: &'static str,
    pub arguments: &'static [Argument],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Argument {
    pub name: &'static str,
    /// Another name of the same argument. Empty for none.
    pub alias: &'static str,
    pub kind: Kind,
    pub is_required: bool,
    pub default: &'static str,
    /// The environment variables that supply a missing argument, in order of precedence.
    pub variables: &'static [&'static str],
    pub meaning: &'static str,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Text,
    Bool,
    Duration,
    /// A regular expression.
    Pattern,
    /// A DNS-SD service type, `_name._tcp`.
    Service,
    /// `local`, with or without a dot at its end.
    LocalDomain,
    OneOf(&'static [&'static str]),
}

const fn text(name: &'static str, meaning: &'static str) -> Argument {
    Argument { name, alias: "", kind: Kind::Text, is_required: false, default: "", variables: &[], meaning }
}

/// Defines an argument that takes one of `values`. The first value is the default.
const fn one_of(name: &'static str, values: &'static [&'static str], meaning: &'static str) -> Argument {
    Argument { kind: Kind::OneOf(values), default: values[0], ..text(name, meaning) }
}

impl Argument {
    const fn required(self) -> Self {
        Self { is_required: true, ..self }
    }

    const fn default(self, default: &'static str) -> Self {
        Self { default, ..self }
    }

    const fn or(self, variables: &'static [&'static str]) -> Self {
        Self { variables, ..self }
    }

    const fn kind(self, kind: Kind) -> Self {
        Self { kind, ..self }
    }

    const fn alias(self, alias: &'static str) -> Self {
        Self { alias, ..self }
    }
}

const TAG_KEY: Argument = text("tag_key", "Key of the tag that the members have.").required();
const TAG_VALUE: Argument = text("tag_value", "Value of that tag.").required();
const TAG_NAME: Argument = text("tag_name", "The tag that the members have.").required();
const ADDRESS_TYPES: &[&str] = &["private_v4", "public_v4", "public_v6"];
const ADDRESS: &str = "Which address of a member to use.";
const ENDPOINT: &str = "URL of the API.";
const METADATA: &str = "URL of the metadata service.";

pub(super) const PROVIDERS: &[Provider] = &[
    Provider {
        name: "aliyun",
        title: "Alibaba Cloud",
        arguments: &[
            text("region", "Region, such as `cn-hangzhou`.").required().or(&["ALIBABA_CLOUD_REGION_ID"]),
            TAG_KEY,
            TAG_VALUE,
            text("access_key_id", "Access key. Without one, the RAM role of this instance is used.")
                .or(&["ALIBABA_CLOUD_ACCESS_KEY_ID"]),
            text("access_key_secret", "Secret of the access key.").or(&["ALIBABA_CLOUD_ACCESS_KEY_SECRET"]),
            text("security_token", "Token of a temporary access key.").or(&["ALIBABA_CLOUD_SECURITY_TOKEN"]),
            text("endpoint", ENDPOINT).default("https://ecs.aliyuncs.com").or(&["ECS_ENDPOINT"]),
            text("metadata_endpoint", METADATA).default("http://100.100.100.200"),
        ],
    },
    Provider {
        name: "aws",
        title: "Amazon EC2 and ECS",
        arguments: &[
            TAG_KEY,
            TAG_VALUE,
            text("region", "Region, such as `eu-west-1`. Default: that of this instance or task.")
                .or(&["AWS_REGION", "AWS_DEFAULT_REGION"]),
            one_of("addr_type", ADDRESS_TYPES, ADDRESS),
            text("access_key_id", "Access key. Without one, the sources below are tried.").or(&["AWS_ACCESS_KEY_ID"]),
            text("secret_access_key", "Secret of the access key.").or(&["AWS_SECRET_ACCESS_KEY"]),
            text("session_token", "Token of a temporary access key.").or(&["AWS_SESSION_TOKEN"]),
            one_of("service", &["ec2", "ecs"], "Where the members run: instances of EC2 or tasks of ECS."),
            text("ecs_cluster", "Name or ARN of the ECS cluster. Default: all clusters."),
            text("ecs_family", "Family of the ECS task definition. Default: all."),
            text("endpoint", "URL of the API. Default: that of the region.").or(&["AWS_ENDPOINT_URL"]),
            text("metadata_endpoint", METADATA)
                .default("http://169.254.169.254")
                .or(&["AWS_EC2_METADATA_SERVICE_ENDPOINT"]),
        ],
    },
    Provider {
        name: "azure",
        title: "Microsoft Azure",
        arguments: &[
            text("subscription_id", "Subscription.").required().or(&["ARM_SUBSCRIPTION_ID", "AZURE_SUBSCRIPTION_ID"]),
            text("tag_name", "Name of the tag that the members' network interfaces have."),
            text("tag_value", "Value of that tag."),
            text("resource_group", "Resource group of the scale set, instead of a tag."),
            text("vm_scale_set", "Virtual machine scale set of the members, instead of a tag."),
            text("tenant_id", "Tenant.").or(&["ARM_TENANT_ID", "AZURE_TENANT_ID"]),
            text("client_id", "Application, or managed identity.").or(&["ARM_CLIENT_ID", "AZURE_CLIENT_ID"]),
            text("secret_access_key", "Secret of the application. Without one, the sources below are tried.")
                .or(&["ARM_CLIENT_SECRET", "AZURE_CLIENT_SECRET"]),
            text("msft_telemetry_opt_in", "No effect: no telemetry is sent."),
            text("endpoint", "URL of the Resource Manager. Default: that of `AZURE_ENVIRONMENT`.")
                .or(&["ARM_ENDPOINT"]),
            text("login_endpoint", "URL that issues tokens. Default: that of `AZURE_ENVIRONMENT`.")
                .or(&["AZURE_AUTHORITY_HOST"]),
            text("metadata_endpoint", METADATA)
                .default("http://169.254.169.254")
                .or(&["AZURE_POD_IDENTITY_AUTHORITY_HOST"]),
        ],
    },
    Provider {
        name: "digitalocean",
        title: "DigitalOcean",
        arguments: &[
            TAG_NAME,
            text("region", "Region, such as `fra1`. Default: all."),
            text("api_token", "Token of the API.").required().or(&["DIGITALOCEAN_ACCESS_TOKEN", "DIGITALOCEAN_TOKEN"]),
            text("endpoint", ENDPOINT).default("https://api.digitalocean.com").or(&["DIGITALOCEAN_API_URL"]),
        ],
    },
    Provider {
        name: "file",
        title: "File with addresses",
        arguments: &[text("path", "File with one address per line, or a JSON list of addresses.").required()],
    },
    Provider {
        name: "gce",
        title: "Google Compute Engine (GCP)",
        arguments: &[
            text("tag_value", "Network tag that the members have."),
            text("label_key", "Key of a label that the members have, instead of the tag or beside it."),
            text("label_value", "Value of that label."),
            text("project_name", "Project. Default: that of this instance.").or(&["GOOGLE_CLOUD_PROJECT"]),
            text("zone_pattern", "Regular expression for whole names of zones, such as `us-west1-.*`. Default: all.")
                .kind(Kind::Pattern),
            text("credentials_file", "Key of a service account. Without one, the sources below are tried.")
                .or(&["GOOGLE_APPLICATION_CREDENTIALS"]),
            text("endpoint", ENDPOINT)
                .default("https://compute.googleapis.com/compute/v1")
                .or(&["CLOUDSDK_API_ENDPOINT_OVERRIDES_COMPUTE"]),
            text("metadata_endpoint", METADATA).default("http://metadata.google.internal").or(&["GCE_METADATA_HOST"]),
        ],
    },
    Provider {
        name: "k8s",
        title: "Kubernetes",
        arguments: &[
            text("label_selector", "Labels of the members' pods, such as `app=consul,component=server`."),
            text("field_selector", "Fields of the members' pods."),
            text("namespace", "Namespace of the pods.").default("default"),
            text("host_network", "Uses the address and ports of the host instead of those of the pod.")
                .kind(Kind::Bool)
                .default("false"),
            text("kubeconfig", "Default: `~/.kube/config`, or the service account of this pod.").or(&["KUBECONFIG"]),
        ],
    },
    Provider {
        name: "linode",
        title: "Linode (Akamai)",
        arguments: &[
            text("tag_name", "The tag that the members have. Default: all instances."),
            text("region", "Region, such as `us-east`. Default: all."),
            text("api_token", "Token of the API.").required().or(&["LINODE_TOKEN"]),
            one_of("address_type", &["private_v4", "public_v4", "private_v6", "public_v6", "vpc_v4"], ADDRESS),
            text("endpoint", ENDPOINT).default("https://api.linode.com").or(&["LINODE_URL"]),
        ],
    },
    Provider {
        name: "mdns",
        title: "Multicast DNS",
        arguments: &[
            text("service", "Service that the members announce, such as `_consul._tcp`.")
                .kind(Kind::Service)
                .required(),
            text("domain", "The only domain of multicast DNS.").kind(Kind::LocalDomain).default("local"),
            text("timeout", "How long to wait for answers.").kind(Kind::Duration).default("5s"),
            text("v4", "Uses IPv4 addresses.").kind(Kind::Bool).default("true"),
            text("v6", "Uses IPv6 addresses.").kind(Kind::Bool).default("true"),
        ],
    },
    Provider {
        name: "os",
        title: "OpenStack",
        arguments: &[
            text("tag_key", "Key in the metadata of the members' servers.").required(),
            TAG_VALUE,
            text("auth_url", "URL of the identity service.").required().or(&["OS_AUTH_URL"]),
            text("user_name", "User.").or(&["OS_USERNAME"]),
            text("password", "Password of the user.").or(&["OS_PASSWORD"]),
            text("token", "Token, instead of user and password.").or(&["OS_AUTH_TOKEN", "OS_TOKEN"]),
            text("domain_id", "Domain of the user.").or(&["OS_DOMAIN_ID", "OS_USER_DOMAIN_ID"]),
            text("domain_name", "Domain of the user. Default: the one with the ID `default`.")
                .or(&["OS_DOMAIN_NAME", "OS_USER_DOMAIN_NAME"]),
            text("project_id", "Project. Default: that of this instance.").or(&["OS_PROJECT_ID", "OS_TENANT_ID"]),
            text("project_name", "Name of a project in the domain of the user, instead of its ID.")
                .or(&["OS_PROJECT_NAME", "OS_TENANT_NAME"]),
            text("region", "Region.").default("RegionOne").or(&["OS_REGION_NAME"]),
            text("insecure", "Accepts any TLS certificate.").kind(Kind::Bool).default("false").or(&["OS_INSECURE"]),
            text("metadata_endpoint", METADATA).default("http://169.254.169.254"),
        ],
    },
    Provider {
        name: "packet",
        title: "Equinix Metal (Packet), which has closed",
        arguments: &[
            text("project", "ID of the project.").required().alias("packet_project").or(&["PACKET_PROJECT"]),
            text("facility", "Facilities of the members, such as `ewr1,ams1`. Default: all."),
            text("tag", "Tags, separated by commas, of which a member has one. Default: all devices."),
            text("auth_token", "Token of the API.").required().alias("packet_auth_token").or(&["PACKET_AUTH_TOKEN"]),
            one_of("address_type", ADDRESS_TYPES, ADDRESS),
            text("url", ENDPOINT).default("https://api.packet.net").alias("packet_url").or(&["PACKET_URL"]),
        ],
    },
    Provider {
        name: "scaleway",
        title: "Scaleway",
        arguments: &[
            TAG_NAME,
            text("region", "Zone, such as `fr-par-1`; `par1` and `ams1` are old names.")
                .required()
                .or(&["SCW_DEFAULT_ZONE"]),
            text("token", "Secret key of the API.").required().or(&["SCW_SECRET_KEY"]),
            text("organization", "No effect: the token belongs to one organization."),
            text("endpoint", ENDPOINT).default("https://api.scaleway.com").or(&["SCW_API_URL"]),
        ],
    },
    Provider {
        name: "softlayer",
        title: "IBM SoftLayer",
        arguments: &[
            text("datacenter", "Datacenter, such as `dal13`.").required(),
            text("tag_value", "The tag that the members have.").required(),
            text("username", "User of the API.").required().or(&["SL_USERNAME", "SOFTLAYER_USERNAME"]),
            text("api_key", "Key of the API.").required().or(&["SL_API_KEY", "SOFTLAYER_API_KEY"]),
            text("endpoint", ENDPOINT)
                .default("https://api.softlayer.com/rest/v3.1")
                .or(&["SL_ENDPOINT_URL", "SOFTLAYER_ENDPOINT_URL"]),
        ],
    },
    Provider {
        name: "srv",
        title: "DNS SRV records",
        arguments: &[
            text("service", "Service in the name `_SERVICE._PROTO.DOMAIN`.").required(),
            text("proto", "Protocol in that name.").default("tcp"),
            text("domain", "Domain in that name.").required(),
            text("nameserver", "IP address of the name server, also with a port. Default: those of the host."),
        ],
    },
    Provider {
        name: "tencentcloud",
        title: "Tencent Cloud",
        arguments: &[
            text("region", "Region, such as `ap-guangzhou`.").required().or(&["TENCENTCLOUD_REGION"]),
            TAG_KEY,
            TAG_VALUE,
            one_of("address_type", &["private_v4", "public_v4"], ADDRESS),
            text("access_key_id", "Secret ID. Without one, the CAM role of this instance is used.")
                .or(&["TENCENTCLOUD_SECRET_ID"]),
            text("access_key_secret", "Secret key.").or(&["TENCENTCLOUD_SECRET_KEY"]),
            text("security_token", "Token of a temporary secret ID.").or(&["TENCENTCLOUD_SECURITY_TOKEN"]),
            text("endpoint", ENDPOINT).default("https://cvm.tencentcloudapi.com").or(&["TENCENTCLOUD_ENDPOINT"]),
            text("metadata_endpoint", METADATA).default("http://metadata.tencentyun.com"),
        ],
    },
    Provider {
        name: "triton",
        title: "Joyent Triton",
        arguments: &[
            text("account", "Account.").required().or(&["TRITON_ACCOUNT", "SDC_ACCOUNT"]),
            text("url", "URL of CloudAPI.").required().or(&["TRITON_URL", "SDC_URL"]),
            text("key_id", "MD5 or SHA-256 fingerprint of an RSA key that the SSH agent at `SSH_AUTH_SOCK` has.")
                .required()
                .or(&["TRITON_KEY_ID", "SDC_KEY_ID"]),
            text("tag_key", "Key of the tag that the members have. Default: all instances."),
            text("tag_value", "Value of that tag."),
        ],
    },
    Provider {
        name: "vsphere",
        title: "VMware vSphere",
        arguments: &[
            text("category_name", "Category of the tag.").required(),
            TAG_NAME,
            text("host", "Name or URL of the vCenter server, 7.0.2 or later.").required().or(&["VSPHERE_SERVER"]),
            text("user", "User.").required().or(&["VSPHERE_USER"]),
            text("password", "Password of the user.").required().or(&["VSPHERE_PASSWORD"]),
            text("insecure_ssl", "Accepts any TLS certificate.")
                .kind(Kind::Bool)
                .default("false")
                .or(&["VSPHERE_ALLOW_UNVERIFIED_SSL"]),
            text("timeout", "Longest time for all requests.").kind(Kind::Duration).default("10m"),
        ],
    },
];

/// Names of the providers, as in Consul's log.
pub(super) fn names() -> String {
    PROVIDERS.iter().map(|provider| provider.name).collect::<Vec<_>>().join(" ")
}

/// Finds a provider by its name. The error for an unknown name suggests a similar one, if there is any.
pub(super) fn find(name: &str) -> Result<&'static Provider, JoinTargetError> {
    if let Some(provider) = PROVIDERS.iter().find(|provider| provider.name == name) {
        return Ok(provider);
    }
    let lower = name.to_lowercase();
    let is_called = |provider: &&Provider| {
        provider.title.to_lowercase().split([' ', '(', ')']).any(|word| !lower.is_empty() && word == lower)
    };
    let by_title = PROVIDERS.iter().find(is_called).map(|provider| provider.name);
    let by_name = || lookup::most_similar(PROVIDERS.iter().map(|it| (it.name, strsim::jaro_winkler(&lower, it.name))));
    Err(match by_title.or_else(by_name) {
        _ if name.is_empty() => JoinTargetError::NoProvider,
        Some(similar) => JoinTargetError::MisspelledProvider { name: name.to_owned(), similar },
        None => JoinTargetError::UnknownProvider(name.to_owned()),
    })
}

impl Provider {
    pub(super) fn find_argument(&self, name: &str) -> Result<&'static Argument, JoinTargetError> {
        if let Some(argument) = self.argument(name) {
            return Ok(argument);
        }
        let scored = self.arguments.iter().map(|it| (it.name, strsim::jaro_winkler(name, it.name)));
        let similar = lookup::most_similar(scored);
        let provider = self.name;
        let name = name.to_owned();
        Err(match similar {
            Some(similar) => JoinTargetError::MisspelledArgument { provider, name, similar },
            None => {
                let known = self.arguments.iter().map(|argument| argument.name).collect();
                JoinTargetError::UnknownArgument { provider, name, known }
            }
        })
    }

    pub fn argument(&self, name: &str) -> Option<&'static Argument> {
        self.arguments.iter().find(|argument| argument.name == name || (argument.alias == name && !name.is_empty()))
    }
}

impl Kind {
    pub fn check(self, value: &str) -> Result<(), ArgumentError> {
        match self {
            Self::Bool if shared_go::strconv::to_bool(value).is_none() => {
                Err(ArgumentError::NotOneOf(&["true", "false"]))
            }
            Self::Duration => Ok(duration::parse(value).map(drop)?),
            Self::Pattern => Ok(regex_lite::Regex::new(value).map(drop)?),
            Self::Service if !(value.ends_with("._tcp") || value.ends_with("._udp")) => Err(ArgumentError::NotService),
            Self::LocalDomain if value.trim_matches('.') != "local" => Err(ArgumentError::NotOneOf(&["local"])),
            Self::OneOf(values) if !values.contains(&value) => Err(ArgumentError::NotOneOf(values)),
            _ => Ok(()),
        }
    }
}

/// Whether the values of this argument must never be printed. This is judged by the name alone, so that a mistyped
/// argument's secret is hidden too.
pub(super) fn is_secret(name: &str) -> bool {
    let lower = name.to_lowercase();
    let is_public = matches!(lower.as_str(), "tag_key" | "label_key" | "key_id" | "access_key_id");
    !is_public && ["key", "secret", "token", "pass"].iter().any(|word| lower.contains(word))
}
