//! Connects to the cluster on first use and makes API calls for the commands.
//!
//! In: a context, an optional session token, and requests.
//! Out: responses, or errors that name the failed call.
//! Never: repeats a put whose outcome is unknown.

use std::error::Error as _;
use std::future::Future;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use bascule_api::client::retry::Repeat;
use bascule_api::client::{Deadlines, Session};
use bascule_api::iam::v1::AssumeRoleRequest;
use bascule_model::ambient::Entropy;
use tonic::{Code, Request, Response, Status};

use crate::client::failover::Failover;
use crate::context::store::ContextStore;
use crate::context::{self, EnvLookup};
use crate::entropy;
use crate::error::{Error, FailedCall, Intent};
use crate::limits::PAGES_MAX_COUNT;
use crate::session::IdentitySource;

mod failover;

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
    /// Use an existing session.
    #[cfg(test)]
    Open(Session, IdentitySource, Arc<dyn Entropy>),
}

impl ClientConnector {
    /// Returns the source of the session token.
    pub fn source(&self) -> &IdentitySource {
        match self {
            ClientConnector::Context { source, .. } => source,
            #[cfg(test)]
            ClientConnector::Open(_, source, _) => source,
        }
    }

    /// Connects to the context's cluster, using the session token if there is one.
    ///
    /// # Errors
    /// Fails if the context or token is invalid, or with [`Error::Connect`].
    pub async fn connect(&self) -> Result<ApiClient, Error> {
        // Read the token before connecting, so that local errors are reported immediately.
        let token = self.source().token()?;
        let (client, role) = Box::pin(self.open()).await?;
        match (token, role) {
            (Some(token), _) => Ok(ApiClient { session: token.attach_to(client.session)?, ..client }),
            (None, Some(role)) => Box::pin(client.assume(role)).await,
            (None, None) => Ok(client),
        }
    }

    /// Connects, and also returns the context's role.
    async fn open(&self) -> Result<(ApiClient, Option<String>), Error> {
        let (named, timeout_seconds, variable, entropy) = match self {
            ClientConnector::Context { named, timeout_seconds, variable, entropy, .. } => {
                (named, timeout_seconds, variable, entropy)
            }
            #[cfg(test)]
            ClientConnector::Open(session, _, entropy) => {
                return Ok((ApiClient::over(session.clone(), entropy.clone()), None));
            }
        };
        let store = ContextStore::read(context::folder(&**variable).as_deref())?;
        let location = context::find(named.as_deref(), &**variable, &store, Path::is_file)?;
        let settings = context::settings(&location, &store)?;
        let deadlines = deadlines(*timeout_seconds);
        let (session, failover) = Failover::connect(context::load(&settings)?, entropy, deadlines.call_ms).await?;
        let client =
            ApiClient { session: session.with_deadlines(deadlines), entropy: entropy.clone(), deadlines, failover };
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

/// A session with the cluster.
pub struct ApiClient {
    /// The session that provides the gRPC stubs.
    pub session: Session,
    entropy: Arc<dyn Entropy>,
    deadlines: Deadlines,
    failover: Failover,
}

/// How a call is made.
#[derive(Debug, Clone, Copy)]
pub struct CallOptions<'a> {
    /// Name of the stub's function, for instance `put_rule`.
    pub function: &'static str,
    /// Whether the call reads or writes.
    pub intent: Intent,
    /// Whether the call is safe to retry.
    pub repeat: Repeat,
    /// The request id, if it makes the call idempotent.
    pub request_id: Option<&'a str>,
}

impl ApiClient {
    /// Wraps an existing session.
    #[cfg(test)]
    pub fn over(session: Session, entropy: Arc<dyn Entropy>) -> Self {
        Self { session, entropy, deadlines: Deadlines::default(), failover: Failover::default() }
    }

    /// Starts a session of the role, and uses it for all further requests.
    async fn assume(self, role: String) -> Result<Self, Error> {
        let role_arn = match role.starts_with("arn:") {
            true => role,
            false => {
                crate::verbs::whoami::arn_in_own_account(
                    &self,
                    &format!("role/{}", role.strip_prefix("role/").unwrap_or(&role)),
                )
                .await?
            }
        };
        let request = AssumeRoleRequest { role_arn, role_session_name: "bascule-cli".to_owned(), ..Default::default() };
        let token = read_call!(self, sessions.assume_role, request).await?.session_token;
        let session = self.session.with_session_token(&token).map_err(|source| Error::Connect { source })?;
        Ok(Self { session, ..self })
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

    /// Makes an API call. Most callers use the macros below instead.
    ///
    /// # Errors
    /// Fails with [`Error::Call`].
    pub async fn call<Q, A, F, W>(&self, options: CallOptions<'_>, request: Q, send: F) -> Result<A, Error>
    where
        Q: Clone,
        F: Fn(Request<Q>) -> W,
        W: Future<Output = Result<Response<A>, Status>>,
    {
        let broken = TransportErrors::default();
        let noted = |request| {
            let (endpoint, answer, broken) = (self.failover.current(), send(request), &broken);
            async move {
                let answer = answer.await.inspect_err(|status| broken.note(status));
                // This only changes the connection. The session still decides whether a retry is safe.
                if answer.as_ref().is_err_and(|status| status.code() == Code::Unavailable || status.source().is_some())
                {
                    Box::pin(self.failover.switch(&self.session, endpoint)).await;
                }
                answer
            }
        };
        let answer = self.session.call(options.repeat, request, noted).await;
        answer.map_err(|source| {
            let operation = operation(options.function);
            if let Some(alert) = broken.alert() {
                return Error::CertificateRejected { operation, alert };
            }
            Error::Call(Box::new(FailedCall {
                operation,
                intent: options.intent,
                repeat: options.repeat,
                request_id: options.request_id.map(str::to_owned),
                broken: broken.last(),
                source,
            }))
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

/// Converts a stub's function name to the operation name: `put_rule` becomes `PutRule`.
fn operation(function: &str) -> String {
    let upper = |word: &str| word[..1].to_ascii_uppercase() + &word[1..];
    function.split('_').filter(|word| !word.is_empty()).map(upper).collect()
}

/// Makes a read call, given the client, `stub.method` and the request.
macro_rules! read_call {
    ($link:expr, $stub:ident.$function:ident, $request:expr) => {{
        let link: &$crate::client::ApiClient = &$link;
        let manner = $crate::client::CallOptions {
            function: stringify!($function),
            intent: $crate::error::Intent::Read,
            repeat: bascule_api::client::retry::Repeat::Freely,
            request_id: None,
        };
        link.call(manner, $request, |request| {
            let mut stub = link.session.$stub();
            async move { stub.$function(request).await }
        })
    }};
}

/// Makes a write call, given the client, `stub.method` and the request. The request's `request_id` makes retries safe.
macro_rules! write_call {
    ($link:expr, $stub:ident.$function:ident, $request:expr) => {{
        let link: &$crate::client::ApiClient = &$link;
        let request = $request;
        let request_id = request.request_id.clone();
        async move {
            let manner = $crate::client::CallOptions {
                function: stringify!($function),
                // A validate-only call changes nothing, so its outcome is never unknown.
                intent: if request.validate_only { $crate::error::Intent::Read } else { $crate::error::Intent::Write },
                repeat: bascule_api::client::retry::Repeat::Freely,
                request_id: Some(&request_id),
            };
            link.call(manner, request, |request| {
                let mut stub = link.session.$stub();
                async move { stub.$function(request).await }
            })
            .await
        }
    }};
}

/// Builds and sends a write request, taking `request_id` and `validate_only` from the write options. Returns from the
/// enclosing function on error.
macro_rules! send_change {
    ($link:expr, $writing:expr, $stub:ident.$function:ident($request:ident { $($field:ident $(: $value:expr)?),* $(,)? })) => {{
        let writing: &$crate::verbs::WriteArgs = &$writing;
        let request = $request {
            $($field $(: $value)?,)*
            request_id: $link.request_id(writing.request_id.as_ref())?,
            validate_only: writing.validate_only,
        };
        $crate::client::write_call!($link, $stub.$function, request).await?
    }};
}

/// Fetches all pages of a list call. Returns from the enclosing function on error.
macro_rules! list_all {
    ($link:expr, $stub:ident.$function:ident($request:ident { $($field:ident: $value:expr),* $(,)? }).$items:ident) => {
        $crate::client::all_pages(|page_token| {
            let request = $request { $($field: $value,)* page_size: $crate::limits::PAGE_MAX_COUNT, page_token };
            let page = $crate::client::read_call!($link, $stub.$function, request);
            async move { page.await.map(|page| (page.$items, page.next_page_token)) }
        })
        .await?
    };
}

pub(crate) use {list_all, read_call, send_change, write_call};

/// Collects all pages. `page` takes a page token, empty at first, and returns the items and the next token.
///
/// # Errors
/// Fails if `page` fails, or with [`Error::EndlessList`].
pub async fn all_pages<T, F, W>(page: F) -> Result<Vec<T>, Error>
where
    F: FnMut(String) -> W,
    W: Future<Output = Result<(Vec<T>, String), Error>>,
{
    first_items(usize::MAX, |_| 0, page).await.map(|(all, _)| all)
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
    let mut token = String::new();
    for _ in 0..PAGES_MAX_COUNT {
        let (items, next) = page(token.clone()).await?;
        all.extend(items);
        if all.len() > max_count {
            all.sort_by_key(key);
            all.truncate(max_count);
            rest = RemainingItems::More;
        }
        if next.is_empty() {
            all.sort_by_key(key);
            return Ok((all, rest));
        }
        if next == token {
            break;
        }
        token = next;
    }
    Err(Error::EndlessList { pages: PAGES_MAX_COUNT })
}

#[cfg(test)]
mod tests;
