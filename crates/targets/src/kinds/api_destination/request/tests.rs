//! Tests building HTTP requests, without sending them.

use http_body_util::BodyExt;

use bascule_model::name::ConnectionName;

use super::*;

const SECRET: &str = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";

fn secret(text: &str) -> Secret {
    Secret::new(text.to_owned())
}

fn destination(endpoint: &str, method: Method) -> Destination {
    Destination { endpoint: endpoint.to_owned(), method }
}

fn connection(auth: Auth, parameters: &[(ParameterLocation, &str, &str)]) -> Connection {
    let parameters = parameters.iter().map(|(place, name, value)| Parameter {
        place: *place,
        name: (*name).to_owned(),
        value: secret(value),
        hidden: true,
    });
    let name = ConnectionName::parse("c").unwrap();
    Connection { name, description: String::new(), auth, parameters: parameters.collect(), tls: Default::default() }
}

/// Returns the request's method, URL, selected headers and body, or the error.
async fn told(
    destination: &Destination,
    connection: &Connection,
    parameters: &HttpParameters,
    show: &[&str],
) -> String {
    let parts = RequestParts {
        reused: &Reused::default(),
        destination,
        connection,
        parameters,
        delivery: DeliveryId([0x11; 16]),
        body: &Bytes::from_static(br#"{"id":"e"}"#),
        cloud_event: None,
        trace: None,
        now: Millis(1_700_000_000_999),
        token: Some("tok"),
        order: None,
    };
    match parts.request() {
        Ok(request) => {
            let mut told = format!("{} {}", request.method(), request.uri());
            for name in show {
                let value = request.headers().get(*name).map_or("-", |value| value.to_str().unwrap());
                told.push_str(&format!(" {name}={value}"));
            }
            let body = request.into_body().collect().await.unwrap().to_bytes();
            format!("{told} {}", String::from_utf8(body.to_vec()).unwrap())
        }
        Err(InvalidHttpRequest(why)) => why,
    }
}

#[tokio::test]
async fn url_is_built_from_endpoint_and_parameters() {
    let key = || Auth::ApiKey { header: "x-key".to_owned(), value: secret("k") };
    let parameters = HttpParameters {
        path_values: vec!["a/b".to_owned(), "c d".to_owned()],
        headers: vec![("x-one".to_owned(), "target".to_owned()), ("x-two".to_owned(), "target".to_owned())],
        query: vec![("q".to_owned(), "target".to_owned()), ("r".to_owned(), "ü&".to_owned())],
    };
    let added = [
        (ParameterLocation::Header, "x-two", "connection"),
        (ParameterLocation::Query, "q", "connection"),
        (ParameterLocation::Body, "b", "v\""),
    ];
    let one = told(
        &destination("https://h:8443/x/*/y/*?z=1", Method::Post),
        &connection(key(), &added),
        &parameters,
        &["x-key", "x-one", "x-two", "webhook-id", "webhook-timestamp", "webhook-signature"],
    )
    .await;
    assert_eq!(
        one,
        "POST https://h:8443/x/a%2Fb/y/c%20d?z=1&r=%C3%BC%26&q=connection x-key=k x-one=target x-two=connection \
         webhook-id=11111111-1111-1111-1111-111111111111 webhook-timestamp=1700000000 webhook-signature=- \
         {\"id\":\"e\",\"b\":\"v\\\"\"}"
    );
    let none = HttpParameters::default();
    for (endpoint, method, expected) in [
        ("https://h/x/*", Method::Post, "the endpoint has more `*` than path values"),
        ("https://h/x", Method::Get, "GET https://h/x "),
        ("https://h", Method::Put, "PUT https://h/ {\"id\":\"e\"}"),
    ] {
        assert_eq!(told(&destination(endpoint, method), &connection(key(), &[]), &none, &[]).await, expected);
    }
}

#[tokio::test]
async fn path_values_do_not_leave_their_segment() {
    let none = connection(Auth::Signing { secrets: vec![secret(SECRET)] }, &[]);
    for (endpoint, value, good) in [
        ("https://h/t/*/e", "..", false),
        ("https://h/t/*/e", ".", false),
        ("https://h/t/.*", ".", false),
        ("https://h/t/*", "../..", true),
        ("https://h/t/*", "...", true),
        ("https://h/t/v.*", ".", true),
        ("https://h/t/*/e", "", true),
    ] {
        let parameters = HttpParameters { path_values: vec![value.to_owned()], ..HttpParameters::default() };
        let made = told(&destination(endpoint, Method::Get), &none, &parameters, &[]).await;
        assert_eq!(made.starts_with("GET "), good, "{endpoint} {value}: {made}");
    }
}

#[tokio::test]
async fn body_parameters_are_added_only_to_objects() {
    let added = connection(Auth::Signing { secrets: vec![secret(SECRET)] }, &[(ParameterLocation::Body, "b", "v")]);
    let destination = destination("https://h", Method::Post);
    for (body, expected) in [
        ("{}", Some(r#"{"b":"v"}"#)),
        (" { } \n", Some(r#"{"b":"v"}"#)),
        (r#"{"a":{}}"#, Some(r#"{"a":{},"b":"v"}"#)),
        (r#""text}""#, None),
        ("[{}]", None),
        ("{}{}", None),
    ] {
        let body = Bytes::from_static(body.as_bytes());
        let parts = RequestParts {
            reused: &Reused::default(),
            destination: &destination,
            connection: &added,
            parameters: &HttpParameters::default(),
            delivery: DeliveryId([0x11; 16]),
            body: &body,
            cloud_event: None,
            trace: None,
            now: Millis(0),
            token: None,
            order: None,
        };
        let made = parts.payload().ok();
        assert_eq!(made.as_deref(), expected.map(str::as_bytes), "{body:?}");
    }
}

#[tokio::test]
async fn each_kind_of_connection_authenticates() {
    let basic = Auth::Basic { user: "u".to_owned(), password: secret("p") };
    let oauth = Auth::Oauth {
        client_id: "i".to_owned(),
        client_secret: secret("s"),
        endpoint: "https://t".to_owned(),
        method: Method::Post,
        parameters: Vec::new(),
    };
    let two = Auth::Signing { secrets: vec![secret(SECRET), secret("whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSx")] };
    let none = HttpParameters::default();
    let at = destination("https://h", Method::Post);
    for (auth, header, expected) in [
        (basic, "authorization", "Basic dTpw"),
        (oauth, "authorization", "Bearer tok"),
        (
            Auth::Signing { secrets: vec![secret(SECRET)] },
            "webhook-signature",
            "v1,ZZ29QUQCJ1BwPmXDr2GZ5JBLPfJP0v5uB4wQWtzeezs=",
        ),
    ] {
        let told = told(&at, &connection(auth, &[]), &none, &[header]).await;
        assert_eq!(told, format!("POST https://h/ {header}={expected} {{\"id\":\"e\"}}"));
    }
    let both = told(&at, &connection(two, &[]), &none, &["webhook-signature"]).await;
    assert_eq!(both.matches("v1,").count(), 2, "{both}");
}

#[tokio::test]
async fn invalid_requests_are_rejected_without_revealing_secrets() {
    let at = destination("https://h", Method::Post);
    let key = |header: &str, value: &str| Auth::ApiKey { header: header.to_owned(), value: secret(value) };
    for (auth, headers, expected) in [
        (key("x-key", "s3cret\r\nx: y"), vec![], "the value of header `x-key` is not valid"),
        (key("x key", "s3cret"), vec![], "`x key` is not a valid header name"),
        (key("Host", "s3cret"), vec![], "header `Host` cannot be set"),
        (key("x", "s3cret"), vec![("Webhook-Id", "1")], "header `Webhook-Id` cannot be set"),
        (
            Auth::Signing { secrets: vec![secret("whsec_=")] },
            vec![],
            "a signing secret of the connection is not valid Base64",
        ),
    ] {
        let headers =
            headers.into_iter().map(|(name, value): (&str, &str)| (name.to_owned(), value.to_owned())).collect();
        let parameters = HttpParameters { headers, ..HttpParameters::default() };
        assert_eq!(told(&at, &connection(auth, &[]), &parameters, &[]).await, expected);
    }
}

#[test]
fn the_trace_context_is_sent_unless_a_parameter_sets_another() {
    const PARENT: &str = "00-0123456789abcdef0123456789abcdef-00112233445566aa-01";
    let (mode, body) = (bascule_api::v1::CloudEventsMode::Binary, Bytes::from_static(b"{}"));
    let cloud_event = CloudEvent::of(mode, &body, &bascule_model::target::Input::Event, &body).unwrap();
    for ((name, value), cloud_event, expected) in [
        (("x", "1"), None, "PARENT|a=1||"),
        (("TraceParent", ""), None, "PARENT|a=1||"),
        (("TraceParent", "own"), cloud_event.as_ref(), "own|||"),
        (("tracestate", "b=2"), None, "PARENT|b=2||"),
        (("x", "1"), cloud_event.as_ref(), "PARENT|a=1|PARENT|a=1"),
        (("ce-traceparent", "own"), cloud_event.as_ref(), "PARENT|a=1|own|"),
    ] {
        let parts = RequestParts {
            reused: &Reused::default(),
            destination: &destination("https://example.com/", Method::Post),
            connection: &connection(Auth::None, &[]),
            parameters: &HttpParameters { headers: vec![(name.to_owned(), value.to_owned())], ..Default::default() },
            delivery: DeliveryId([0x11; 16]),
            body: &body,
            cloud_event,
            trace: TraceContext::parse(PARENT, "a=1"),
            now: Millis(0),
            token: None,
            order: None,
        };
        let request = parts.request().unwrap();
        let values = |name| request.headers().get_all(name).iter().map(|it| it.to_str().unwrap()).collect::<String>();
        let sent = ["traceparent", "tracestate", "ce-traceparent", "ce-tracestate"].map(values).join("|");
        assert_eq!(sent.replace(PARENT, "PARENT"), expected, "{name}: {value}");
    }
}

#[test]
fn a_request_reuses_nothing_that_belongs_to_another_target_or_event() {
    let auth = Auth::Basic { user: "app".to_owned(), password: secret("secret") };
    let (destination, connection) = (destination("https://example.com/hook", Method::Post), connection(auth, &[]));
    let reused = Reused::default();
    for (id, query, expected) in [(1, "a", "/hook?q=a"), (2, "", "/hook"), (3, "b", "/hook?q=b"), (4, "", "/hook")] {
        let query = Vec::from_iter((!query.is_empty()).then(|| ("q".to_owned(), query.to_owned())));
        let parts = RequestParts {
            reused: &reused,
            destination: &destination,
            connection: &connection,
            parameters: &HttpParameters { query, ..HttpParameters::default() },
            delivery: DeliveryId([id; 16]),
            body: &Bytes::new(),
            cloud_event: None,
            trace: None,
            now: Millis(0),
            token: None,
            order: None,
        };
        let request = parts.request().unwrap();
        assert_eq!(request.uri().path_and_query().unwrap(), expected);
        assert_eq!(request.headers()["authorization"], "Basic YXBwOnNlY3JldA==");
        assert_eq!(request.headers()["webhook-id"], DeliveryId([id; 16]).to_string());
    }
}
