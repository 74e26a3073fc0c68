//! A server for the targets in AWS. It checks signatures, and then answers as a fake or passes the request to moto.
//!
//! In: the requests of a daemon, and how to answer them.
//! Out: the events that the fake or moto accepted, and the requests themselves.
//! Never: the daemon's own signer, or a call to AWS.

mod fake;
mod moto;
mod wire;

use std::io::BufReader;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;

use anyhow::bail;
use bascule_api::v1::{self, aws_authorization, connection_authorization};
use serde_json::{Value, json};

use crate::Outcome;
use crate::peers::aws::moto::Moto;
use crate::peers::aws::wire::Response;
use crate::peers::{Arrival, Behaviour, Peer, Setup};

pub use wire::Request;

/// The account that moto serves.
pub const ACCOUNT: &str = "123456789012";
const KEY_ID: &str = "TESTKEY";
const SECRET: &str = "test/secret+key";

/// A resource in AWS. Each has its own region, so that each can have its own connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Resource {
    /// The service in the ARN.
    pub service: &'static str,
    /// The region.
    pub region: &'static str,
    name: &'static str,
}

/// A function.
pub const LAMBDA: Resource = Resource { service: "lambda", region: "eu-west-1", name: "function:f" };
/// A state machine.
pub const STATES: Resource = Resource { service: "states", region: "eu-west-2", name: "stateMachine:m" };
/// A topic.
pub const SNS: Resource = Resource { service: "sns", region: "eu-west-3", name: "t" };
/// A standard queue.
pub const SQS: Resource = Resource { service: "sqs", region: "eu-north-1", name: "q" };
/// A FIFO queue. The fake gives it a URL that does not have AWS's form.
pub const SQS_FIFO: Resource = Resource { service: "sqs", region: "eu-central-1", name: "q.fifo" };
/// A stream.
pub const KINESIS: Resource = Resource { service: "kinesis", region: "us-east-2", name: "stream/s" };
/// A method of an API.
pub const API: Resource = Resource { service: "execute-api", region: "us-west-1", name: "a1/prod/PUT/orders/*" };
/// A bus.
pub const BUS: Resource = Resource { service: "events", region: "us-west-2", name: "event-bus/b" };

/// A row of `KINDS`.
macro_rules! kind {
    ($name:literal, $resource:ident, $has_delivery_id:literal, $program:literal) => {
        Kind {
            name: $name,
            has_delivery_id: $has_delivery_id,
            fake: |front| aws::$resource.fake(front),
            program: $program,
            real: |front, program| aws::$resource.real(front, program),
        }
    };
}
pub(super) use kind;

impl Resource {
    /// Its ARN.
    #[must_use]
    pub fn arn(self) -> String {
        format!("arn:aws:{}:{}:{ACCOUNT}:{}", self.service, self.region, self.name)
    }

    /// Starts the fake.
    ///
    /// # Errors
    /// Fails if no port is free.
    pub fn fake(self, front: SocketAddr) -> Outcome<Box<dyn Peer>> {
        Ok(Box::new(Server::behind(self, front)?))
    }

    /// Creates the resource in moto, and starts a server in front of it.
    ///
    /// # Errors
    /// Fails if moto does not start, or cannot serve the resource.
    pub fn real(self, front: SocketAddr, program: &Path) -> Outcome<Box<dyn Peer>> {
        if self == API {
            bail!("moto does not serve calls to an API");
        }
        Ok(Box::new(Server::with_moto(self, front, program)?))
    }
}

/// What a server has seen, and how it answers.
#[derive(Default)]
pub struct State {
    /// All requests, also those with a wrong signature.
    pub requests: Vec<Request>,
    /// The number of sessions that it has issued.
    pub sessions: usize,
    /// Sessions with a lower number are expired.
    pub first_valid_session: usize,
    behaviour: Behaviour,
    arrivals: Vec<Arrival>,
    /// The payloads that have failed once.
    failed: Vec<String>,
    is_stopped: bool,
}

/// The server of one resource. It is also STS, and a container's credentials endpoint at `/credentials`.
pub struct Server {
    resource: Resource,
    address: SocketAddr,
    front: SocketAddr,
    state: Arc<Mutex<State>>,
    moto: Option<Arc<Moto>>,
}

impl Server {
    /// Starts a fake without a proxy.
    ///
    /// # Errors
    /// Fails if no port is free.
    pub fn start(resource: Resource) -> Outcome<Self> {
        Self::listen(resource, None, None)
    }

    /// Starts a fake that is reached through the proxy at `front`.
    ///
    /// # Errors
    /// Fails if no port is free.
    pub fn behind(resource: Resource, front: SocketAddr) -> Outcome<Self> {
        Self::listen(resource, Some(front), None)
    }

    /// Like [`Resource::real`].
    ///
    /// # Errors
    /// Fails if moto does not start, or cannot create the resource.
    pub fn with_moto(resource: Resource, front: SocketAddr, program: &Path) -> Outcome<Self> {
        let moto = Moto::running(program)?;
        moto.create(resource)?;
        Self::listen(resource, Some(front), Some(moto))
    }

    /// Calls an operation of SQS in moto, and adds the URL of the server's queue to the input.
    ///
    /// # Errors
    /// Fails if the server is a fake, or moto refuses.
    pub fn call_queue(&self, operation: &str, mut input: Value) -> Outcome<Value> {
        let Some(moto) = &self.moto else { bail!("a fake has no queue to call") };
        input["QueueUrl"] = moto.queue_url(self.resource).into();
        moto.call(self.resource, "sqs", operation, &input)
    }

    fn listen(resource: Resource, front: Option<SocketAddr>, moto: Option<Arc<Moto>>) -> Outcome<Self> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let (address, state) = (listener.local_addr()?, Arc::<Mutex<State>>::default());
        let (shared, upstream) = (Arc::clone(&state), moto.as_ref().map(|moto| moto.address));
        thread::spawn(move || {
            for stream in listener.incoming().flatten().take_while(|_| !lock(&shared).is_stopped) {
                let state = Arc::clone(&shared);
                thread::spawn(move || drop(serve(&stream, resource, &state, upstream)));
            }
        });
        Ok(Self { resource, address, front: front.unwrap_or(address), state, moto })
    }

    /// Its state.
    pub fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// Like [`Peer::setup`], with other credentials.
    #[must_use]
    pub fn setup_with(&self, credentials: aws_authorization::Credentials) -> Setup {
        let aws = v1::AwsAuthorization {
            account_id: ACCOUNT.to_owned(),
            region: self.resource.region.to_owned(),
            services: Vec::new(),
            endpoint: format!("http://{}", self.front),
            credentials: Some(credentials),
        };
        let method = Some(connection_authorization::Method::Aws(aws));
        let mut target = v1::Target { arn: self.resource.arn(), ..Default::default() };
        if self.resource == SQS_FIFO {
            target.sqs_parameters = Some(v1::SqsParameters { message_group_id: "$.source".to_owned() });
        } else if self.resource == API {
            let path_parameter_values = vec!["a b/é".to_owned()];
            target.http_parameters = Some(v1::HttpParameters { path_parameter_values, ..Default::default() });
        }
        Setup { connection: v1::ConnectionAuthorization { method, ..Default::default() }, destination: None, target }
    }
}

/// The key that a server accepts, or that key with another secret.
#[must_use]
pub fn access_key(secret: Option<&str>) -> aws_authorization::Credentials {
    aws_authorization::Credentials::AccessKey(v1::AwsAccessKey {
        access_key_id: KEY_ID.to_owned(),
        secret_access_key: Some(v1::Secret { value: secret.unwrap_or(SECRET).to_owned() }),
        session_token: None,
    })
}

impl Peer for Server {
    fn address(&self) -> SocketAddr {
        self.address
    }

    fn setup(&self) -> Setup {
        self.setup_with(access_key(None))
    }

    fn behave(&self, behaviour: Behaviour) -> Outcome {
        match &self.moto {
            // Moto accepts calls to a function that does not exist.
            Some(moto) if behaviour == Behaviour::Refuse && self.resource != LAMBDA => moto.delete(self.resource)?,
            _ => self.state().behaviour = behaviour,
        }
        Ok(())
    }

    fn arrivals(&self) -> Outcome<Vec<Arrival>> {
        if let Some(moto) = &self.moto {
            let known = self.state().arrivals.clone();
            let all = moto.arrivals(self.resource, known)?;
            self.state().arrivals = all;
        }
        Ok(self.state().arrivals.clone())
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.state().is_stopped = true;
        // This wakes the listener.
        let _ = TcpStream::connect(self.address);
    }
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

fn serve(stream: &TcpStream, resource: Resource, state: &Mutex<State>, moto: Option<SocketAddr>) -> Outcome {
    stream.set_nodelay(true)?;
    let mut reader = BufReader::new(stream);
    while !lock(state).is_stopped {
        let request = Request::read(&mut reader)?;
        let staged = staged(&request, resource, &mut lock(state));
        let response = match (staged, moto) {
            (Some(response), _) => response,
            (None, Some(moto)) => moto::forward(&request, resource, moto)?,
            (None, None) => fake::answer(&request, resource, &mut lock(state))?,
        };
        response.write(stream)?;
    }
    Ok(())
}

/// Issues credentials, checks them, and stages the behaviour. `None` lets the service answer.
fn staged(request: &Request, resource: Resource, state: &mut State) -> Option<Response> {
    state.requests.push(request.clone());
    let token = request.header("x-amz-security-token");
    let session = token.strip_prefix("token/").and_then(|number| number.parse::<usize>().ok());
    let key_id = session.map_or_else(|| KEY_ID.to_owned(), |number| format!("SESSION{number}"));
    let is_sts = match request.form().get("Action").map(String::as_str) {
        Some("AssumeRole") => {
            state.behaviour != Behaviour::Refuse
                && request.is_signed(&key_id, SECRET, Resource { service: "sts", region: "us-east-1", ..resource })
        }
        action => action == Some("AssumeRoleWithWebIdentity"),
    };
    if is_sts || request.path == "/credentials" {
        let (id, token) = (format!("SESSION{}", state.sessions), format!("token/{}", state.sessions));
        state.sessions += 1;
        let xml = format!(
            "<Credentials><AccessKeyId>{id}</AccessKeyId><SecretAccessKey>{SECRET}</SecretAccessKey>\
             <SessionToken>{token}</SessionToken></Credentials>"
        );
        let json = json!({"AccessKeyId": id, "SecretAccessKey": SECRET, "Token": token});
        return Some(Response::new(200, if is_sts { xml } else { json.to_string() }));
    }
    let (status, code) = match (state.behaviour, resource.service) {
        _ if !request.is_signed(&key_id, SECRET, resource) => (403, "InvalidSignatureException"),
        _ if session.is_some_and(|number| number < state.first_valid_session) => (400, "ExpiredTokenException"),
        (Behaviour::Accept, _) => return None,
        (Behaviour::Throttle, "lambda" | "execute-api") => (429, "TooManyRequestsException"),
        (Behaviour::Throttle, "kinesis") => (400, "ProvisionedThroughputExceededException"),
        (Behaviour::Throttle, "sqs") => (400, "RequestThrottled"),
        (Behaviour::Throttle, _) => (400, "ThrottlingException"),
        (Behaviour::Refuse, "sns") => (403, "AuthorizationError"),
        (Behaviour::Refuse, "lambda" | "execute-api") => (403, "AccessDeniedException"),
        (Behaviour::Refuse, _) => (400, "AccessDeniedException"),
    };
    Some(fake::error(resource, status, code))
}
