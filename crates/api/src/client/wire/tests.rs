//! Checks that every client call carries the session token, using an in-process server that records headers.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::future::{Ready, ready};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use bascule_model::ambient::Clock;
use bascule_model::time::{BootMillis, Millis};
use prost::Message;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tonic::body::Body;
use tonic::codegen::{Service, http, tokio_stream};
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Endpoint, Server};

use super::*;
use crate::client::Session;
use crate::client::endpoints::Endpoints;
use crate::client::publisher::Publisher;
use crate::client::retry::Repeat;
use crate::client::subscription::Following;
use crate::client::tests::Zeroes;
use crate::unary::AnyRequest;
use crate::v1::{PutEventsRequest, PutEventsRequestEntry, SubscribeRequest, TailEventsRequest};

/// For each method path, the authorization headers seen and whether a deadline was set.
type Callers = BTreeMap<String, BTreeSet<(String, bool)>>;

#[derive(Clone, Default)]
struct Recorder(Arc<Mutex<Callers>>);

impl Service<http::Request<Body>> for Recorder {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Ready<Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let tokens: Vec<_> = request.headers().get_all(AUTHORIZATION).iter().map(|one| one.to_str().unwrap()).collect();
        let caller = (tokens.join(", "), request.headers().contains_key(TIMEOUT));
        self.0.lock().unwrap().entry(request.uri().path().to_owned()).or_default().insert(caller);
        ready(Ok(Status::unimplemented("the server of this test answers nothing").into_http()))
    }
}

impl Recorder {
    /// Takes the calls recorded so far.
    fn heard(&self) -> Callers {
        std::mem::take(&mut *self.0.lock().unwrap())
    }
}

/// Starts a server that runs until the returned `JoinSet` is dropped.
async fn recorder() -> (Recorder, Endpoint, JoinSet<()>) {
    let (recorder, listener) = (Recorder::default(), TcpListener::bind("127.0.0.1:0").await.unwrap());
    let endpoint = Endpoint::from_shared(format!("http://{}", listener.local_addr().unwrap())).unwrap();
    let (service, mut servers) = (recorder.clone(), JoinSet::new());
    servers.spawn(async move {
        Server::builder().serve_with_incoming(service, TcpIncoming::from(listener)).await.unwrap();
    });
    (recorder, endpoint, servers)
}

/// The paths of all public API methods.
fn contract() -> BTreeSet<String> {
    let files = prost_types::FileDescriptorSet::decode(crate::FILE_DESCRIPTOR_SET).unwrap().file;
    let ours =
        files.iter().filter(|file| file.package().starts_with("bascule.") && file.package() != "bascule.peer.v1");
    let services = ours.flat_map(|file| file.service.iter().map(|service| (file.package(), service)));
    let path = |package: &str, service: &str, method: &str| format!("/{package}.{service}/{method}");
    services
        .flat_map(|(package, service)| service.method.iter().map(move |one| path(package, service.name(), one.name())))
        .collect()
}

/// Makes each of these calls with an empty request.
macro_rules! calls {
    ($session:ident; $($stub:ident: $($method:ident)*;)+) => {
        $($(
            let status = Box::pin($session.$stub().$method(Request::new(Default::default()))).await.err();
            assert_eq!(status.map(|status| status.code()), Some(tonic::Code::Unimplemented), stringify!($method));
        )*)+
    };
}

async fn call_everything(session: &Session) {
    include!(concat!(env!("OUT_DIR"), "/every_call.rs"));
    assert!(session.event_streams().stream_events(tokio_stream::empty()).await.is_err());
    let requests = tokio_stream::iter([SubscribeRequest::default()]);
    assert!(session.queues().subscribe(requests).await.is_err());
}

/// Builds the expected record for calls to every path with `token`. An empty token means no session.
fn by(token: &str, has_deadline: bool, paths: impl IntoIterator<Item = String>) -> Callers {
    paths.into_iter().map(|path| (path, BTreeSet::from([(token.to_owned(), has_deadline)]))).collect()
}

#[tokio::test]
async fn every_api_call_carries_the_session_token() {
    let (recorder, endpoint, _servers) = recorder().await;
    let user = Session::over(endpoint.connect().await.unwrap(), Arc::new(Zeroes));
    let role = user.clone().with_session_token("of-the-role").unwrap();
    call_everything(&role).await;
    assert_eq!(
        recorder.heard(),
        by("Bearer of-the-role", true, contract()),
        "a method is missing above, or forgets who calls"
    );
    call_everything(&user).await;
    assert_eq!(recorder.heard(), by("", true, contract()));
}

#[tokio::test]
async fn a_request_of_any_type_carries_the_session_token_and_a_deadline() {
    let (recorder, endpoint, _servers) = recorder().await;
    let user = Session::over(endpoint.connect().await.unwrap(), Arc::new(Zeroes));
    let role = user.clone().with_session_token("of-the-role").unwrap();
    for (session, token) in [(&role, "Bearer of-the-role"), (&user, "")] {
        let status = session.send(Request::new(AnyRequest::new(PutEventsRequest::default()))).await.err();
        assert_eq!(status.map(|status| status.code()), Some(tonic::Code::Unimplemented));
        assert_eq!(recorder.heard(), by(token, true, ["/bascule.v1.Events/PutEvents".to_owned()]));
    }
}

#[tokio::test]
async fn subscriptions_and_tails_carry_the_session_and_have_no_deadline() {
    let (recorder, endpoint, _servers) = recorder().await;
    let user = Session::over(endpoint.connect().await.unwrap(), Arc::new(Zeroes));
    let role = user.clone().with_session_token("of-the-role").unwrap();
    for (session, token) in [(&role, "Bearer of-the-role"), (&user, "")] {
        let following = Following { queue_name: "q".to_owned(), credits: 1, visibility_timeout: None };
        assert!(session.subscribe(following).await.is_err());
        assert!(session.tail(TailEventsRequest::default()).await.is_err());
        let paths = ["/bascule.v1.Queues/Subscribe", "/bascule.v1.Events/TailEvents"].map(str::to_owned);
        assert_eq!(recorder.heard(), by(token, false, paths));
    }
}

/// A frozen clock.
struct FrozenClock;

impl Clock for FrozenClock {
    fn wall(&self) -> Millis {
        Millis(0)
    }

    fn boot(&self) -> BootMillis {
        BootMillis(0)
    }
}

#[tokio::test]
async fn endpoint_pool_sends_the_session_token() {
    let (recorder, endpoint, _servers) = recorder().await;
    let user = Endpoints::over(vec![endpoint], Arc::new(FrozenClock), Arc::new(Zeroes));
    let role = user.clone().with_session_token("of-the-role").unwrap();
    assert!(matches!(user.clone().with_session_token("a\nb"), Err(Error::Token)));
    // Clones share the connection but not the token.
    for (endpoints, token) in [(&role, "Bearer of-the-role"), (&user, ""), (&role, "Bearer of-the-role")] {
        let path = "/bascule.v1.Events/PutEvents".to_owned();
        let request =
            PutEventsRequest { entries: vec![PutEventsRequestEntry::default()], ..PutEventsRequest::default() };
        assert!(endpoints.put_events(&request).await.is_err());
        assert_eq!(recorder.heard(), by(token, true, [path.clone()]));
        let send = |session: Session, request| async move { session.events().put_events(request).await };
        assert!(endpoints.call(Repeat::IfRefused, request, send).await.is_err());
        assert_eq!(recorder.heard(), by(token, true, [path.clone()]));
        let (publisher, courier) = Publisher::new(endpoints.clone());
        let courier = tokio::spawn(courier.run());
        assert!(publisher.publish(PutEventsRequestEntry::default()).await.is_err());
        let stream = "/bascule.v1.EventStreams/StreamEvents".to_owned();
        let opened = async {
            while !recorder.0.lock().unwrap().contains_key(&stream) {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(Duration::from_secs(30), opened).await.unwrap();
        drop(publisher);
        courier.await.unwrap();
        let expected: Callers = by(token, true, [path]).into_iter().chain(by(token, false, [stream])).collect();
        assert_eq!(recorder.heard(), expected);
    }
}

#[test]
fn a_deadline_is_put_on_calls_that_have_none() {
    let mut envelope = Envelope { deadline: Some(Duration::from_secs(60)), token: None };
    let bare = envelope.call(Request::new(())).unwrap();
    assert_eq!(bare.metadata().get(TIMEOUT).unwrap(), "60000000u");
    let mut own = Request::new(());
    own.set_timeout(Duration::from_millis(5));
    assert_eq!(envelope.call(own).unwrap().metadata().get(TIMEOUT).unwrap(), "5000000n");
}

#[tokio::test]
async fn session_token_is_redacted() {
    let session = Session::over(Endpoint::from_static("https://localhost").connect_lazy(), Arc::new(Zeroes));
    assert!(matches!(session.clone().with_session_token("a\nb"), Err(Error::Token)));
    let session = session.with_session_token("hunter2").unwrap();
    let sent = Envelope { deadline: None, token: SessionToken::read("hunter2").ok() }.call(Request::new(())).unwrap();
    assert_eq!(sent.metadata().get(AUTHORIZATION).unwrap().to_str().unwrap(), "Bearer hunter2");
    assert!(!format!("{session:?} {:?}", sent.metadata()).contains("hunter2"));
}
