//! Receivers for gRPC targets: a fake, and the example in Go.

use std::convert::Infallible;
use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::{future, thread};

use anyhow::Context as _;
use bascule_api::receiver::{DeliverEventsRequest, DeliverEventsResponse, ReceiverOutcome, ReceiverResult};
use bascule_api::v1::connection_authorization::Method;
use bascule_api::v1::{ConnectionAuthorization, CreateServiceDestinationRequest, Secret, TokenAuthorization};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::header::{HeaderMap, HeaderValue};
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message as _;
use serde_json::Value;
use tempfile::TempDir;
use tokio::sync::oneshot;

use crate::Outcome;
use crate::peers::{Arrival, Behaviour, Kind, Peer, Setup};

/// The kind.
pub const KIND: Kind = Kind { name: "grpc", has_delivery_id: true, fake, program: "grpc", real };

/// The bearer token that the example requires.
const TOKEN: &str = "token-of-the-receiver";

fn fake(front: SocketAddr) -> Outcome<Box<dyn Peer>> {
    Ok(Box::new(Fake::start(Some(front))?))
}

fn real(front: SocketAddr, installed: &Path) -> Outcome<Box<dyn Peer>> {
    Ok(Box::new(Example::start(Some(front), installed, &[])?))
}

fn setup(address: SocketAddr) -> Setup {
    let method = Some(Method::Token(TokenAuthorization { token: Some(Secret { value: TOKEN.to_owned() }) }));
    let addresses = vec![address.to_string()];
    Setup {
        connection: ConnectionAuthorization { method, ..Default::default() },
        destination: Some(CreateServiceDestinationRequest { addresses, plaintext: true, ..Default::default() }),
        ..Setup::default()
    }
}

/// A call that contains this text fails with `UNKNOWN`, as after an uncaught exception.
pub const THROWS: &str = "the-handler-throws";

#[derive(Default)]
struct State {
    behaviour: Behaviour,
    arrivals: Vec<Arrival>,
    calls: Vec<HeaderMap>,
}

/// A receiver in this process, without TLS. It accepts any login.
pub struct Fake {
    address: SocketAddr,
    front: SocketAddr,
    state: Arc<Mutex<State>>,
    _stop: oneshot::Sender<()>,
}

impl Fake {
    /// Starts it. Without `front`, targets call it directly.
    ///
    /// # Errors
    /// Fails if it cannot listen.
    pub fn start(front: Option<SocketAddr>) -> Outcome<Self> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        listener.set_nonblocking(true)?;
        let (address, state) = (listener.local_addr()?, Arc::<Mutex<State>>::default());
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.spawn(serve(listener, Arc::clone(&state)));
        let (stop, stopped) = oneshot::channel();
        thread::spawn(move || runtime.block_on(stopped));
        Ok(Self { address, front: front.unwrap_or(address), state, _stop: stop })
    }

    /// The metadata of each call so far.
    #[must_use]
    pub fn calls(&self) -> Vec<HeaderMap> {
        lock(&self.state).calls.clone()
    }
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

async fn serve(listener: TcpListener, state: Arc<Mutex<State>>) -> Outcome {
    let listener = tokio::net::TcpListener::from_std(listener)?;
    loop {
        let (tcp, _) = listener.accept().await?;
        tcp.set_nodelay(true)?;
        let state = Arc::clone(&state);
        let service = service_fn(move |request: Request<Incoming>| {
            let state = Arc::clone(&state);
            async move {
                let (head, body) = request.into_parts();
                let body = body.collect().await?.to_bytes();
                let throws = body.windows(THROWS.len()).any(|part| part == THROWS.as_bytes());
                let reply = if throws { Bytes::new() } else { answer(&mut lock(&state), head.headers, &body)? };
                let mut trailers = HeaderMap::new();
                trailers.insert("grpc-status", HeaderValue::from_static(if throws { "2" } else { "0" }));
                let body = Full::new(reply).with_trailers(future::ready(Some(Ok::<_, Infallible>(trailers))));
                anyhow::Ok(Response::builder().header("content-type", "application/grpc").body(body)?)
            }
        });
        tokio::spawn(http2::Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(tcp), service));
    }
}

fn answer(state: &mut State, metadata: HeaderMap, body: &[u8]) -> Outcome<Bytes> {
    state.calls.push(metadata);
    let outcome = match state.behaviour {
        Behaviour::Accept => ReceiverOutcome::Accepted,
        Behaviour::Throttle => ReceiverOutcome::Retry,
        Behaviour::Refuse => ReceiverOutcome::Rejected,
    };
    let mut results = Vec::new();
    for event in DeliverEventsRequest::decode(body.get(5..).context("no message")?)?.events {
        if outcome == ReceiverOutcome::Accepted {
            let deduplication_id = Some(event.delivery_id.clone());
            let trace = vec![event.traceparent, event.tracestate];
            state.arrivals.push(Arrival { body: event.body.to_vec(), key: None, deduplication_id, trace });
        }
        let message = if outcome == ReceiverOutcome::Rejected { "refused" } else { "" }.to_owned();
        results.push(ReceiverResult {
            delivery_id: event.delivery_id,
            outcome: outcome.into(),
            message,
            retry_after_ms: 0,
        });
    }
    let message = DeliverEventsResponse { results }.encode_to_vec();
    Ok([vec![0], u32::try_from(message.len())?.to_be_bytes().to_vec(), message].concat().into())
}

impl Peer for Fake {
    fn address(&self) -> SocketAddr {
        self.address
    }

    fn setup(&self) -> Setup {
        setup(self.front)
    }

    fn behave(&self, behaviour: Behaviour) -> Outcome {
        lock(&self.state).behaviour = behaviour;
        Ok(())
    }

    fn arrivals(&self) -> Outcome<Vec<Arrival>> {
        Ok(lock(&self.state).arrivals.clone())
    }
}

/// The program in `examples/go`, as `tests/peers/install-grpc` builds it.
pub struct Example {
    address: SocketAddr,
    front: SocketAddr,
    process: Child,
    folder: TempDir,
}

impl Example {
    /// Starts it with these options. Without `front`, targets call it directly.
    ///
    /// # Errors
    /// Fails if it does not start to listen.
    pub fn start(front: Option<SocketAddr>, installed: &Path, options: &[String]) -> Outcome<Self> {
        let folder = tempfile::tempdir()?;
        let mut command = Command::new(installed.join("receiver"));
        command.args(["-listen", "127.0.0.1:0"]).args(options).env("RECEIVER_TOKEN", TOKEN).current_dir(folder.path());
        command.stdin(Stdio::piped()).stdout(File::create(folder.path().join("events"))?).stderr(Stdio::piped());
        let mut process = command.spawn()?;
        let mut log = BufReader::new(process.stderr.take().context("its log is not piped")?).lines();
        let line = log.next().context("the receiver ended without a word")??;
        thread::spawn(move || log.map_while(Result::ok).count());
        let address = line.rsplit(' ').next().and_then(|word| word.parse().ok()).context(line.clone())?;
        Ok(Self { address, front: front.unwrap_or(address), process, folder })
    }
}

impl Peer for Example {
    fn address(&self) -> SocketAddr {
        self.address
    }

    fn setup(&self) -> Setup {
        setup(self.front)
    }

    fn behave(&self, behaviour: Behaviour) -> Outcome {
        let next = self.folder.path().join("next");
        fs::write(&next, format!("{behaviour:?}"))?;
        Ok(fs::rename(next, self.folder.path().join("behaviour"))?)
    }

    fn arrivals(&self) -> Outcome<Vec<Arrival>> {
        let printed = fs::read(self.folder.path().join("events"))?;
        let arrival = |line: &[u8]| -> Outcome<Arrival> {
            let event: Value = serde_json::from_slice(line)?;
            let body = event["body"].as_str().context("no body")?.as_bytes().to_vec();
            Ok(Arrival {
                body,
                deduplication_id: event["deliveryId"].as_str().map(str::to_owned),
                ..Arrival::default()
            })
        };
        // A line that is being written is left for the next time.
        printed.split_inclusive(|byte| *byte == b'\n').filter(|line| line.ends_with(b"\n")).map(arrival).collect()
    }
}

impl Drop for Example {
    fn drop(&mut self) {
        let _ = self.process.kill().and_then(|()| self.process.wait());
    }
}
