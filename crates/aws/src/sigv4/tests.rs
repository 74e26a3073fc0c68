//! Checks the verifier against requests signed by the `aws-sigv4` crate. `tests/aws/test_auth.py` does so with botocore.

use serde_json::Value;

use super::*;

const VECTORS: &str = include_str!("../../../../tests/aws/sdk/sigv4_vectors.jsonl");

fn vectors() -> Vec<Value> {
    let vectors: Vec<Value> = VECTORS.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert!(!vectors.is_empty());
    vectors
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap()
}

fn request(vector: &Value) -> Request {
    let uri = text(&vector["uri"]);
    let (path, query) = uri.split_once('?').unwrap_or((uri, ""));
    let header = |pair: &Value| (text(&pair[0]).parse().unwrap(), text(&pair[1]).parse().unwrap());
    Request {
        method: text(&vector["method"]).parse().unwrap(),
        path: path.to_owned(),
        query: query.to_owned(),
        headers: vector["headers"].as_array().unwrap().iter().map(header).collect(),
        body: text(&vector["body"]).to_owned().into(),
        discarded_body: None,
    }
}

fn verifies(request: &Request, vector: &Value) -> bool {
    Signature::parse(request).is_ok_and(|signature| signature.verify(text(&vector["secret"])))
}

#[test]
fn vectors_verify_only_with_their_secret() {
    for vector in vectors() {
        assert!(verifies(&request(&vector), &vector), "{vector}");
        assert!(!Signature::parse(&request(&vector)).unwrap().verify("another secret"));
    }
}

#[test]
fn any_change_invalidates_the_signature() {
    let changes: [fn(&mut Request); 7] = [
        |request| request.method = http::Method::TRACE,
        |request| request.path.push('x'),
        |request| request.query.push_str("&added=1"),
        |request| request.body = [&request.body[..], b" "].concat().into(),
        |request| _ = request.headers.insert("host", "other".parse().unwrap()),
        |request| _ = request.headers.append("x-amz-target", "Other.Operation".parse().unwrap()),
        |request| _ = request.headers.append("authorization", request.headers["authorization"].clone()),
    ];
    for vector in vectors() {
        for (index, change) in changes.iter().enumerate() {
            let mut request = request(&vector);
            change(&mut request);
            assert!(!verifies(&request, &vector), "change {index} of {vector}");
        }
    }
}

#[test]
fn truncated_headers_are_rejected() {
    let vector = &vectors()[0];
    for name in ["authorization", "x-amz-date"] {
        let mut request = request(vector);
        let complete = request.header(name).unwrap().to_owned();
        for length in 0..complete.len() {
            request.headers.insert(name, complete[..length].parse().unwrap());
            assert!(Signature::parse(&request).is_err(), "{name} with {length} bytes");
        }
    }
}

#[test]
fn clock_skew_is_limited_to_five_minutes() {
    let vector = &vectors()[0];
    let (request, signed) = (request(vector), vector["time"].as_u64().unwrap() * 1_000);
    let signature = Signature::parse(&request).unwrap();
    for (offset, accepted) in [(-300_001, false), (-300_000, true), (300_000, true), (300_001, false)] {
        let now = Millis(signed.saturating_add_signed(offset));
        assert_eq!(signature.check_scope(text(&vector["region"]), now).is_ok(), accepted, "{offset}");
    }
}
