//! `provider=aws`: instances of EC2 with a tag, or tasks of ECS with one.

mod credentials;
mod ecs;
mod login;

use agent_runtime::clock;
use jiff::Timestamp;
use roxmltree::{Document, Node};
use shared_time::WallTime;

pub use self::login::{AwsLogin, AwsLoginError};
use super::candidate::Candidate;
use super::context::Context;
use super::error::Error;
use super::http::{Request, string};
use super::instance_role::Credentials;
use super::signature;

/// The page size to request. The API allows at most 1,000.
const PAGE: &str = "200";

/// Signs requests to the services of a region.
struct Signer {
    credentials: Credentials,
    region: String,
}

pub(super) async fn find(context: &Context<'_>) -> Result<Vec<Candidate>, Error> {
    const ADVICE: &str = "attach a role with ec2:DescribeInstances, or set access_key_id and secret_access_key";
    let region = region(context).await?;
    let signer = Signer { credentials: credentials::find(context, &region, ADVICE).await?, region };
    if context.text("service") == "ecs" {
        return ecs::find(context, &signer).await;
    }
    let url = endpoint(context, "ec2", &signer.region);
    let key = context.need("tag_key")?;
    let value = context.need("tag_value")?;
    let kind = context.text("addr_type");
    let request = |token: &String| signer.sign("ec2", describe_instances(&url, key, value, token), clock::wall());
    context.http.pages(String::new(), request, |_, answer| read_instances(&answer.text(), kind)).await
}

/// Returns the configured AWS region, or else asks the metadata service for the region of this ECS task or EC2
/// instance.
async fn region(context: &Context<'_>) -> Result<String, Error> {
    const ADVICE: &str = "set region=…, unless this is an instance of EC2";
    if let Some(region) = context.get("region") {
        return Ok(region.to_owned());
    }
    if let Some(url) = context.variable("ECS_CONTAINER_METADATA_URI_V4") {
        let task = context.http.send(|| Request::metadata(format!("{url}/task")).advice(ADVICE)).await?.json()?;
        // The ARN has the form `arn:aws:ecs:REGION:ACCOUNT:task/CLUSTER/ID`.
        let arn = string(&task, "/TaskARN").unwrap_or_default();
        return arn.split(':').nth(3).map(str::to_owned).ok_or(Error::AwsNoRegion { subject: "task", advice: ADVICE });
    }
    let metadata = credentials::instance_metadata(context, ADVICE).await?;
    let url = format!("{}/latest/dynamic/instance-identity/document", metadata.url);
    let request = || Request { headers: metadata.headers.clone(), ..Request::metadata(url.clone()).advice(ADVICE) };
    let document = context.http.send(request).await?.json()?;
    string(&document, "/region").ok_or(Error::AwsNoRegion { subject: "instance", advice: ADVICE })
}

fn public_endpoint(service: &str, region: &str) -> String {
    let domain = if region.starts_with("cn-") { "amazonaws.com.cn" } else { "amazonaws.com" };
    format!("https://{service}.{region}.{domain}")
}

/// The URL of a service, with a slash at its end.
fn endpoint(context: &Context<'_>, service: &str, region: &str) -> String {
    let default = || public_endpoint(service, region);
    // The argument `endpoint` is for the service that lists members, so it does not apply to STS, which issues
    // credentials.
    let set = if service == "sts" { context.variable("AWS_ENDPOINT_URL") } else { context.get("endpoint") };
    set.map_or_else(default, |url| super::context::with_scheme(url, "https")) + "/"
}

fn describe_instances(url: &str, tag_key: &str, tag_value: &str, token: &str) -> Request {
    let tag = format!("tag:{tag_key}");
    let mut pairs = vec![
        ("Action", "DescribeInstances"),
        ("Version", "2016-11-15"),
        ("Filter.1.Name", &tag),
        ("Filter.1.Value.1", tag_value),
        ("Filter.2.Name", "instance-state-name"),
        ("Filter.2.Value.1", "running"),
        ("MaxResults", PAGE),
    ];
    if !token.is_empty() {
        pairs.push(("NextToken", token));
    }
    Request::form("ec2 DescribeInstances", url.to_owned(), &pairs).advice("the role needs ec2:DescribeInstances")
}

/// Returns the instances on a page and the token of the next page.
fn read_instances(xml: &str, kind: &str) -> Result<(Vec<Candidate>, Option<String>), Error> {
    let document = Document::parse(xml).map_err(Error::AwsInvalidXml)?;
    let root = document.root_element();
    let instances = children(root, &["reservationSet", "item", "instancesSet", "item"]);
    let path: &[&str] = match kind {
        "public_v4" => &["ipAddress"],
        "public_v6" => &["networkInterfaceSet", "item", "ipv6AddressesSet", "item", "ipv6Address"],
        _ => &["privateIpAddress"],
    };
    let candidate = |instance| Candidate::at(children(instance, path).iter().filter_map(Node::text).map(str::to_owned));
    let next = children(root, &["nextToken"]).first().and_then(Node::text).filter(|token| !token.is_empty());
    Ok((instances.into_iter().map(candidate).collect(), next.map(str::to_owned)))
}

/// All elements at a path below a node.
fn children<'a, 'input>(node: Node<'a, 'input>, path: &[&str]) -> Vec<Node<'a, 'input>> {
    path.iter().fold(vec![node], |nodes, name| {
        nodes.iter().flat_map(Node::children).filter(|child| child.tag_name().name() == *name).collect()
    })
}

impl Signer {
    /// Adds a signature of version 4.
    fn sign(&self, service: &str, request: Request, at: WallTime) -> Request {
        let at = Timestamp::from_microsecond(at.micros()).unwrap_or(Timestamp::UNIX_EPOCH);
        let time = at.strftime("%Y%m%dT%H%M%SZ").to_string();
        let date = at.strftime("%Y%m%d").to_string();
        let Credentials { key_id, secret, token } = &self.credentials;
        let request = request.header("x-amz-date", &time);
        let request = match token {
            Some(token) => request.header("x-amz-security-token", token),
            None => request,
        };
        let (canonical, headers) = signature::canonical(&request);
        let scope = format!("{date}/{}/{service}/aws4_request", self.region);
        let text = format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{}", signature::sha256(&canonical));
        let secret = format!("AWS4{secret}");
        let signature = hex::encode(signature::chain(&secret, &[&date, &self.region, service, "aws4_request", &text]));
        let credential = format!("Credential={key_id}/{scope}");
        request.header(
            "authorization",
            format!("AWS4-HMAC-SHA256 {credential}, SignedHeaders={headers}, Signature={signature}"),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The test only compares the URLs, and sends nothing to them.
    #[test]
    fn each_region_has_its_endpoint() {
        assert_eq!(public_endpoint("ec2", "eu-west-1"), "https://ec2.eu-west-1.amazonaws.com");
        assert_eq!(public_endpoint("ec2", "cn-north-1"), "https://ec2.cn-north-1.amazonaws.com.cn");
    }

    /// The input and the expected signature are from Amazon's test suite for signatures.
    #[test]
    fn signature_is_that_of_the_published_example() {
        let credentials = Credentials {
            key_id: "AKIDEXAMPLE".to_owned(),
            secret: "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY".to_owned(),
            token: None,
        };
        let signer = Signer { credentials, region: "us-east-1".to_owned() };
        let request = Request::get("get-vanilla", "https://example.amazonaws.com/".to_owned());
        let signed = signer.sign("service", request, WallTime::from_micros(1_440_938_160_000_000));
        let header = signed.headers.iter().find(|(name, _)| *name == "authorization").map(|(_, value)| value.as_str());
        let expected = "AWS4-HMAC-SHA256 Credential=AKIDEXAMPLE/20150830/us-east-1/service/aws4_request, \
                        SignedHeaders=host;x-amz-date, \
                        Signature=5fa00fa31553b73ebf1942676e86291e8372ff2a2260956d9b8aae1d763fbf31";
        assert_eq!(header, Some(expected));
    }
}
