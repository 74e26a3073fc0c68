//! Reads the key id, region and service of a request to the emulator. Its signature may be in a header, in the URL or missing.

use percent_encoding::percent_decode;

use crate::service::Request;

/// What a request says about itself. None of it is verified.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Claim {
    /// Empty if it names none, like the other fields.
    pub(crate) key_id: String,
    pub(crate) region: String,
    pub(crate) service: String,
}

impl Claim {
    pub(crate) fn of(request: &Request) -> Self {
        let in_header = request.header("authorization").and_then(|header| header.split_once("Credential="));
        let credential = match in_header {
            Some((_, rest)) => rest.split([',', ' ']).next().map(str::to_owned),
            // The second is that of Signature Version 2.
            None => parameter(request, "X-Amz-Credential").or_else(|| parameter(request, "AWSAccessKeyId")),
        };
        let credential = credential.unwrap_or_default();
        let part = |at| credential.split('/').nth(at).unwrap_or_default().to_owned();
        let service = Some(part(3)).filter(|it| !it.is_empty()).or_else(|| query_service(request).map(str::to_owned));
        Self { key_id: part(0), region: part(2), service: service.unwrap_or_default() }
    }
}

/// The service that has the `Action` of a query protocol request.
fn query_service(request: &Request) -> Option<&'static str> {
    let action = parameter(request, "Action").filter(|_| request.is_query_protocol())?;
    Some(match action.as_str() {
        "AssumeRole" | "GetCallerIdentity" | "GetSessionToken" => "sts",
        "AddPermission" | "RemovePermission" => "sqs",
        _ if action.contains("Queue") || action.contains("Message") => "sqs",
        _ => "iam",
    })
}

fn parameter(request: &Request, name: &str) -> Option<String> {
    let form: &[u8] = if request.is_query_protocol() { &request.body } else { &[] };
    let mut pairs = [request.query.as_bytes(), form].into_iter().flat_map(|text| text.split(|byte| *byte == b'&'));
    let value = pairs.find_map(|pair| pair.strip_prefix(name.as_bytes())?.strip_prefix(b"="))?;
    Some(percent_decode(value).decode_utf8_lossy().into_owned())
}

#[cfg(test)]
mod tests {
    use http::{HeaderMap, Method};

    use super::*;

    #[test]
    fn the_credential_is_found_in_the_header_the_url_or_the_form() {
        let header = "AWS4-HMAC-SHA256 Credential=k/20270101/eu-west-1/sqs/aws4_request, SignedHeaders=host";
        let url = "Action=ListRoles&X-Amz-Credential=k%2F20270101%2Fus-east-1%2Fiam%2Faws4_request";
        for (authorization, query, body, expected) in [
            (header, "", "Action=ListRoles", ["k", "eu-west-1", "sqs"]),
            ("", url, "", ["k", "us-east-1", "iam"]),
            ("", "", "AWSAccessKeyId=k&Action=SendMessage", ["k", "", "sqs"]),
            ("", "Action=ListQueues", "", ["", "", "sqs"]),
            ("", "Action=GetCallerIdentity", "Version=1", ["", "", "sts"]),
            ("Bearer x", "", "ActionName=ListQueues&Action=ListUsers", ["", "", "iam"]),
            ("Credential=", "", "", ["", "", ""]),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert("authorization", authorization.parse().unwrap());
            let (path, query) = ("/".to_owned(), query.to_owned());
            let request =
                Request { method: Method::POST, path, query, headers, body: body.into(), discarded_body: None };
            let Claim { key_id, region, service } = Claim::of(&request);
            assert_eq!([key_id, region, service], expected, "{authorization} {} {body}", request.query);
        }
    }
}
