//! Prints requests signed by the `aws-sigv4` crate, one JSON object per line, as test vectors for the verifier.

use std::error::Error;
use std::time::{Duration, UNIX_EPOCH};

use aws_credential_types::Credentials;
use aws_sigv4::http_request::{SignableBody, SignableRequest, SigningSettings, sign};
use aws_sigv4::sign::v4::SigningParams;
use serde_json::json;

const HOST: &str = "localhost:6471";
const KEY: &str = "AKIDEXAMPLE";
const SECRET: &str = "example/secret+key";
const REGION: &str = "us-east-1";
const TIME: u64 = 1_767_323_045;

type Headers = &'static [(&'static str, &'static str)];
const JSON: Headers = &[("content-type", "application/x-amz-json-1.1"), ("x-amz-target", "AWSEvents.PutEvents")];
const FORM: Headers = &[("content-type", "application/x-www-form-urlencoded")];

/// Name, service, method, path and query, headers, body.
const REQUESTS: [(&str, &str, &str, &str, Headers, &str); 8] = [
    ("json", "events", "POST", "/", JSON, r#"{"Entries":[{"Source":"Zürich"}]}"#),
    ("session", "events", "POST", "/", JSON, "{}"),
    ("form", "sts", "POST", "/", FORM, "Action=GetCallerIdentity&Version=2011-06-15"),
    ("queue path", "sqs", "POST", "/000000000000/orders", FORM, "Action=ReceiveMessage"),
    ("unsorted query", "sqs", "GET", "/?b=2&a-b=%C3%BC&a=x%20y&a=1&empty=", &[], ""),
    ("encoded path", "events", "POST", "/a%20b/c%2Fd", JSON, "{}"),
    ("header spaces", "events", "POST", "/", &[("x-note", "a   b  c")], "{}"),
    ("repeated header", "events", "POST", "/", &[("x-note", "b"), ("x-note", "a")], "{}"),
];

fn main() -> Result<(), Box<dyn Error>> {
    for (name, service, method, uri, headers, body) in REQUESTS {
        let token = (name == "session").then(|| "example/session+token=".to_owned());
        let identity = Credentials::new(KEY, SECRET, token, None, "vectors").into();
        let params = SigningParams::builder()
            .identity(&identity)
            .region(REGION)
            .name(service)
            .time(UNIX_EPOCH + Duration::from_secs(TIME))
            .settings(SigningSettings::default())
            .build()?;
        let mut headers = [&[("host", HOST)], headers].concat();
        let url = format!("https://{HOST}{uri}");
        let request = SignableRequest::new(method, url, headers.iter().copied(), SignableBody::Bytes(body.as_bytes()))?;
        let (signed, _) = sign(request, &params.into())?.into_parts();
        headers.extend(signed.headers());
        let vector = json!({
            "name": name, "secret": SECRET, "region": REGION, "service": service, "time": TIME,
            "method": method, "uri": uri, "headers": headers, "body": body,
        });
        println!("{vector}");
    }
    Ok(())
}
