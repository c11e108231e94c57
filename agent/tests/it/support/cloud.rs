//! The APIs of clouds as a small HTTP server on loopback, with an SSH agent for those that need one.
//!
//! `CLOUDS` has for each provider what its API reference says: several pages, an overload, and instances without a
//! private address. The unit tests of the providers include this file.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::net::{UnixListener, UnixStream};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// A provider whose API leads to three members.
pub(crate) struct Cloud<'a> {
    /// The entry of `retry_join` for this cloud, as `cloud.md` recommends it.
    pub entry: &'a str,
    /// Environment variables that replace every endpoint, and the credentials of this host. `$URL` is the mock, and
    /// `$DIR` a folder with `file`.
    pub environment: &'a [(&'static str, &'a str)],
    pub file: &'a str,
    pub exchanges: &'a [Exchange],
}

/// A request and its answer.
#[derive(Clone, Copy)]
pub(crate) struct Exchange {
    /// Texts that the request must contain, separated by spaces. The first two are method and beginning of the path.
    pub request: &'static str,
    /// The status and further headers.
    pub head: &'static str,
    /// The body of the response, in which `$A`, `$B` and `$C` stand for the members' addresses.
    pub body: &'static str,
    /// Whether this response is given only once. Further requests then get the next matching exchange.
    pub is_once: bool,
}

const fn ok(request: &'static str, body: &'static str) -> Exchange {
    Exchange { request, head: "200", body, is_once: false }
}

const fn once(request: &'static str, head: &'static str, body: &'static str) -> Exchange {
    Exchange { request, head, body, is_once: true }
}

/// A running mock of a cloud's API. It ends with the test.
pub(crate) struct Mock {
    url: String,
    dir: tempfile::TempDir,
    log: Arc<Mutex<Vec<String>>>,
}

impl Mock {
    /// Starts the mock. The exchanges in `first` are matched before those of the cloud.
    pub(crate) fn start(cloud: &Cloud, members: &[String; 3], first: &[Exchange]) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let url = format!("http://{}", listener.local_addr().expect("bound"));
        let dir = tempfile::tempdir().expect("a directory");
        let log = Arc::default();
        let mock = Self { url, dir, log };
        std::fs::write(mock.dir.path().join("file"), mock.fill(cloud.file)).expect("written");
        let agent = UnixListener::bind(mock.dir.path().join("agent")).expect("a socket");
        std::thread::spawn(move || agent.incoming().flatten().for_each(|client| drop(sign(client))));
        let places = [("$URL", &mock.url), ("$A", &members[0]), ("$B", &members[1]), ("$C", &members[2])];
        let places = places.map(|(name, value)| (name, value.clone()));
        let mut exchanges: Vec<Exchange> = first.iter().chain(cloud.exchanges).copied().collect();
        let log = Arc::clone(&mock.log);
        std::thread::spawn(move || {
            for client in listener.incoming().flatten() {
                // The error is ignored, because a client may give up before it has the response.
                let _ = answer(client, &mut exchanges, &places, &log);
            }
        });
        mock
    }

    pub(crate) fn fill(&self, text: &str) -> String {
        text.replace("$URL", &self.url).replace("$DIR", &self.dir.path().to_string_lossy())
    }

    /// The variables that lead all requests here.
    pub(crate) fn environment(&self, cloud: &Cloud) -> Vec<(&'static str, String)> {
        let own = [("HOME", "$DIR"), ("SSH_AUTH_SOCK", "$DIR/agent")];
        // Set these variables to empty, which counts as missing, so that their values on a host in a cloud cannot lead
        // a request elsewhere.
        let none =
            ["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "AWS_CONTAINER_CREDENTIALS_FULL_URI"].map(|name| (name, ""));
        let all = own.iter().chain(&none).chain(cloud.environment);
        all.map(|(name, value)| (*name, self.fill(value))).collect()
    }

    /// The requests so far, each with its headers and body.
    pub(crate) fn requests(&self) -> Vec<String> {
        self.log.lock().expect("no panic").clone()
    }
}

fn answer(
    mut client: TcpStream,
    exchanges: &mut Vec<Exchange>,
    places: &[(&str, String)],
    log: &Mutex<Vec<String>>,
) -> std::io::Result<()> {
    client.set_read_timeout(Some(Duration::from_secs(10)))?;
    let mut reader = BufReader::new(client.try_clone()?);
    let mut request = String::new();
    let mut length = 0;
    loop {
        let mut line = String::new();
        reader.read_line(&mut line)?;
        length = line.strip_prefix("content-length: ").and_then(|text| text.trim().parse().ok()).unwrap_or(length);
        request += &line;
        if line.trim().is_empty() {
            break;
        }
    }
    reader.take(length).read_to_string(&mut request)?;
    let matches = |exchange: &Exchange| {
        let mut parts = exchange.request.splitn(3, ' ');
        let start = format!("{} {}", parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
        let rest = parts.next().unwrap_or_default();
        request.starts_with(&start) && rest.split_whitespace().all(|part| request.contains(part))
    };
    let found = exchanges.iter().position(matches);
    let exchange = found.map(|at| if exchanges[at].is_once { exchanges.remove(at) } else { exchanges[at] });
    let exchange =
        exchange.unwrap_or(Exchange { request: "", head: "418", body: "the mock has no answer", is_once: false });
    log.lock().expect("no panic").push(request);
    let fill = |text: &str| places.iter().fold(text.to_owned(), |text, (name, value)| text.replace(name, value));
    let head = fill(exchange.head);
    let body = fill(exchange.body);
    let (status, headers) = head.split_once(' ').unwrap_or((&head, "x-none: 0"));
    write!(
        client,
        "HTTP/1.1 {status} Status\r\n{headers}\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    )
}

/// The only key of the SSH agent. Its fingerprint is in the entry for Triton.
const KEY: &[u8] = b"\0\0\0\x07ssh-rsa\0\0\0\x07numbers";

/// Serves an SSH agent's client. The signature is always the same.
fn sign(mut client: UnixStream) -> std::io::Result<()> {
    let framed = |bytes: &[u8]| [&u32::try_from(bytes.len()).unwrap_or(0).to_be_bytes(), bytes].concat();
    loop {
        let mut length = [0; 4];
        client.read_exact(&mut length)?;
        let mut message = vec![0; u32::from_be_bytes(length) as usize];
        client.read_exact(&mut message)?;
        let answer = match message[0] {
            11 => [&[12, 0, 0, 0, 1], &*framed(KEY), &framed(b"comment")].concat(),
            _ => [&[14], &*framed(&[framed(b"rsa-sha2-256"), framed(b"signed")].concat())].concat(),
        };
        client.write_all(&framed(&answer))?;
    }
}

pub(crate) const CLOUDS: &[Cloud] = &[
    Cloud {
        entry: "provider=aws tag_key=consul tag_value=server",
        environment: &[
            ("AWS_ENDPOINT_URL", "$URL"),
            ("AWS_EC2_METADATA_SERVICE_ENDPOINT", "$URL"),
            ("AWS_ACCESS_KEY_ID", ""),
            ("AWS_SECRET_ACCESS_KEY", ""),
            ("AWS_REGION", ""),
            ("AWS_DEFAULT_REGION", ""),
            ("AWS_WEB_IDENTITY_TOKEN_FILE", ""),
            ("AWS_SHARED_CREDENTIALS_FILE", ""),
            ("AWS_EC2_METADATA_DISABLED", ""),
            ("ECS_CONTAINER_METADATA_URI_V4", ""),
        ],
        file: "",
        exchanges: &[
            ok("PUT /latest/api/token x-aws-ec2-metadata-token-ttl-seconds", "session"),
            ok(
                "GET /latest/dynamic/instance-identity/document x-aws-ec2-metadata-token: session",
                r#"{"region":"eu-west-1"}"#,
            ),
            ok(
                "GET /latest/meta-data/iam/security-credentials/consul x-aws-ec2-metadata-token: session",
                r#"{"Code":"Success","AccessKeyId":"ASIA1","SecretAccessKey":"s3cret","Token":"temp0rary"}"#,
            ),
            ok("GET /latest/meta-data/iam/security-credentials/ x-aws-ec2-metadata-token: session", "consul"),
            once(
                "POST / Action=DescribeInstances",
                "503",
                "<Response><Errors><Error><Code>RequestLimitExceeded</Code><Message>Slow down.</Message></Error></Errors></Response>",
            ),
            ok(
                "POST / Action=DescribeInstances Credential=ASIA1/ /eu-west-1/ec2/ x-amz-security-token: temp0rary",
                r#"<?xml version="1.0" encoding="UTF-8"?>
<DescribeInstancesResponse xmlns="http://ec2.amazonaws.com/doc/2016-11-15/"><reservationSet>
<item><instancesSet><item><instanceId>i-1</instanceId><privateIpAddress>$A</privateIpAddress></item>
<item><instanceId>i-2</instanceId></item></instancesSet></item>
<item><instancesSet><item><instanceId>i-3</instanceId><privateIpAddress>$B</privateIpAddress></item>
<item><privateIpAddress>$C</privateIpAddress></item></instancesSet></item></reservationSet></DescribeInstancesResponse>"#,
            ),
        ],
    },
    Cloud {
        entry: "provider=gce tag_value=consul-server",
        environment: &[
            ("GCE_METADATA_HOST", "$URL"),
            ("CLOUDSDK_API_ENDPOINT_OVERRIDES_COMPUTE", "$URL/compute/v1/"),
            ("GOOGLE_APPLICATION_CREDENTIALS", ""),
            ("GOOGLE_CLOUD_PROJECT", ""),
            ("CLOUDSDK_CONFIG", ""),
        ],
        file: "",
        exchanges: &[
            ok("GET /computeMetadata/v1/project/project-id metadata-flavor: Google", "shop"),
            ok(
                "GET /computeMetadata/v1/instance/service-accounts/default/token metadata-flavor: Google",
                r#"{"access_token":"ya29","expires_in":3599,"token_type":"Bearer"}"#,
            ),
            once(
                "GET /compute/v1/projects/shop/aggregated/instances",
                "429",
                r#"{"error":{"code":429,"message":"Quota"}}"#,
            ),
            ok(
                "GET /compute/v1/projects/shop/aggregated/instances pageToken=more Bearer ya29",
                r#"{"items":{"zones/us-east1-b":{"instances":[
                    {"tags":{"items":["web","consul-server"]},"networkInterfaces":[{"networkIP":"$C"}]}]}}}"#,
            ),
            ok(
                "GET /compute/v1/projects/shop/aggregated/instances Bearer ya29",
                r#"{"items":{"zones/europe-west1-b":{"warning":{"code":"NO_RESULTS_ON_PAGE"}},"zones/us-east1-a":{"instances":[
                    {"tags":{"items":["consul-server"]},"networkInterfaces":[{"networkIP":"$A"}]},
                    {"tags":{"items":["consul-server"]},"networkInterfaces":[{}]},
                    {"tags":{"fingerprint":"x"},"networkInterfaces":[{"networkIP":"192.0.2.1"}]},
                    {"tags":{"items":["consul-server"]},"networkInterfaces":[{"networkIP":"$B"}]}]}},"nextPageToken":"more"}"#,
            ),
        ],
    },
    Cloud {
        entry: "provider=azure subscription_id=0b1f6471-1bf0-4dda-aec3-111122223333 tag_name=consul tag_value=server",
        environment: &[
            ("ARM_ENDPOINT", "$URL"),
            ("AZURE_AUTHORITY_HOST", "$URL"),
            ("AZURE_POD_IDENTITY_AUTHORITY_HOST", "$URL"),
            ("AZURE_FEDERATED_TOKEN_FILE", ""),
            ("ARM_CLIENT_SECRET", ""),
            ("AZURE_CLIENT_SECRET", ""),
        ],
        file: "",
        exchanges: &[
            ok(
                "GET /metadata/identity/oauth2/token metadata: true api-version=2018-02-01 resource=http",
                r#"{"access_token":"eyJ0","expires_in":"86399","token_type":"Bearer"}"#,
            ),
            ok(
                "GET /subscriptions/0b1f6471-1bf0-4dda-aec3-111122223333/more Bearer eyJ0",
                r#"{"value":[{"tags":{"consul":"server"},"properties":{"ipConfigurations":[
                    {"properties":{"privateIPAddress":"$C"}}]}}]}"#,
            ),
            ok(
                "GET /subscriptions/0b1f6471-1bf0-4dda-aec3-111122223333/providers/Microsoft.Network/networkInterfaces Bearer eyJ0",
                r#"{"value":[
                    {"tags":{"consul":"server"},"properties":{"ipConfigurations":[{"properties":{"privateIPAddress":"$A"}}]}},
                    {"tags":{"consul":"server"},"properties":{"ipConfigurations":[{"properties":{}}]}},
                    {"tags":{"consul":"client"},"properties":{"ipConfigurations":[{"properties":{"privateIPAddress":"192.0.2.1"}}]}},
                    {"properties":{}},
                    {"tags":{"consul":"server"},"properties":{"ipConfigurations":[{"properties":{"privateIPAddress":"$B"}}]}}
                  ],"nextLink":"$URL/subscriptions/0b1f6471-1bf0-4dda-aec3-111122223333/more?api-version=2015-06-15"}"#,
            ),
        ],
    },
    Cloud {
        entry: "provider=digitalocean tag_name=consul-server region=fra1",
        environment: &[("DIGITALOCEAN_API_URL", "$URL"), ("DIGITALOCEAN_ACCESS_TOKEN", "dop_v1")],
        file: "",
        exchanges: &[
            once(
                "GET /v2/droplets",
                "429 retry-after: 0",
                r#"{"id":"too_many_requests","message":"API rate limit exceeded."}"#,
            ),
            ok(
                "GET /v2/droplets &page=2 Bearer dop_v1",
                r#"{"droplets":[{"region":{"slug":"fra1"},"networks":{"v4":[{"ip_address":"$C","type":"private"}]}}],
                    "links":{"pages":{"prev":"$URL/1"}}}"#,
            ),
            ok(
                "GET /v2/droplets tag_name=consul-server Bearer dop_v1",
                r#"{"droplets":[
                    {"region":{"slug":"fra1"},"networks":{"v4":[{"ip_address":"192.0.2.1","type":"public"},{"ip_address":"$A","type":"private"}]}},
                    {"region":{"slug":"fra1"},"networks":{"v4":[{"ip_address":"192.0.2.2","type":"public"}],"v6":[]}},
                    {"region":{"slug":"nyc3"},"networks":{"v4":[{"ip_address":"192.0.2.3","type":"private"}]}},
                    {"region":{"slug":"fra1"},"networks":{"v4":[{"ip_address":"$B","type":"private"}]}}],
                    "links":{"pages":{"next":"$URL/2","last":"$URL/2"}}}"#,
            ),
        ],
    },
    Cloud {
        entry: "provider=linode tag_name=consul-server region=us-east",
        environment: &[("LINODE_URL", "$URL"), ("LINODE_TOKEN", "l1node")],
        file: "",
        exchanges: &[
            ok(
                "GET /v4/linode/instances/1/ips Bearer l1node",
                r#"{"ipv4":{"public":[],"private":[{"address":"$A"}]}}"#,
            ),
            ok(
                "GET /v4/linode/instances/2/ips",
                r#"{"ipv4":{"public":[{"address":"192.0.2.1"}],"private":[]},"ipv6":null}"#,
            ),
            ok("GET /v4/linode/instances/3/ips", r#"{"ipv4":{"private":[{"address":"$B"}]}}"#),
            ok("GET /v4/linode/instances/4/ips", r#"{"ipv4":{"private":[{"address":"$C"}]}}"#),
            ok("GET /v4/linode/instances?page_size=200&page=2", r#"{"data":[{"id":4}],"page":2,"pages":2}"#),
            ok(
                r#"GET /v4/linode/instances "region":"us-east" "tags":"consul-server" Bearer l1node"#,
                r#"{"data":[{"id":1},{"id":2},{"id":3}],"page":1,"pages":2}"#,
            ),
        ],
    },
    Cloud {
        entry: "provider=os tag_key=consul tag_value=server",
        environment: &[
            ("OS_AUTH_URL", "$URL/identity/v3"),
            ("OS_USERNAME", "joiner"),
            ("OS_PASSWORD", "s3cret"),
            ("OS_PROJECT_ID", "p1"),
            ("OS_REGION_NAME", ""),
        ],
        file: "",
        exchanges: &[
            Exchange {
                request: r#"POST /identity/v3/auth/tokens "name":"joiner" "password":"s3cret" "project":{"id":"p1"}"#,
                head: "201 x-subject-token: gAAA",
                body: r#"{"token":{"catalog":[{"type":"image","endpoints":[]},{"type":"compute","endpoints":[
                    {"interface":"internal","region":"RegionOne","url":"$URL/wrong"},
                    {"interface":"public","region":"RegionOne","url":"$URL/compute/v2.1"}]}]}}"#,
                is_once: false,
            },
            ok(
                "GET /compute/v2.1/servers/detail marker=s4 x-auth-token: gAAA",
                r#"{"servers":[{"id":"s5","metadata":{"consul":"server"},
                    "addresses":{"net":[{"addr":"$C","OS-EXT-IPS:type":"fixed"}]}}]}"#,
            ),
            ok(
                "GET /compute/v2.1/servers/detail status=ACTIVE project_id=p1 x-auth-token: gAAA",
                r#"{"servers":[
                    {"id":"s1","metadata":{"consul":"server"},"addresses":{"net":[
                        {"addr":"192.0.2.1","OS-EXT-IPS:type":"floating"},{"addr":"$A","OS-EXT-IPS:type":"fixed"}]}},
                    {"id":"s2","metadata":{"consul":"server"},"addresses":{}},
                    {"id":"s3","metadata":{},"addresses":{"net":[{"addr":"192.0.2.2","OS-EXT-IPS:type":"fixed"}]}},
                    {"id":"s4","metadata":{"consul":"server"},"addresses":{"net":[{"addr":"$B","OS-EXT-IPS:type":"fixed"}]}}],
                    "servers_links":[{"rel":"next","href":"$URL/wrong"}]}"#,
            ),
        ],
    },
    Cloud {
        entry: "provider=scaleway region=fr-par-1 tag_name=consul-server",
        environment: &[("SCW_API_URL", "$URL"), ("SCW_SECRET_KEY", "scw-s3cret")],
        file: "",
        exchanges: &[
            ok(
                "GET /instance/v1/zones/fr-par-1/servers tags=consul-server x-auth-token: scw-s3cret",
                r#"{"servers":[{"tags":["consul-server"],"private_ip":"$A"},{"tags":["consul-server-2"],"private_ip":"192.0.2.1"},
                    {"tags":["consul-server"],"private_ip":null,"private_nics":[{"id":"nic-2"}]},
                    {"tags":["consul-server"],"private_ip":null,"private_nics":[]},
                    {"tags":["consul-server"],"private_ip":null,"private_nics":[{"id":"nic-3"}]}]}"#,
            ),
            ok("GET /ipam/v1/regions/fr-par/ips?resource_id=nic-2", r#"{"total_count":1,"ips":[{"address":"$B/22"}]}"#),
            ok("GET /ipam/v1/regions/fr-par/ips?resource_id=nic-3", r#"{"total_count":1,"ips":[{"address":"$C/22"}]}"#),
        ],
    },
    Cloud {
        entry: "provider=softlayer datacenter=dal13 tag_value=consul-server",
        environment: &[("SL_ENDPOINT_URL", "$URL/rest/v3.1"), ("SL_USERNAME", "joiner"), ("SL_API_KEY", "s0ft")],
        file: "",
        exchanges: &[ok(
            "GET /rest/v3.1/SoftLayer_Account/getVirtualGuests.json resultLimit=0%2C100 dal13 authorization: Basic am9pbmVyOnMwZnQ=",
            r#"[{"id":1,"primaryBackendIpAddress":"$A"},{"id":2},{"id":3,"primaryBackendIpAddress":"$B"},
                {"id":4,"primaryBackendIpAddress":"$C"}]"#,
        )],
    },
    Cloud {
        entry: "provider=aliyun region=cn-hangzhou tag_key=consul tag_value=server",
        environment: &[
            ("ECS_ENDPOINT", "$URL"),
            ("ALIBABA_CLOUD_ACCESS_KEY_ID", "LTAI"),
            ("ALIBABA_CLOUD_ACCESS_KEY_SECRET", "s3cret"),
        ],
        file: "",
        exchanges: &[
            once(
                "GET / Action=DescribeInstances",
                "400",
                r#"{"Code":"Throttling.User","Message":"Request was denied"}"#,
            ),
            ok(
                "GET / Action=DescribeInstances PageNumber=2 Signature=",
                r#"{"TotalCount":104,"Instances":{"Instance":[{"InstanceNetworkType":"classic","InnerIpAddress":{"IpAddress":["$C"]}}]}}"#,
            ),
            ok(
                "GET / Action=DescribeInstances RegionId=cn-hangzhou Tag.1.Key=consul Tag.1.Value=server AccessKeyId=LTAI",
                r#"{"TotalCount":104,"Instances":{"Instance":[
                    {"InstanceNetworkType":"vpc","VpcAttributes":{"PrivateIpAddress":{"IpAddress":["$A"]}}},
                    {"InstanceNetworkType":"vpc","VpcAttributes":{"PrivateIpAddress":{"IpAddress":[]}}},
                    {"InstanceNetworkType":"vpc","VpcAttributes":{"PrivateIpAddress":{"IpAddress":["$B"]}}}]}}"#,
            ),
        ],
    },
    Cloud {
        entry: "provider=tencentcloud region=ap-guangzhou tag_key=consul tag_value=server",
        environment: &[
            ("TENCENTCLOUD_ENDPOINT", "$URL"),
            ("TENCENTCLOUD_SECRET_ID", "AKIDx"),
            ("TENCENTCLOUD_SECRET_KEY", "s3cret"),
        ],
        file: "",
        exchanges: &[
            ok(
                r#"POST / x-tc-action: DescribeInstances "Offset":100 Credential=AKIDx/"#,
                r#"{"Response":{"TotalCount":104,"InstanceSet":[{"PrivateIpAddresses":["$C"]}]}}"#,
            ),
            ok(
                r#"POST / x-tc-action: DescribeInstances x-tc-region: ap-guangzhou "Name":"tag:consul" "Values":["server"]"#,
                r#"{"Response":{"TotalCount":104,"InstanceSet":[{"PrivateIpAddresses":["$A"]},{"PrivateIpAddresses":[]},
                    {"PrivateIpAddresses":["$B"]}]}}"#,
            ),
        ],
    },
    Cloud {
        entry: "provider=triton account=shop key_id=b6:ff:3c:b3:53:c6:ab:4c:21:08:4b:b1:d8:3e:a6:35 tag_key=consul tag_value=server",
        environment: &[("TRITON_URL", "$URL")],
        file: "",
        exchanges: &[ok(
            "GET /shop/machines tag.consul=server keyId=\"/shop/keys/b6:ff:3c:b3:53:c6:ab:4c:21:08:4b:b1:d8:3e:a6:35\" signature=\"c2lnbmVk\" date:",
            r#"[{"primaryIp":"$A"},{"id":"2"},{"primaryIp":"$B"},{"primaryIp":"$C"}]"#,
        )],
    },
    Cloud {
        entry: "provider=vsphere category_name=consul-role tag_name=consul-server",
        environment: &[("VSPHERE_SERVER", "$URL"), ("VSPHERE_USER", "joiner"), ("VSPHERE_PASSWORD", "s3cret")],
        file: "",
        exchanges: &[
            ok("POST /api/session authorization: Basic am9pbmVyOnMzY3JldA==", r#""b00db39f""#),
            ok("DELETE /api/session vmware-api-session-id: b00db39f", ""),
            ok(
                "GET /api/cis/tagging/category/urn:1 vmware-api-session-id: b00db39f",
                r#"{"id":"urn:1","name":"other"}"#,
            ),
            ok("GET /api/cis/tagging/category/urn:2", r#"{"id":"urn:2","name":"consul-role"}"#),
            ok("GET /api/cis/tagging/category", r#"["urn:1","urn:2"]"#),
            ok(r#"POST /api/cis/tagging/tag?action=list-tags-for-category {"category_id":"urn:2"}"#, r#"["urn:3"]"#),
            ok("GET /api/cis/tagging/tag/urn:3", r#"{"id":"urn:3","name":"consul-server"}"#),
            ok(
                "POST /api/cis/tagging/tag-association/urn:3?action=list-attached-objects",
                r#"[{"id":"vm-1","type":"VirtualMachine"},{"id":"host-1","type":"HostSystem"},
                    {"id":"vm-2","type":"VirtualMachine"},{"id":"vm-3","type":"VirtualMachine"}]"#,
            ),
            ok(
                "GET /api/vcenter/vm/vm-1/guest/networking/interfaces",
                r#"[{"nic":"4000","ip":{"ip_addresses":[{"ip_address":"$A"},{"ip_address":"fe80::1"}]}}]"#,
            ),
            Exchange {
                request: "GET /api/vcenter/vm/vm-2/guest/networking/interfaces",
                head: "503",
                body: r#"{"error_type":"SERVICE_UNAVAILABLE","messages":[]}"#,
                is_once: false,
            },
            ok(
                "GET /api/vcenter/vm/vm-3/guest/networking/interfaces",
                r#"[{"ip":{"ip_addresses":[{"ip_address":"$B"}]}},{"ip":{"ip_addresses":[{"ip_address":"$C"}]}}]"#,
            ),
        ],
    },
];
