//! Handles AssumeRole and GetCallerIdentity.
//!
//! Source: `API_AssumeRole`, `id_roles_terms-and-concepts` on chaining, `id_session-tags`.

use std::collections::BTreeMap;
use std::sync::Arc;

use bascule_api::iam::v1::{
    AssumeRoleRequest, AssumeRoleResponse, GetCallerIdentityRequest, GetCallerIdentityResponse,
};
use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::time::timestamp;
use bascule_keyring::limits::SESSION_TOKEN_LIMIT_BYTES;
use bascule_model::cause::Cause;
use bascule_model::fault::Fault;
use bascule_model::tag;
use bascule_model::time::Millis;
use bascule_model::uid::Uid;
use bascule_permissions::operation::OperationRequest;
use bascule_permissions::{Access, Accesses, NamedResource, RequestScope, RequiresPermissions};
use bascule_policy::{DocumentKind, Policy};
use bascule_statemachine::level::Feature;
use bascule_view::iam_index::Role;

use crate::limits::{
    EXTERNAL_ID_LIMIT_CHARS, SESSION_CHAINED_LIMIT_SECONDS, SESSION_DEFAULT_SECONDS, SESSION_LIMIT_SECONDS,
    SESSION_MIN_SECONDS, SESSION_NAME_LIMIT_CHARS,
};
use crate::routes::{self, Route};
use crate::services::Services;
use crate::stack::{Authorized, Claims, Incoming, Stack, Validated};
use crate::{errors, handlers, warnings};

/// The operations on sessions. They are served here, because signed callers and the console start sessions too.
pub const FEATURE: routes::Feature = routes::Feature {
    handlers: |stack, services| Arc::new(Handlers::new(stack, services)),
    routes: &[Route::of::<Handlers, AssumeRoleRequest>(), Route::of::<Handlers, GetCallerIdentityRequest>()],
};

/// Serves the operations of [`FEATURE`].
pub struct Handlers {
    stack: Arc<Stack>,
    services: Services,
}

/// A validated AssumeRole request.
struct AssumeRoleInput {
    role: String,
    name: String,
    seconds: u32,
    policy: String,
    source_identity: String,
    tags: BTreeMap<String, String>,
}

fn check(permit: &Authorized, request: AssumeRoleRequest) -> Result<AssumeRoleInput, Refusal> {
    validate(permit.principal().session(), request)
}

/// `before` is the session of the caller, if it has one.
fn validate(before: Option<&Claims>, request: AssumeRoleRequest) -> Result<AssumeRoleInput, Refusal> {
    check_session_name("RoleSessionName", &request.role_session_name)?;
    let source_identity = match before.map_or("", |claims| &claims.source_identity) {
        "" => request.source_identity,
        // Once set, the source identity stays the same along a role chain.
        first if request.source_identity.is_empty() || request.source_identity == first => first.to_owned(),
        first => {
            let reason = format!("the current session's source identity is `{first}` and cannot be changed");
            return Err(errors::field("SourceIdentity", reason, &request.source_identity));
        }
    };
    if !source_identity.is_empty() {
        check_session_name("SourceIdentity", &source_identity)?;
    }
    let chars = request.external_id.chars().count();
    let fine = |byte: u8| byte.is_ascii_alphanumeric() || b"_+=,.@:/-".contains(&byte);
    if chars > EXTERNAL_ID_LIMIT_CHARS || chars == 1 || !request.external_id.bytes().all(fine) {
        let reason = format!("it must be empty or 2 to {EXTERNAL_ID_LIMIT_CHARS} characters from `A-Za-z0-9_+=,.@:/-`");
        return Err(errors::field("ExternalId", reason, &request.external_id));
    }
    if !request.policy.is_empty() {
        let read = Policy::parse(DocumentKind::Session, "the session's", &request.policy);
        read.map_err(|why| errors::policy("Policy", &why))?;
    }
    tag::check(request.tags.iter().map(|(key, value)| (key.as_str(), value.as_str()))).map_err(errors::fault)?;
    let seconds = seconds(request.duration_seconds, before.is_some())?;
    Ok(AssumeRoleInput {
        role: request.role_arn,
        name: request.role_session_name,
        seconds,
        policy: request.policy,
        source_identity,
        tags: request.tags.into_iter().collect(),
    })
}

/// Validates the requested session duration. The role's own maximum is checked later.
fn seconds(asked: u32, chained: bool) -> Result<u32, Refusal> {
    let asked = if asked == 0 { SESSION_DEFAULT_SECONDS } else { asked };
    let most = if chained { SESSION_CHAINED_LIMIT_SECONDS } else { SESSION_LIMIT_SECONDS };
    if (SESSION_MIN_SECONDS..=most).contains(&asked) {
        return Ok(asked);
    }
    let of = if chained { " when assuming a role from another role's session" } else { "" };
    let reason = format!("it must be {SESSION_MIN_SECONDS} to {most}{of}");
    Err(errors::field("DurationSeconds", reason, &asked.to_string()).because(chained.then_some(Cause::RoleChaining)))
}

/// Checks that `text` is 2 to 64 characters from `A-Za-z0-9_+=,.@-`.
fn check_session_name(field: &str, text: &str) -> Result<(), Refusal> {
    let fine = |byte: u8| byte.is_ascii_alphanumeric() || b"_+=,.@-".contains(&byte);
    if (2..=SESSION_NAME_LIMIT_CHARS).contains(&text.len()) && text.bytes().all(fine) {
        return Ok(());
    }
    Err(errors::field(
        field,
        format!("it must be 2 to {SESSION_NAME_LIMIT_CHARS} characters from `A-Za-z0-9_+=,.@-`"),
        text,
    ))
}

/// Validates the request of an authorized caller that has no session yet, and returns the new session.
pub(crate) fn first_session(role: &Role, request: AssumeRoleRequest, now: Millis) -> Result<Claims, Refusal> {
    new_session(role, validate(None, request)?, now)
}

fn new_session(role: &Role, input: AssumeRoleInput, now: Millis) -> Result<Claims, Refusal> {
    if input.seconds > role.max_session_s {
        let reason = format!("the role's sessions last at most {} seconds", role.max_session_s);
        return Err(errors::field("DurationSeconds", reason, &input.seconds.to_string()));
    }
    Ok(Claims {
        role: input.role,
        role_uid: role.uid.0,
        name: input.name,
        issued_ms: now.0,
        expires_ms: now.plus(u64::from(input.seconds) * 1_000).0,
        tags: input.tags,
        policy: input.policy,
        source_identity: input.source_identity,
        origin: None,
    })
}

impl Handlers {
    pub(crate) fn new(stack: &Arc<Stack>, services: &Services) -> Self {
        Self { stack: Arc::clone(stack), services: services.clone() }
    }

    /// Runs AssumeRole, but returns the session instead of a token that is bound to a certificate.
    pub(crate) async fn role_session(&self, request: Incoming<AssumeRoleRequest>) -> Result<Claims, Refusal> {
        let mut session = None;
        let start = |validated: Validated<AssumeRoleInput>| {
            let (permit, input) = validated.into_parts();
            let started = self.start_session(&permit, input).map(|claims| session = Some(claims));
            std::future::ready(started.map(|()| AssumeRoleResponse::default()))
        };
        self.stack.run(request, check, start).await?;
        session.ok_or_else(|| errors::internal("AssumeRole succeeded without a session"))
    }

    fn start_session(&self, permit: &Authorized, input: AssumeRoleInput) -> Result<Claims, Refusal> {
        let view = self.services.view_store.current();
        // The role existed during authorization, so if it is missing it has just been deleted.
        let gone = || Refusal::new(Reason::AccessDenied, "the role no longer exists");
        let session = new_session(view.iam.role_of(&input.role).ok_or_else(gone)?, input, self.services.clock.wall())?;
        if !view.has(Feature::UniqueIdentities) {
            return Ok(session);
        }
        if let Some(parent) = permit.principal().session() {
            return Ok(session.chained_from(parent, &view.iam));
        }
        // The user that was authorized counts, not one that has its name or identity by now.
        let user = permit.resolved_caller().ok().and_then(|caller| u64::from_str_radix(caller.id(), 16).ok());
        let user = user.ok_or_else(|| errors::internal("a role was assumed by neither a user nor a session"))?;
        Ok(session.started_by(Uid(user), permit.principal().user_key()))
    }

    async fn assume(&self, validated: Validated<AssumeRoleInput>) -> Result<AssumeRoleResponse, Refusal> {
        let (permit, input) = validated.into_parts();
        let no_identity = || {
            let message = "a role certificate cannot assume another role: log in with that role instead";
            Refusal::new(Reason::AccessDenied, message)
        };
        let identity = permit.principal().identity().ok_or_else(no_identity)?;
        let claims = self.start_session(&permit, input)?;
        let warnings = warnings::of(&claims.policy, &self.services.view_store.current());
        let (session_token, bytes) = claims.encrypt(&self.services.sessions, identity).map_err(|why| {
            tracing::warn!(%why, "cannot create a session token");
            errors::fault(Fault::limit("bytes of a session token", u64::MAX, SESSION_TOKEN_LIMIT_BYTES as u64))
        })?;
        let percent = bytes.saturating_mul(100).div_ceil(SESSION_TOKEN_LIMIT_BYTES);
        Ok(AssumeRoleResponse {
            session_token,
            assumed_role_arn: claims.arn(),
            assumed_role_id: claims.id(),
            expiration: Some(timestamp(Millis(claims.expires_ms))),
            packed_policy_size_percent: u32::try_from(percent).unwrap_or(u32::MAX),
            warnings,
        })
    }

    async fn handle_get_caller_identity(&self, validated: Validated<()>) -> Result<GetCallerIdentityResponse, Refusal> {
        let (permit, ()) = validated.into_parts();
        let identity = permit.principal().to_string();
        Ok(match permit.resolved_caller() {
            Ok(caller) => GetCallerIdentityResponse {
                account: permit.caller_account().to_string(),
                arn: caller.arn().to_owned(),
                user_id: caller.id().to_owned(),
                identity,
                problem: String::new(),
                region: Services::cluster(&self.services.view_store.current())?.scope.region().to_owned(),
            },
            Err(unknown) => GetCallerIdentityResponse {
                identity,
                problem: unknown.to_string(),
                ..GetCallerIdentityResponse::default()
            },
        })
    }
}

handlers! {
    AssumeRoleRequest: check => assume;
    GetCallerIdentityRequest: |_, _| Ok(()) => handle_get_caller_identity;
}

/// Needs no permission and cannot be denied, as in AWS (`API_GetCallerIdentity`): callers must always be able to find
/// out who they are.
impl RequiresPermissions<Handlers> for GetCallerIdentityRequest {
    fn resource(&self, request_scope: &RequestScope) -> NamedResource {
        request_scope.everything()
    }

    fn accesses(&self, request_scope: &RequestScope) -> Accesses {
        Accesses::one(Access::of(Self::OPERATION, self.resource(request_scope))).free()
    }
}

impl RequiresPermissions<Handlers> for AssumeRoleRequest {
    fn resource(&self, request_scope: &RequestScope) -> NamedResource {
        request_scope.role_by_arn(&self.role_arn)
    }

    /// The role must also allow setting a source identity and session tags, if the request has them.
    fn accesses(&self, request_scope: &RequestScope) -> Accesses {
        let role = self.resource(request_scope);
        // Check an inherited source identity too, so that chaining cannot carry it into a role that does not allow it.
        let source_identity = request_scope.source_identity(&self.source_identity).to_owned();
        let keyed = |action: &'static str| {
            let mut access = Access::to(action, role.clone()).with_tags(&self.tags);
            let keys = [
                ("sts:ExternalId", &self.external_id),
                ("sts:RoleSessionName", &self.role_session_name),
                ("sts:SourceIdentity", &source_identity),
            ];
            for (key, text) in keys.into_iter().filter(|(_, text)| !text.is_empty()) {
                access = access.with_text(key, text);
            }
            access
        };
        let who = (!source_identity.is_empty()).then(|| keyed("sts:SetSourceIdentity"));
        let tagged = (!self.tags.is_empty()).then(|| keyed("sts:TagSession"));
        Accesses::one(keyed(Self::OPERATION.action())).and(who.into_iter().chain(tagged))
    }
}
