//! `provider=tencentcloud`: running instances of Tencent Cloud with a tag.

use agent_runtime::clock;
use jiff::Timestamp;
use serde_json::json;
use shared_time::WallTime;

use super::candidate::Candidate;
use super::context::Context;
use super::error::Error;
use super::http::{Request, items, string};
use super::instance_role::{Credentials, RoleService};
use super::signature;

/// The page size to request. The API allows at most 100.
const PAGE: u64 = 100;

const ROLES: RoleService = RoleService {
    name: "cam",
    fields: ["/TmpSecretId", "/TmpSecretKey", "/Token"],
    session: None,
    advice: "give this instance a CAM role, or set access_key_id and access_key_secret",
};

pub(super) async fn find(context: &Context<'_>) -> Result<Vec<Candidate>, Error> {
    let endpoint = context.url("endpoint", "https")?;
    let region = context.need("region")?;
    let tag = format!("tag:{}", context.need("tag_key")?);
    let filters = json!([
        { "Name": "instance-state", "Values": ["RUNNING"] },
        { "Name": tag, "Values": [context.need("tag_value")?] },
    ]);
    let addresses =
        if context.text("address_type") == "public_v4" { "/PublicIpAddresses/0" } else { "/PrivateIpAddresses/0" };
    let credentials = ROLES.find(context).await?;
    let request = |offset: &u64| {
        let body = json!({ "Filters": filters, "Offset": offset, "Limit": PAGE }).to_string();
        let request =
            Request::post("cvm DescribeInstances", format!("{endpoint}/"), "application/json; charset=utf-8", body);
        let request = sign(&credentials, request, clock::wall());
        request
            .header("x-tc-action", "DescribeInstances")
            .header("x-tc-version", "2017-03-12")
            .header("x-tc-region", region)
    };
    context
        .http
        .pages(0, request, |offset, answer| {
            let json = answer.json()?;
            // Tencent Cloud reports errors in the body of a response with status 200.
            if let Some(code) = string(&json, "/Response/Error/Code") {
                return Err(refusal(&code, &string(&json, "/Response/Error/Message").unwrap_or_default()));
            }
            let instances = items(&json, "/Response/InstanceSet").iter();
            let found = instances.map(|instance| Candidate::at(string(instance, addresses)));
            let has_more = json["Response"]["TotalCount"].as_u64().is_some_and(|total| total > offset + PAGE);
            Ok((found.collect(), has_more.then_some(offset + PAGE)))
        })
        .await
}

fn refusal(code: &str, message: &str) -> Error {
    let advice = match code {
        _ if code.starts_with("UnauthorizedOperation") => "the key needs cvm:DescribeInstances",
        _ if code.starts_with("AuthFailure") => "check access_key_id and access_key_secret",
        "UnsupportedRegion" => "check region",
        _ => "",
    };
    Error::TencentRefused { code: code.to_owned(), advice, message: message.to_owned() }
}

/// Signs the host and the headers that are set, with a signature of version 3.
fn sign(credentials: &Credentials, request: Request, at: WallTime) -> Request {
    let at = Timestamp::from_microsecond(at.micros()).unwrap_or(Timestamp::UNIX_EPOCH);
    let time = at.as_second().to_string();
    let date = at.strftime("%Y-%m-%d").to_string();
    let (canonical, headers) = signature::canonical(&request);
    let scope = format!("{date}/cvm/tc3_request");
    let text = format!("TC3-HMAC-SHA256\n{time}\n{scope}\n{}", signature::sha256(&canonical));
    let parts = [&*date, "cvm", "tc3_request", &*text];
    let signature = hex::encode(signature::chain(&format!("TC3{}", credentials.secret), &parts));
    let credential = format!("Credential={}/{scope}", credentials.key_id);
    let request = request.header("x-tc-timestamp", time).header(
        "authorization",
        format!("TC3-HMAC-SHA256 {credential}, SignedHeaders={headers}, Signature={signature}"),
    );
    credentials.token.iter().fold(request, |request, token| request.header("x-tc-token", token))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The input and the expected signature are from the example in Tencent Cloud's API reference.
    #[test]
    fn signature_is_that_of_the_published_example() {
        let key = "Gu5t9xGARNpq86cd98joQYCN3*******".to_owned();
        let credentials = Credentials { key_id: "id".to_owned(), secret: key, token: None };
        let body = r#"{"Limit": 1, "Filters": [{"Values": ["\u672a\u547d\u540d"], "Name": "instance-name"}]}"#;
        let url = "https://cvm.tencentcloudapi.com/".to_owned();
        let request = Request::post("DescribeInstances", url, "application/json; charset=utf-8", body.to_owned());
        let signed = sign(&credentials, request, WallTime::from_micros(1_551_113_065_000_000));
        let header = signed.headers.iter().find(|(name, _)| *name == "authorization").expect("a signature");
        let expected = "Signature=2230eefd229f582d8b1b891af7107b91597240707d778ab3738f756258d7652c";
        assert!(header.1.ends_with(expected), "{}", header.1);
    }

    #[test]
    fn refusals_say_what_to_change() {
        let text = refusal("UnauthorizedOperation", "no").to_string();
        assert_eq!(text, "UnauthorizedOperation from cvm DescribeInstances: the key needs cvm:DescribeInstances (no)");
        assert_eq!(
            refusal("RequestLimitExceeded", "slow").to_string(),
            "RequestLimitExceeded from cvm DescribeInstances (slow)"
        );
    }
}
