//! The providers against a server on loopback that answers as their API references say.
//!
//! `assets/stack` runs `k8s` against a real API server, and `aws` against moto.

#[path = "../../../../tests/it/support/cloud.rs"]
mod cloud;

use self::cloud::{CLOUDS, Cloud, Exchange, Mock};
use super::*;

const MEMBERS: [&str; 3] = ["10.0.0.1", "10.0.0.2", "10.0.0.3"];

fn parse(entry: &str) -> ProviderEntry {
    match JoinTarget::parse(entry) {
        Ok(JoinTarget::Provider(entry)) => entry,
        other => panic!("{entry}: {other:?}"),
    }
}

/// The addresses, or the error as the log shows it.
async fn discover(entry: &ProviderEntry, environment: &Environment) -> Result<Vec<String>, String> {
    let context = Context::new(entry, environment);
    find(entry, &context).await.map(|found| found.addresses).map_err(|error| context.describe(&error))
}

/// Runs the provider of `entry` against a mock of `cloud`, in which the exchanges in `first` precede the cloud's usual
/// ones. Returns the result and the requests that the mock received.
async fn ask_mock(entry: &str, cloud: &Cloud<'_>, first: &[Exchange]) -> (Result<Vec<String>, String>, Vec<String>) {
    let mock = Mock::start(cloud, &MEMBERS.map(str::to_owned), first);
    let found = discover(&parse(entry), &Environment::of(&mock.environment(cloud))).await;
    (found, mock.requests())
}

fn cloud(provider: &str) -> &'static Cloud<'static> {
    let start = format!("provider={provider} ");
    CLOUDS.iter().find(|cloud| cloud.entry.starts_with(&start)).expect("each provider has a mock")
}

#[tokio::test]
async fn every_provider_finds_the_members_and_counts_what_it_skips() {
    let mut names = vec!["file", "k8s", "mdns", "packet", "srv"];
    for cloud in CLOUDS {
        let mock = Mock::start(cloud, &MEMBERS.map(str::to_owned), &[]);
        let entry = parse(cloud.entry);
        let environment = Environment::of(&mock.environment(cloud));
        let found = find(&entry, &Context::new(&entry, &environment)).await.expect(cloud.entry);
        assert_eq!(found.addresses, MEMBERS, "{}\n{}", cloud.entry, mock.requests().join("\n"));
        let expected = match entry.provider.name {
            "azure" => "2 without the tag, 1 without an address of the requested type",
            "digitalocean" => "1 in another region or zone, 1 without an address of the requested type",
            "gce" | "os" | "scaleway" => "1 without the tag, 1 without an address of the requested type",
            "vsphere" => "1 off or without VMware Tools",
            _ => "1 without an address of the requested type",
        };
        assert_eq!(found.skipped().as_deref(), Some(expected), "{}", cloud.entry);
        names.push(entry.provider.name);
    }
    names.sort_unstable();
    assert_eq!(names.join(" "), JoinTarget::provider_names());
}

const fn error(request: &'static str, head: &'static str, body: &'static str) -> Exchange {
    Exchange { request, head, body, is_once: false }
}

/// Each row has a provider, a response of its API that refuses the request, and the expected error.
const REFUSALS: &[(&str, Exchange, &str)] = &[
    (
        "aws",
        error(
            "POST /",
            "400",
            "<Response><Errors><Error><Code>RequestExpired</Code><Message>Request has expired.</Message></Error></Errors></Response>",
        ),
        "400 from ec2 DescribeInstances: the credentials have expired, renew them",
    ),
    (
        "aws",
        error("GET /latest/meta-data", "404", ""),
        "404 from the metadata service: attach a role with ec2:DescribeInstances",
    ),
    (
        "gce",
        error(
            "GET /compute/",
            "403",
            r#"{"error":{"code":403,"message":"Required 'compute.instances.list' permission"}}"#,
        ),
        "403 from compute instances.aggregatedList: the service account needs compute.instances.list (Required",
    ),
    (
        "azure",
        error("GET /subscriptions", "403", r#"{"error":{"code":"AuthorizationFailed","message":"No rights"}}"#),
        "the identity needs Microsoft.Network/networkInterfaces/read (AuthorizationFailed: No rights)",
    ),
    (
        "digitalocean",
        error("GET /v2", "401", r#"{"id":"Unauthorized","message":"Unable to authenticate you"}"#),
        "401 from digitalocean list droplets: the credentials are not accepted, check them (Unable to authenticate you)",
    ),
    (
        "linode",
        error("GET /v4", "400", r#"{"errors":[{"field":"region","reason":"Region is not valid"}]}"#),
        "400 from linode list instances: Region is not valid",
    ),
    ("os", error("GET /compute/", "503", "<html>busy</html>"), "503 from openstack list servers"),
    (
        "scaleway",
        error("GET /instance", "404", r#"{"message":"unknown zone"}"#),
        "404 from scaleway list servers: unknown zone",
    ),
    (
        "aliyun",
        error("GET /", "404", r#"{"Code":"InvalidRegionId.NotFound","Message":"The RegionId does not exist."}"#),
        "404 from ecs DescribeInstances: InvalidRegionId.NotFound: The RegionId does not exist.",
    ),
    (
        "tencentcloud",
        error("POST /", "200", r#"{"Response":{"Error":{"Code":"UnsupportedRegion","Message":"no such region"}}}"#),
        "UnsupportedRegion from cvm DescribeInstances: check region (no such region)",
    ),
    ("vsphere", error("GET /api/cis/tagging/category", "200", "[]"), "vSphere has no tag category consul-role"),
    ("digitalocean", error("GET /v2", "200", "<html>"), "the answer to digitalocean list droplets is not JSON"),
];

#[tokio::test]
async fn refusals_name_the_call_and_what_to_change() {
    for (provider, exchange, expected) in REFUSALS {
        let cloud = cloud(provider);
        let (found, requests) = ask_mock(cloud.entry, cloud, &[*exchange]).await;
        let text = found.expect_err(expected);
        assert!(text.contains(expected), "{provider}: {text}\n{}", requests.join("\n"));
    }
}

#[tokio::test]
async fn empty_lists_are_no_error() {
    let cases = [
        ("gce", error("GET /compute/", "200", r#"{"kind":"compute#instanceAggregatedList"}"#)),
        ("azure", error("GET /subscriptions", "200", r#"{"value":[]}"#)),
        ("digitalocean", error("GET /v2", "200", r#"{"droplets":[],"links":{},"meta":{"total":0}}"#)),
        ("linode", error("GET /v4", "200", r#"{"data":[],"page":1,"pages":1,"results":0}"#)),
        ("os", error("GET /compute/", "200", r#"{"servers":[]}"#)),
        ("scaleway", error("GET /instance", "200", r#"{"servers":[]}"#)),
        ("softlayer", error("GET /rest", "200", "[]")),
        ("aliyun", error("GET /", "200", r#"{"TotalCount":0,"Instances":{"Instance":[]}}"#)),
        ("tencentcloud", error("POST /", "200", r#"{"Response":{"TotalCount":0,"InstanceSet":[]}}"#)),
        ("triton", error("GET /shop", "200", "[]")),
        ("vsphere", error("POST /api/cis/tagging/tag-association", "200", "[]")),
    ];
    for (provider, exchange) in cases {
        let cloud = cloud(provider);
        assert_eq!(ask_mock(cloud.entry, cloud, &[exchange]).await.0, Ok(Vec::new()), "{provider}");
    }
}

/// An entry, environment variables, and the exchanges that lead to the first member.
type Credentials = (&'static str, &'static [(&'static str, &'static str)], &'static [Exchange]);

const fn list(request: &'static str) -> Exchange {
    error(
        request,
        "200",
        "<R><reservationSet><item><instancesSet><item><ipAddress>$A</ipAddress></item></instancesSet></item></reservationSet></R>",
    )
}

const AWS: &str = "provider=aws region=cn-north-1 tag_key=a tag_value=b addr_type=public_v4";
const SCALE_SET: &str = "provider=azure subscription_id=s resource_group=g vm_scale_set=v";
const INTERFACES: Exchange = error(
    "GET /subscriptions/s/resourceGroups/g/providers/microsoft.Compute/virtualMachineScaleSets/v/networkInterfaces Bearer az",
    "200",
    r#"{"value":[{"properties":{"ipConfigurations":[{"properties":{"privateIPAddress":"$A"}}]}}]}"#,
);

const CREDENTIALS: &[Credentials] = &[
    (
        "provider=aws region=cn-north-1 tag_key=a tag_value=b addr_type=public_v4 access_key_id=ARG1 secret_access_key=s",
        &[("AWS_SESSION_TOKEN", "of another key")],
        &[
            error("POST / x-amz-security-token", "400", ""),
            list("POST / Credential=ARG1/ /cn-north-1/ec2/aws4_request"),
        ],
    ),
    (
        AWS,
        &[
            ("AWS_WEB_IDENTITY_TOKEN_FILE", "$DIR/file"),
            ("AWS_ROLE_ARN", "arn:aws:iam::1:role/join"),
            ("AWS_ROLE_SESSION_NAME", "pod"),
        ],
        &[
            error(
                "POST / Action=AssumeRoleWithWebIdentity RoleSessionName=pod WebIdentityToken=content",
                "200",
                "<R xmlns=\"https://sts.amazonaws.com/\"><Credentials><AccessKeyId>WEB1</AccessKeyId>\
                 <SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken></Credentials></R>",
            ),
            list("POST / Credential=WEB1/"),
        ],
    ),
    (
        AWS,
        &[("AWS_CONTAINER_CREDENTIALS_FULL_URI", "$URL/role"), ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", "$DIR/file")],
        &[
            error(
                "GET /role authorization: content",
                "200",
                r#"{"AccessKeyId":"POD1","SecretAccessKey":"s","Token":"t"}"#,
            ),
            list("POST / Credential=POD1/"),
        ],
    ),
    (
        AWS,
        &[("AWS_SHARED_CREDENTIALS_FILE", "$DIR/absent"), ("AWS_CONFIG_FILE", "$DIR/file"), ("AWS_PROFILE", "ops")],
        &[list("POST / Credential=CONFIG1/")],
    ),
    (
        "provider=azure subscription_id=s resource_group=g vm_scale_set=v msft_telemetry_opt_in=false",
        &[("IDENTITY_ENDPOINT", "$URL/msi/token"), ("IDENTITY_HEADER", "proof")],
        &[
            error("GET /msi/token api-version=2019-08-01 x-identity-header: proof", "200", r#"{"access_token":"az"}"#),
            INTERFACES,
        ],
    ),
    // In a container, the response with the session token may be lost. An invalid response has the same effect, without
    // making the test wait.
    (
        AWS,
        &[],
        &[
            error("PUT /latest/api/token", "lost", ""),
            error(
                "GET /latest/meta-data/iam/security-credentials/join",
                "200",
                r#"{"AccessKeyId":"HOP1","SecretAccessKey":"s"}"#,
            ),
            error("GET /latest/meta-data/iam/security-credentials/", "200", "join"),
            list("POST / Credential=HOP1/"),
        ],
    ),
    // The first version of the metadata service has no tokens.
    (
        AWS,
        &[],
        &[
            error("PUT /latest/api/token", "404", ""),
            error(
                "GET /latest/meta-data/iam/security-credentials/join",
                "200",
                r#"{"AccessKeyId":"OLD1","SecretAccessKey":"s"}"#,
            ),
            error("GET /latest/meta-data/iam/security-credentials/", "200", "join"),
            list("POST / Credential=OLD1/"),
        ],
    ),
    (
        SCALE_SET,
        &[("ARM_TENANT_ID", "tenant"), ("ARM_CLIENT_ID", "app"), ("ARM_CLIENT_SECRET", "s3cret")],
        &[
            error(
                "POST /tenant/oauth2/v2.0/token client_id=app client_secret=s3cret",
                "200",
                r#"{"access_token":"az"}"#,
            ),
            INTERFACES,
        ],
    ),
    (
        SCALE_SET,
        &[("AZURE_TENANT_ID", "tenant"), ("AZURE_CLIENT_ID", "app"), ("AZURE_FEDERATED_TOKEN_FILE", "$DIR/file")],
        &[
            error("POST /tenant/oauth2/v2.0/token client_assertion=content", "200", r#"{"access_token":"az"}"#),
            INTERFACES,
        ],
    ),
    (
        SCALE_SET,
        &[
            ("AZURE_ENVIRONMENT", "AzureCloud"),
            ("AZURE_TENANT_ID", "tenant"),
            ("AZURE_CLIENT_ID", "app"),
            ("AZURE_CLIENT_CERTIFICATE_PATH", "$DIR/file"),
        ],
        &[error("POST /tenant/oauth2/v2.0/token client_assertion=eyJ", "200", r#"{"access_token":"az"}"#), INTERFACES],
    ),
    (
        "provider=tencentcloud region=r tag_key=a tag_value=b metadata_endpoint=$URL",
        &[("TENCENTCLOUD_SECRET_ID", "")],
        &[
            error(
                "GET /latest/meta-data/cam/security-credentials/join",
                "200",
                r#"{"TmpSecretId":"CAM1","TmpSecretKey":"s","Token":"t"}"#,
            ),
            error("GET /latest/meta-data/cam/security-credentials/", "200", "join"),
            error(
                "POST / Credential=CAM1/ x-tc-token: t",
                "200",
                r#"{"Response":{"InstanceSet":[{"PrivateIpAddresses":["$A"]}]}}"#,
            ),
        ],
    ),
    (
        "provider=aliyun region=r tag_key=a tag_value=b metadata_endpoint=$URL",
        &[("ALIBABA_CLOUD_ACCESS_KEY_ID", "")],
        &[
            error("PUT /latest/api/token x-aliyun-ecs-metadata-token-ttl-seconds: 300", "200", "s3ssion"),
            error(
                "GET /latest/meta-data/ram/security-credentials/join x-aliyun-ecs-metadata-token: s3ssion",
                "200",
                r#"{"AccessKeyId":"RAM1","AccessKeySecret":"s","SecurityToken":"t"}"#,
            ),
            error(
                "GET /latest/meta-data/ram/security-credentials/ x-aliyun-ecs-metadata-token: s3ssion",
                "200",
                "join",
            ),
            error(
                "GET / AccessKeyId=RAM1 SecurityToken=t",
                "200",
                r#"{"Instances":{"Instance":[{"VpcAttributes":{"PrivateIpAddress":{"IpAddress":["$A"]}}}]}}"#,
            ),
        ],
    ),
    (
        "provider=gce project_name=p tag_value=a credentials_file=$DIR/file zone_pattern=us-.*",
        &[],
        &[
            error(
                "POST /token grant_type=refresh_token client_id=id client_secret=s3cret refresh_token=r",
                "200",
                r#"{"access_token":"user"}"#,
            ),
            error(
                "GET /compute/v1/projects/p/aggregated/instances Bearer user",
                "200",
                r#"{"items":{"zones/us-east1-b":{"instances":[{"tags":{"items":["a"]},"networkInterfaces":[{"networkIP":"$A"}]}]},
                    "zones/eu-us-1":{"instances":[{"tags":{"items":["a"]},"networkInterfaces":[{"networkIP":"$B"}]}]}}}"#,
            ),
        ],
    ),
];

#[tokio::test]
async fn credentials_are_found_in_all_places() {
    let gcloud = r#"{"type":"authorized_user","client_id":"id","client_secret":"s3cret","refresh_token":"r","token_uri":"$URL/token"}"#;
    for (entry, environment, exchanges) in CREDENTIALS {
        let provider = entry.split([' ', '=']).nth(1).expect("a name");
        let file = match provider {
            "gce" => gcloud,
            _ if environment.iter().any(|(name, _)| *name == "AWS_CONFIG_FILE") => {
                "[profile ops]\naws_access_key_id = CONFIG1\naws_secret_access_key = s\n"
            }
            _ if environment.iter().any(|(name, _)| *name == "AZURE_CLIENT_CERTIFICATE_PATH") => concat!(
                include_str!("../../../../../shared/x509/tests/certificates/rsa.pem"),
                include_str!("../../../../../shared/x509/tests/certificates/rsa-pkcs8.key"),
            ),
            _ => "content\n",
        };
        let cloud = Cloud { entry, environment: cloud(provider).environment, file, exchanges };
        let mock = Mock::start(&cloud, &MEMBERS.map(str::to_owned), &[]);
        // Later variables replace earlier ones.
        let mut variables = mock.environment(&cloud);
        variables.extend(environment.iter().map(|(name, value)| (*name, mock.fill(value))));
        let found = discover(&parse(&mock.fill(entry)), &Environment::of(&variables)).await;
        assert_eq!(found, Ok(vec![MEMBERS[0].to_owned()]), "{entry} {environment:?}\n{}", mock.requests().join("\n"));
    }
}

#[tokio::test]
async fn google_filters_by_label_and_sends_only_the_needed_fields() {
    let page = r#"{"items":{"zones/a":{"instances":[{"networkInterfaces":[{"networkIP":"$A"}]}]}}}"#;
    let answer = error("GET /compute/ fields=nextPageToken filter=labels.role", "200", page);
    let (found, requests) = ask_mock("provider=gce label_key=role label_value=server", cloud("gce"), &[answer]).await;
    assert_eq!(found, Ok(vec![MEMBERS[0].to_owned()]), "{}", requests.join("\n"));
}

#[tokio::test]
async fn linode_finds_the_addresses_in_a_vpc() {
    let addresses = r#"{"ipv4":{"private":[{"address":"$B"}],"vpc":[{"address":"$A"}]}}"#;
    let exchanges = [
        error("GET /v4/linode/instances/1/ips", "200", addresses),
        error("GET /v4/linode/instances/3/ips", "200", r#"{"ipv4":{"vpc":[{"address":null}]}}"#),
    ];
    let cloud = cloud("linode");
    let (found, _) = ask_mock(&format!("{} address_type=vpc_v4", cloud.entry), cloud, &exchanges).await;
    assert_eq!(found, Ok(vec![MEMBERS[0].to_owned()]));
}

#[tokio::test]
async fn packet_is_said_to_have_closed() {
    let text = discover(&parse("provider=packet project=p"), &Environment::default()).await.expect_err("closed");
    assert!(text.starts_with("Equinix Metal, formerly Packet, has closed"), "{text}");
}

#[tokio::test]
async fn project_of_openstack_may_be_named() {
    let cloud = cloud("os");
    let (_, requests) = ask_mock(&format!("{} project_name=shop", cloud.entry), cloud, &[]).await;
    let scope = r#""scope":{"project":{"name":"shop","domain":{"#;
    assert!(requests.first().is_some_and(|login| login.contains(scope)), "{}", requests.join("\n"));
}

#[tokio::test]
async fn clusters_of_ecs_are_listed_in_pages() {
    let exchanges = [
        error(r#"POST / .ListClusters "nextToken":"more""#, "200", r#"{"clusterArns":["two"]}"#),
        error("POST / .ListClusters", "200", r#"{"clusterArns":[],"nextToken":"more"}"#),
        error(r#"POST / .ListTasks "cluster":"two""#, "200", "{}"),
    ];
    let (found, requests) = ask_mock(&format!("{AWS} service=ecs"), cloud("aws"), &exchanges).await;
    assert!(found.is_ok() && requests.concat().contains(".ListTasks"), "{found:?} {requests:?}");
}

#[tokio::test]
async fn endless_lists_are_cut() {
    let page = r#"{"droplets":[{"networks":{"v4":[{"ip_address":"$A","type":"private"}]}}],"links":{"pages":{"next":"$URL"}}}"#;
    let (found, requests) =
        ask_mock("provider=digitalocean tag_name=a", cloud("digitalocean"), &[error("GET /v2", "200", page)]).await;
    assert_eq!((found.map(|found| found.len()), requests.len()), (Ok(100), 100));
}

#[tokio::test]
async fn huge_answers_are_refused() {
    let answer = error("GET /v2", "200", "x".repeat(17 << 20).leak());
    let (found, _) = ask_mock("provider=digitalocean tag_name=a", cloud("digitalocean"), &[answer]).await;
    assert_eq!(found, Err("the answer to digitalocean list droplets is longer than 16777216 bytes".to_owned()));
}

#[tokio::test]
async fn an_unclear_variable_does_not_decide_whether_certificates_are_verified() {
    for (provider, variable) in [("os", "OS_INSECURE"), ("vsphere", "VSPHERE_ALLOW_UNVERIFIED_SSL")] {
        let cloud = cloud(provider);
        let mock = Mock::start(cloud, &MEMBERS.map(str::to_owned), &[]);
        let entry = parse(cloud.entry);
        let mut environment = Environment::of(&mock.environment(cloud));
        environment.set(variable, "no");
        let refusal = discover(&entry, &environment).await.expect_err(variable);
        assert!(refusal.ends_with("to true or false") && mock.requests().is_empty(), "{refusal}");
        environment.set(variable, "false\r");
        assert_eq!(discover(&entry, &environment).await.expect(variable), MEMBERS);
    }
}

#[tokio::test]
async fn secrets_in_answers_are_hidden() {
    let answer = error("GET /v2", "401", r#"{"message":"the token dop_v1 is unknown"}"#);
    let cloud = cloud("digitalocean");
    let text = ask_mock(cloud.entry, cloud, &[answer]).await.0.expect_err("refused");
    assert!(text.contains("the token hidden is unknown"), "{text}");
}

#[tokio::test]
async fn missing_credentials_name_argument_and_variable() {
    let text =
        discover(&parse("provider=digitalocean tag_name=a"), &Environment::default()).await.expect_err("no token");
    assert_eq!(text, "provider=digitalocean needs api_token=… or the environment variable DIGITALOCEAN_ACCESS_TOKEN");
}

#[tokio::test]
async fn files_are_read_for_each_attempt_and_clouds_are_asked_less_often() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("servers");
    let cloud = cloud("digitalocean");
    let mock = Mock::start(cloud, &MEMBERS.map(str::to_owned), &[]);
    let entries = [format!("provider=file path={}", path.display()), cloud.entry.to_owned(), "127.0.0.9".to_owned()];
    let targets = entries.iter().map(|entry| JoinTarget::parse(entry).expect("valid")).collect();
    let mut finder = Finder { environment: Environment::of(&mock.environment(cloud)), ..Finder::new(targets) };
    let others = [&MEMBERS[..], &["127.0.0.9"]].concat();
    assert_eq!(finder.addresses("LAN").await, others);
    let requests = mock.requests().len();
    std::fs::write(&path, "127.0.0.1\n").expect("written");
    assert_eq!(finder.addresses("LAN").await, [&["127.0.0.1"], &*others].concat());
    assert_eq!(mock.requests().len(), requests);
}

/// The test only compares the URLs, and sends nothing to them.
#[test]
fn default_endpoints_are_the_published_ones() {
    let default = |provider: &str, name: &str| {
        let entry =
            parse(&format!("provider={provider} {}", cloud(provider).entry.split_once(' ').expect("arguments").1));
        entry.provider.argument(name).expect("an argument").default
    };
    for (provider, name, expected) in [
        ("aliyun", "endpoint", "https://ecs.aliyuncs.com"),
        ("aliyun", "metadata_endpoint", "http://100.100.100.200"),
        ("aws", "metadata_endpoint", "http://169.254.169.254"),
        ("azure", "metadata_endpoint", "http://169.254.169.254"),
        ("digitalocean", "endpoint", "https://api.digitalocean.com"),
        ("gce", "endpoint", "https://compute.googleapis.com/compute/v1"),
        ("gce", "metadata_endpoint", "http://metadata.google.internal"),
        ("linode", "endpoint", "https://api.linode.com"),
        ("os", "metadata_endpoint", "http://169.254.169.254"),
        ("scaleway", "endpoint", "https://api.scaleway.com"),
        ("softlayer", "endpoint", "https://api.softlayer.com/rest/v3.1"),
        ("tencentcloud", "endpoint", "https://cvm.tencentcloudapi.com"),
        ("tencentcloud", "metadata_endpoint", "http://metadata.tencentyun.com"),
    ] {
        assert_eq!(default(provider, name), expected, "{provider}");
    }
}
