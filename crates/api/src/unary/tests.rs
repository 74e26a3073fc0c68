//! Compares the stubs' unary calls with tonic's own, over a transport that returns scripted bytes.

use std::future::{Ready, ready};
use std::sync::Mutex;
use std::task::{Context, Poll};

use futures_util::FutureExt;
use tonic::Code;
use tonic::codegen::{Service, http};
use tonic_prost::ProstCodec;

use super::*;
use crate::v1::rules_client::RulesClient;
use crate::v1::{PutRuleRequest, PutRuleResponse};

#[derive(Clone)]
struct Script {
    is_ready: bool,
    status: &'static str,
    body: &'static str,
    /// The head and the body of each request.
    seen: Arc<Mutex<Vec<String>>>,
}

impl Service<http::Request<tonic::body::Body>> for Script {
    type Response = http::Response<String>;
    type Error = &'static str;
    type Future = Ready<Result<Self::Response, Self::Error>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Poll::Ready(if self.is_ready { Ok(()) } else { Err("closed") })
    }

    fn call(&mut self, request: http::Request<tonic::body::Body>) -> Self::Future {
        let (head, mut body) = request.into_parts();
        let frame = std::future::poll_fn(|cx| std::pin::Pin::new(&mut body).poll_frame(cx)).now_or_never();
        self.seen.lock().unwrap().push(format!("{head:?} {:?} {frame:?}", head.extensions.get::<GrpcMethod<'_>>()));
        let response = http::Response::builder().header("grpc-status", self.status).header("x-node", "2");
        ready(Ok(response.body(self.body.to_owned()).unwrap()))
    }
}

fn request() -> Request<PutRuleRequest> {
    let mut request = Request::new(PutRuleRequest { name: "paid".to_owned(), ..Default::default() });
    request.metadata_mut().insert("x-trace", "7".parse().unwrap());
    request
}

#[tokio::test]
async fn stubs_send_and_return_the_same_as_tonic() {
    let rows = [
        ("a response", "0", "\0\0\0\0\x03\x0a\x01a", Code::Ok),
        ("an error", "7", "", Code::PermissionDenied),
        ("no message", "0", "", Code::Internal),
        ("a damaged message", "0", "\0\0\0\0\x02\x0a\x09", Code::Internal),
        ("a message that is too large", "0", "\0\x7f\0\0\0", Code::OutOfRange),
    ];
    for (what, status, body, code) in rows {
        let script = Script { is_ready: true, status, body, seen: Arc::default() };
        let ours = RulesClient::new(script.clone()).put_rule(request()).await;
        let mut plain = request();
        plain.extensions_mut().insert(GrpcMethod::new("bascule.v1.Rules", "PutRule"));
        let path = PathAndQuery::from_static("/bascule.v1.Rules/PutRule");
        let codec = ProstCodec::<PutRuleRequest, PutRuleResponse>::default();
        let tonics = Grpc::new(script.clone()).unary(plain, path, codec).await;
        assert_eq!(ours.as_ref().map_or_else(Status::code, |_| Code::Ok), code, "{what}: {ours:?}");
        assert_eq!(format!("{ours:?}"), format!("{tonics:?}"), "{what}");
        let seen = script.seen.lock().unwrap();
        assert!(seen.len() == 2 && seen[0] == seen[1] && seen[0].contains("paid"), "{what}: {seen:?}");
    }
}

#[tokio::test]
async fn nothing_is_sent_over_a_closed_transport() {
    let script = Script { is_ready: false, status: "0", body: "", seen: Arc::default() };
    let status = RulesClient::new(script.clone()).put_rule(request()).await.unwrap_err();
    assert_eq!((status.code(), status.message()), (Code::Unknown, "Service was not ready: closed"));
    assert!(script.seen.lock().unwrap().is_empty());
}

#[test]
fn a_response_has_only_its_own_type() {
    let response = || AnyResponse(Box::new(PutRuleResponse::default()));
    assert_eq!(response().into_message(), Some(PutRuleResponse::default()));
    assert_eq!(response().into_message::<PutRuleRequest>(), None);
}
