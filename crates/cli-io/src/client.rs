//! Connects to the cluster on first use and makes API calls for the commands.
//!
//! In: a context, an optional session token, and requests.
//! Out: responses, or errors that name the failed call.
//! Never: repeats a put whose outcome is unknown.

use std::error::Error as _;
use std::future::Future;
use std::marker::PhantomData;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};

use bascule_api::client::credentials::CredentialFiles;
use bascule_api::client::endpoints::Endpoints;
use bascule_api::client::retry::Repeat;
use bascule_api::client::{Deadlines, Session};
use bascule_api::iam::v1::AssumeRoleRequest;
use bascule_api::unary::{AnyRequest, AnyResponse, UnaryRequest, WriteRequest};
use bascule_model::ambient::Entropy;
use tonic::{Code, Status};

use crate::client::failover::Failover;
use crate::context::store::ContextStore;
use crate::context::{self, EnvLookup};
use crate::entropy;
use crate::error::{Error, FailedCall, Intent};
use crate::limits::PAGES_MAX_COUNT;
use crate::session::IdentitySource;

pub mod account;
pub mod failover;
pub mod operation;
pub mod principal;
mod put;
#[cfg(test)]
mod tests;

/// Work in progress. The box keeps its state and its drop code out of every future that awaits it.
pub type Pending<'a, T> = Pin<Box<dyn Future<Output = Result<T, Error>> + 'a>>;

/// Options shared by all commands that make changes.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct WriteArgs {
    /// Run all checks without making the change
    #[arg(long)]
    pub validate_only: bool,
    /// Idempotency key. If you retry with the same id within 24 hours, the change is applied only once, unless it was
    /// undone meanwhile [default: a random id]
    #[arg(long, value_name = "ID")]
    pub request_id: Option<String>,
}

/// Returns a required field of a response.
///
/// # Errors
/// Fails with [`Error::MissingResponseField`].
pub fn required_field<T>(value: Option<T>, operation: &'static str, field: &'static str) -> Result<T, Error> {
    value.ok_or(Error::MissingResponseField { operation, field })
}

/// The parameters for connecting to the cluster.
pub enum ClientConnector {
    /// Connect using a context.
    Context {
        /// The context name or file given on the command line, if any.
        named: Option<PathBuf>,
        /// Total timeout per call, in seconds; `None` uses the client's defaults.
        timeout_seconds: Option<u64>,
        /// Reads an environment variable.
        variable: EnvLookup,
        /// The source of the session token, if any.
        source: IdentitySource,
        /// Randomness for request ids and retry jitter.
        entropy: Arc<dyn Entropy>,
    },
    /// Use a connection that this command has already made.
    Connected(ApiClient, IdentitySource),
    /// Use an existing session. The tests of commands do this.
    Open(Session, IdentitySource, Arc<dyn Entropy>),
}

impl ClientConnector {
    /// Returns the source of the session token.
    pub fn source(&self) -> &IdentitySource {
        match self {
            ClientConnector::Context { source, .. } => source,
            ClientConnector::Connected(_, source) | ClientConnector::Open(_, source, _) => source,
        }
    }

    /// Connects to the context's cluster, using the session token if there is one.
    ///
    /// # Errors
    /// Fails if the context or token is invalid, or with [`Error::Connect`].
    pub fn connect(&self) -> Pending<'_, ApiClient> {
        Box::pin(async {
            if let ClientConnector::Connected(client, _) = self {
                return Ok(client.clone());
            }
            // Read the token before connecting, so that local errors are reported immediately.
            let token = self.source().token()?;
            let (client, role) = self.open().await?;
            match (token, role) {
                (Some(token), _) => Ok(ApiClient { session: token.attach_to(client.session)?, ..client }),
                (None, Some(role)) => client.assume(role).await,
                (None, None) => Ok(client),
            }
        })
    }

    /// Connects, and also returns the context's role.
    async fn open(&self) -> Result<(ApiClient, Option<String>), Error> {
        let (named, timeout_seconds, variable, entropy) = match self {
            ClientConnector::Context { named, timeout_seconds, variable, entropy, .. } => {
                (named, timeout_seconds, variable, entropy)
            }
            ClientConnector::Connected(client, _) => return Ok((client.clone(), None)),
            ClientConnector::Open(session, _, entropy) => {
                return Ok((ApiClient::over(session.clone(), entropy.clone()), None));
            }
        };
        let store = ContextStore::read(context::folder(&**variable).as_deref())?;
        let location = context::find(named.as_deref(), &**variable, &store, Path::is_file)?;
        let settings = context::settings(&location, &store)?;
        let deadlines = deadlines(*timeout_seconds);
        let contexts = context::load(&settings)?;
        let files = CredentialFiles { ca: settings.ca, cert: settings.certificate, key: settings.key };
        let (session, failover) = Failover::connect(contexts, files, entropy, deadlines.call_ms).await?;
        let (session, failover) = (session.with_deadlines(deadlines), Arc::new(failover));
        let client = ApiClient { session, entropy: entropy.clone(), deadlines, failover };
        Ok((client, settings.role))
    }
}

fn deadlines(timeout_seconds: Option<u64>) -> Deadlines {
    match timeout_seconds {
        // With an explicit timeout, a single attempt may use all of it.
        Some(seconds) => {
            Deadlines { attempt_ms: seconds.saturating_mul(1_000), call_ms: seconds.saturating_mul(1_000) }
        }
        None => Deadlines::default(),
    }
}

/// A session with the cluster. Clones share the connection.
#[derive(Clone)]
pub struct ApiClient {
    /// The session that provides the gRPC stubs.
    pub session: Session,
    entropy: Arc<dyn Entropy>,
    deadlines: Deadlines,
    failover: Arc<Failover>,
}

/// A call in progress, whose response is an `A`.
#[must_use = "nothing is sent until the call is awaited"]
pub struct Call<'a, A> {
    pending: Pending<'a, AnyResponse>,
    operation: &'static str,
    response: PhantomData<fn() -> A>,
}

impl<A: 'static> Future for Call<'_, A> {
    type Output = Result<A, Error>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let response = std::task::ready!(self.pending.as_mut().poll(cx))?;
        Poll::Ready(match response.into_message() {
            Some(message) => Ok(message),
            None => Err(Error::MissingResponseField { operation: self.operation, field: "message" }),
        })
    }
}

impl<'a, A> Call<'a, A> {
    fn new<Q: UnaryRequest<Response = A>>(pending: Pending<'a, AnyResponse>) -> Self {
        Self { pending, operation: Q::OPERATION, response: PhantomData }
    }
}

impl ApiClient {
    /// Wraps an existing session.
    pub fn over(session: Session, entropy: Arc<dyn Entropy>) -> Self {
        Self { session, entropy, deadlines: Deadlines::default(), failover: Arc::default() }
    }

    /// Starts a session of the role, and uses it for all further requests.
    async fn assume(self, role: String) -> Result<Self, Error> {
        let request =
            AssumeRoleRequest { role_arn: role, role_session_name: "bascule-cli".to_owned(), ..Default::default() };
        let token = Box::pin(account::assume_role(&self, request)).await?.1.session_token;
        let session = self.session.with_session_token(&token).map_err(|source| Error::Connect { source })?;
        Ok(Self { session, ..self })
    }

    /// Returns the endpoints between which a subscription can move, unless the session was given from outside.
    ///
    /// # Errors
    /// Fails with [`Error::Connect`] if one is invalid.
    pub fn pool(&self) -> Result<Option<Endpoints>, Error> {
        self.failover.pool(&self.session)
    }

    /// Raises the deadlines to at least `ms`, for long polls and other slow calls.
    #[must_use]
    pub fn with_min_timeout(self, ms: u64) -> Self {
        let deadlines =
            Deadlines { attempt_ms: self.deadlines.attempt_ms.max(ms), call_ms: self.deadlines.call_ms.max(ms) };
        Self { session: self.session.with_deadlines(deadlines), deadlines, ..self }
    }

    /// Returns the given request id or generates one. The id makes a write safe to retry.
    ///
    /// # Errors
    /// Fails with [`Error::Entropy`].
    pub fn request_id(&self, given: Option<&String>) -> Result<String, Error> {
        match given {
            Some(id) => Ok(id.clone()),
            None => Ok(entropy::request_id(&*self.entropy)?),
        }
    }

    /// Makes a call that changes nothing. It fails with [`Error::Call`], like all calls.
    pub fn read<Q: UnaryRequest>(&self, request: Q) -> Call<'_, Q::Response> {
        self.call(Intent::Read, Repeat::Freely, request)
    }

    /// Makes a change that the request's `request_id` makes safe to retry.
    pub fn write<Q: WriteRequest>(&self, request: Q) -> Call<'_, Q::Response> {
        // A validate-only call changes nothing, so its outcome is never unknown.
        let intent = if request.validate_only() { Intent::Read } else { Intent::Write };
        let request_id = Some(request.request_id().to_owned());
        Call::new::<Q>(self.start(intent, Repeat::Freely, request_id, AnyRequest::new(request)))
    }

    /// Makes a call for which the server does not remember request ids. `repeat` says whether it is safe to retry.
    pub fn call<Q: UnaryRequest>(&self, intent: Intent, repeat: Repeat, request: Q) -> Call<'_, Q::Response> {
        Call::new::<Q>(self.start(intent, repeat, None, AnyRequest::new(request)))
    }

    /// Retries, failover and errors. This is not generic, so that it is compiled once for all operations.
    fn start(
        &self,
        intent: Intent,
        repeat: Repeat,
        request_id: Option<String>,
        request: AnyRequest,
    ) -> Pending<'_, AnyResponse> {
        Box::pin(async move {
            let (operation, broken) = (request.operation(), &TransportErrors::default());
            let attempt = |request| async move {
                let endpoint = self.failover.current();
                let answer = self.session.send(request).await.inspect_err(|status| broken.note(status));
                // This only changes the connection. The session still decides whether a retry is safe.
                if answer.as_ref().is_err_and(|status| status.code() == Code::Unavailable || status.source().is_some())
                {
                    Box::pin(self.failover.switch(&self.session, endpoint)).await;
                }
                answer
            };
            self.session.call(repeat, request, attempt).await.map_err(|source| {
                let operation = operation.to_owned();
                if let Some(alert) = broken.alert() {
                    return Error::CertificateRejected { operation, alert };
                }
                let broken = broken.last();
                Error::Call(Box::new(FailedCall { operation, intent, repeat, request_id, broken, source }))
            })
        })
    }
}

/// The transport errors of a call's failed attempts, which the client's error does not keep.
#[derive(Default)]
struct TransportErrors(Mutex<Vec<Option<String>>>);

impl TransportErrors {
    fn note(&self, status: &Status) {
        let said = status.source().map(crate::explain::chain);
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(said);
    }

    fn last(&self) -> Option<String> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).last().cloned().flatten()
    }

    /// Returns the TLS alert if every attempt ended with a certificate alert. In that case the server never read the
    /// request.
    fn alert(&self) -> Option<String> {
        let said = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let mut alerts = said.iter().map(|said| certificate_alert(said.as_deref().unwrap_or_default()));
        alerts.next().flatten().filter(|_| alerts.all(|alert| alert.is_some())).map(str::to_owned)
    }
}

/// Extracts a certificate-related TLS alert from a transport error. In TLS 1.3 the client receives it only after its
/// side of the handshake completes.
fn certificate_alert(said: &str) -> Option<&str> {
    let (_, alert) = said.split_once("received fatal alert: ")?;
    let about = alert.contains("Certificate") || matches!(alert, "UnknownCA" | "AccessDenied" | "DecryptError");
    about.then_some(alert)
}

/// Builds and sends a write request, taking `request_id` and `validate_only` from the write options. Returns from the
/// enclosing function on error.
#[macro_export]
macro_rules! send_change {
    ($link:expr, $writing:expr, $request:ident { $($field:ident $(: $value:expr)?),* $(,)? }) => {{
        let writing: &$crate::client::WriteArgs = &$writing;
        let request = $request {
            $($field $(: $value)?,)*
            request_id: $link.request_id(writing.request_id.as_ref())?,
            validate_only: writing.validate_only,
        };
        $link.write(request).await?
    }};
}

/// Fetches all pages of a list call. Returns from the enclosing function on error.
#[macro_export]
macro_rules! list_all {
    ($link:expr, $request:ident { $($field:ident: $value:expr),* $(,)? }, $items:ident) => {
        $crate::client::all_pages(|page_token| {
            let request = $request { $($field: $value,)* page_size: $crate::limits::PAGE_MAX_COUNT, page_token };
            let page = $link.read(request);
            async move { page.await.map(|page| (page.$items, page.next_page_token)) }
        })
        .await?
    };
}

pub use list_all;
pub use send_change;

/// Collects all pages. `page` takes a page token, empty at first, and returns the items and the next token.
///
/// # Errors
/// Fails if `page` fails, or with [`Error::EndlessList`].
pub async fn all_pages<T, F, W>(mut page: F) -> Result<Vec<T>, Error>
where
    F: FnMut(String) -> W,
    W: Future<Output = Result<(Vec<T>, String), Error>>,
{
    // Not `first_items`, which would compile a sort for the items of every list.
    let (mut all, mut cursor) = (Vec::new(), PageCursor::default());
    loop {
        let (mut items, next) = page(cursor.token.clone()).await?;
        all.append(&mut items);
        if !cursor.advance(next)? {
            return Ok(all);
        }
    }
}

/// The position in a list.
#[derive(Default)]
struct PageCursor {
    token: String,
    read_count: usize,
}

impl PageCursor {
    /// Takes the token that a page ended with, and returns whether another page follows.
    fn advance(&mut self, next: String) -> Result<bool, Error> {
        self.read_count += 1;
        if next.is_empty() {
            return Ok(false);
        }
        if next == self.token || self.read_count >= PAGES_MAX_COUNT {
            return Err(Error::EndlessList { pages: PAGES_MAX_COUNT });
        }
        self.token = next;
        Ok(true)
    }
}

/// Whether a list has more items than were returned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RemainingItems {
    /// The list is complete.
    Nothing,
    /// More items follow.
    More,
}

/// Reads all pages and returns the first `max_count` items in the order of `key`. Items with equal keys keep their order.
///
/// # Errors
/// Fails if a page cannot be fetched, or with [`Error::EndlessList`].
pub async fn first_items<T, K: Ord, F, W>(
    max_count: usize,
    key: fn(&T) -> K,
    mut page: F,
) -> Result<(Vec<T>, RemainingItems), Error>
where
    F: FnMut(String) -> W,
    W: Future<Output = Result<(Vec<T>, String), Error>>,
{
    let mut all = Vec::new();
    let mut rest = RemainingItems::Nothing;
    let mut cursor = PageCursor::default();
    loop {
        let (items, next) = page(cursor.token.clone()).await?;
        all.extend(items);
        if all.len() > max_count {
            all.sort_by_key(key);
            all.truncate(max_count);
            rest = RemainingItems::More;
        }
        if !cursor.advance(next)? {
            all.sort_by_key(key);
            return Ok((all, rest));
        }
    }
}
