//! Authenticates each HTTP request and routes it to its service.

use std::sync::Arc;
use std::time::Duration;

use http::header::{AUTHORIZATION, CONNECTION, ORIGIN};
use http::uri::Authority;
use http::{HeaderValue, Method};
use opentelemetry::KeyValue;
use opentelemetry::metrics::Counter;
use parking_lot::Mutex;

use bascule_ingress::audit::Auditor;
use bascule_ingress::listener::anonymous::Authentication;
use bascule_ingress::listener::grpc::ListenerOptions;
use bascule_ingress::signed::{SignedApi, SignedCaller};
use bascule_ingress::stack::ClientInfo;
use bascule_model::ambient::{Clock, Spawn};
use bascule_model::name::AccountId;
use bascule_view::store::ViewStore;

use crate::EndpointOptions;
use crate::dev::claim::Claim;
use crate::dev::nodes::NodeState;
use crate::dev::{DevAccess, HEALTH_PATH, fire, may_be_from_web_page, may_be_unsigned_from_web_page, recorded, reset};
use crate::errors::AwsError;
use crate::limits::HOST_LIMIT_BYTES;
use crate::memory::{MemoryBudget, Owner, Reservation};
use crate::query::excerpt;
use crate::replay::{Attempt, ReplayCache};
use crate::service::{Context, Request, Response, respond};
use crate::sigv4::{self, Signature};
use crate::sts::{self, role_certificate, web_identity::WebIdentities};

/// The XML namespace of errors that occur before the service is known.
const FAULT_NAMESPACE: &str = "http://webservices.amazon.com/AWSFault/2005-15-09";

#[derive(Clone, Copy, PartialEq, Eq)]
enum AwsService {
    CloudTrail,
    Events,
    Iam,
    Kms,
    Logs,
    Pipes,
    Scheduler,
    Schemas,
    Sqs,
    Sts,
}

impl AwsService {
    const ALL: [Self; 10] = [
        Self::CloudTrail,
        Self::Events,
        Self::Iam,
        Self::Kms,
        Self::Logs,
        Self::Pipes,
        Self::Scheduler,
        Self::Schemas,
        Self::Sqs,
        Self::Sts,
    ];

    /// The name in a signature's scope.
    const fn name(self) -> &'static str {
        match self {
            Self::CloudTrail => "cloudtrail",
            Self::Events => "events",
            Self::Iam => "iam",
            Self::Kms => "kms",
            Self::Logs => "logs",
            Self::Pipes => "pipes",
            Self::Scheduler => "scheduler",
            Self::Schemas => "schemas",
            Self::Sqs => "sqs",
            Self::Sts => "sts",
        }
    }

    const fn namespace(self) -> &'static str {
        match self {
            Self::CloudTrail
            | Self::Events
            | Self::Kms
            | Self::Logs
            | Self::Pipes
            | Self::Scheduler
            | Self::Schemas => FAULT_NAMESPACE,
            Self::Iam => "https://iam.amazonaws.com/doc/2010-05-08/",
            Self::Sqs => "http://queue.amazonaws.com/doc/2012-11-05/",
            Self::Sts => sts::NAMESPACE,
        }
    }

    /// The service that the path or `X-Amz-Target` names. In the query protocol only the signature names it.
    fn addressed(request: &Request) -> Option<Self> {
        if request.is_cloudevents() || request.target("AWSEvents").is_some() {
            return Some(Self::Events);
        }
        if request.is_rest() && crate::pipes::is_addressed(request) {
            return Some(Self::Pipes);
        }
        if request.is_rest() {
            return Some(if crate::scheduler::is_addressed(request) { Self::Scheduler } else { Self::Schemas });
        }
        if crate::cloudtrail::operation(request).is_some() {
            return Some(Self::CloudTrail);
        }
        if request.target(crate::logs::TARGET).is_some() {
            return Some(Self::Logs);
        }
        request.target("AmazonSQS").map(|_| Self::Sqs).or_else(|| request.target(crate::kms::TARGET).map(|_| Self::Kms))
    }

    fn signed(request: &Request, name: &str) -> Result<Self, AwsError> {
        let known = Self::ALL.into_iter().find(|service| service.name() == name);
        // Other REST services of AWS have the same kind of path.
        let is_other_rest = request.is_rest() && known.is_none();
        if let Some(service) = Self::addressed(request).filter(|service| service.name() != name && !is_other_rest) {
            return Err(sigv4::invalid(format!(
                "Credential should be scoped to correct service: '{}'.",
                service.name()
            )));
        }
        known.ok_or_else(|| {
            let message = format!(
                "The service '{}' is not supported. This endpoint serves cloudtrail, events, iam, kms, logs, pipes, \
                 scheduler, schemas, sqs and sts.",
                excerpt(name)
            );
            AwsError::new(400, "UnknownOperationException", message).with_query_code("InvalidAction")
        })
    }
}

async fn route(service: AwsService, context: &Context, request: &Request) -> Result<Response, AwsError> {
    match service {
        AwsService::CloudTrail => Box::pin(crate::cloudtrail::handle(context, request)).await,
        AwsService::Events => Box::pin(crate::events::handle(context, request)).await,
        AwsService::Iam => Box::pin(crate::iam::handle(context, request)).await,
        AwsService::Kms => Box::pin(crate::kms::handle(context, request)).await,
        AwsService::Logs => Box::pin(crate::logs::handle(context, request)).await,
        AwsService::Pipes => Box::pin(crate::pipes::handle(context, request)).await,
        AwsService::Scheduler => Box::pin(crate::scheduler::handle(context, request)).await,
        AwsService::Schemas => Box::pin(crate::schemas::handle(context, request)).await,
        AwsService::Sqs => Box::pin(crate::sqs::handle(context, request)).await,
        AwsService::Sts => Box::pin(sts::handle(context, request)).await,
    }
}

/// The state that all connections share.
pub(crate) struct Endpoint {
    pub(crate) request_memory: MemoryBudget,
    response_memory: MemoryBudget,
    pub(crate) api: Arc<SignedApi>,
    region: String,
    pub(crate) dev: Option<DevAccess>,
    pub(crate) emulated: NodeState,
    pub(crate) views: Arc<ViewStore>,
    pub(crate) spawn: Arc<dyn Spawn>,
    web_identities: WebIdentities,
    replays: Mutex<ReplayCache>,
    clock: Arc<dyn Clock>,
    pub(crate) auditor: Arc<Auditor>,
    pub(crate) webhooks: bascule_webhooks::Receiver,
    requests: Counter<u64>,
    dropped_events: Counter<u64>,
}

impl Endpoint {
    pub(crate) fn new(listener: &ListenerOptions, options: EndpointOptions) -> Self {
        let EndpointOptions { region, http, kubernetes, dev, index_key } = options;
        let requests = listener.meter.u64_counter("bascule.aws.requests");
        let meaning = "Requests to the AWS endpoint, by `service` (`none` if authentication failed) and `outcome`.";
        let requests = requests.with_description(meaning).build();
        for service in AwsService::ALL {
            requests.add(0, &[KeyValue::new("service", service.name()), KeyValue::new("outcome", "OK")]);
        }
        let dropped_events = listener
            .meter
            .u64_counter("bascule.aws.dropped_events")
            .with_description("Events that the AWS endpoint accepted and dropped because their bus does not exist.")
            .build();
        dropped_events.add(0, &[]);
        let clock = Arc::clone(&listener.services.clock);
        Self {
            request_memory: MemoryBudget::default(),
            response_memory: MemoryBudget::default(),
            api: SignedApi::new(&listener.stack, &listener.services),
            web_identities: WebIdentities::new(http, kubernetes, Arc::clone(&clock), Arc::clone(&listener.spawn)),
            replays: Mutex::default(),
            region,
            dev,
            emulated: NodeState::default(),
            spawn: Arc::clone(&listener.spawn),
            views: Arc::clone(&listener.services.view_store),
            clock,
            auditor: Arc::clone(listener.stack.auditor()),
            webhooks: bascule_webhooks::Receiver::new(listener, index_key),
            requests,
            dropped_events,
        }
    }

    pub(crate) fn owner(&self, account: AccountId) -> Owner {
        (account, self.auditor.sharing_accounts())
    }

    fn emulator(&self) -> Option<&DevAccess> {
        self.dev.as_ref().filter(|dev| dev.emulator.is_some())
    }

    /// Whether the request names credentials that exist, so that its body is worth keeping.
    pub(crate) fn may_authenticate(&self, client: &ClientInfo, request: &Request) -> bool {
        let Some((key_id, token)) = sigv4::credentials(request) else {
            return client.has_certificate() || self.emulator().is_some();
        };
        self.dev.as_ref().is_some_and(|dev| dev.handles(key_id)) || self.api.knows(key_id, token)
    }

    /// Responds to a request and records it. `received` has its body's memory, or why that did not arrive.
    pub(crate) async fn handle(
        &self,
        client: &ClientInfo,
        authentication: &Authentication,
        request: &Request,
        received: Result<&mut Reservation, AwsError>,
    ) -> Response {
        let audit = client.audit(&self.auditor, request.header("user-agent").unwrap_or_default());
        crate::audit::describe(&audit, request, AwsService::addressed(request).map(AwsService::name));
        let request_id = audit.request_id();
        let dispatched = match received {
            Ok(memory) => audit.scope(self.dispatch(client, authentication, request, memory, &request_id)).await,
            Err(error) => Err(error),
        };
        let is_authenticated = dispatched.is_ok();
        let (service, mut result) = dispatched.unwrap_or_else(|error| {
            let from = client.address().map(tracing::field::display);
            tracing::info!(request_id, from, code = error.code, "rejected a request to the AWS endpoint");
            (None, Err(error))
        });
        if let Err(refusal) = audit.finish_request(crate::audit::error(&result)).await
            && is_authenticated
        {
            result = Err(refusal.into());
        }
        let mut response = self.finish(service, request, &request_id, result);
        if !is_authenticated {
            // Frees the connection's slot.
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        response
    }

    /// Returns the service and its result, or fails if the request is not authenticated.
    async fn dispatch(
        &self,
        client: &ClientInfo,
        authentication: &Authentication,
        request: &Request,
        memory: &mut Reservation,
        request_id: &str,
    ) -> Result<(Option<AwsService>, Result<Response, AwsError>), AwsError> {
        let is_query = request.method == Method::GET && request.is_query_protocol();
        if request.method != Method::POST && !is_query && !request.is_rest() {
            return Err(AwsError::new(405, "MethodNotAllowed", "The HTTP method is not supported. Use POST."));
        }
        let base_url = base_url(client, request)?;
        if self.emulator().is_some() && may_be_from_web_page(request) {
            return Err(from_web_page());
        }
        if request.path == reset::PATH {
            let result = Box::pin(reset::handle(self, client, request)).await?;
            return Ok((None, Ok(result)));
        }
        if let Some(dev) = self.emulator().filter(|_| request.path == HEALTH_PATH) {
            self.api.impersonate_user(client, dev.administrator)?;
            dev.emulator.iter().try_for_each(|node| node.emulator.check_health())?;
            return Ok((None, Ok(respond("application/json", "{}\n"))));
        }
        if request.path == fire::PATH {
            return Ok((None, Ok(Box::pin(fire::handle(self.emulator(), &self.api, request)).await?)));
        }
        if request.path == recorded::PATH {
            return Ok((None, Ok(recorded::handle(self)?)));
        }
        if let Some(params) = WebIdentities::parameters(request) {
            let result = Box::pin(self.web_identities.assume_role(&self.api, client, params, request_id)).await?;
            return Ok((Some(AwsService::Sts), Ok(result)));
        }
        if role_certificate::is_addressed(request) {
            let result = Box::pin(role_certificate::handle(&self.web_identities, &self.api, client, request)).await?;
            return Ok((Some(AwsService::Sts), Ok(result)));
        }
        let made_up = match self.emulator() {
            Some(dev) => Box::pin(self.authenticate_made_up(dev, client, request)).await?,
            None => None,
        };
        let (service, caller) = match made_up {
            Some(accepted) => accepted,
            None if request.headers.contains_key(AUTHORIZATION) => self.authenticate_signature(client, request).await?,
            None => self.authenticate_certificate(client, request)?,
        };
        let (account, accounts) = self.owner(caller.scope().account());
        authentication.set_caller(client, account, accounts)?;
        memory.assign((account, accounts))?;
        let reserve = |budget: &MemoryBudget| budget.reserve(client.address(), Some((account, accounts)));
        let context = Context {
            request_id: request_id.to_owned(),
            scope: caller.scope().clone(),
            emulator: self.dev.as_ref().map(|_| self.views.current()).filter(|view| view.is_emulator),
            base_url,
            caller,
            dropped_events: self.dropped_events.clone(),
        };
        if request.is_cloudevents() {
            let memory = reserve(&self.request_memory);
            return Ok((Some(service), Box::pin(crate::cloudevents::handle(&context, request, memory)).await));
        }
        let result = route(service, &context, request).await.and_then(|response| {
            let (head, body) = response.into_parts();
            Ok(Response::from_parts(head, reserve(&self.response_memory).attach(body)?))
        });
        Ok((Some(service), result))
    }

    /// Accepts a request to the emulator unless it has an issued key or a certificate, which are checked as anywhere.
    async fn authenticate_made_up(
        &self,
        dev: &DevAccess,
        client: &ClientInfo,
        request: &Request,
    ) -> Result<Option<(AwsService, SignedCaller)>, AwsError> {
        if may_be_unsigned_from_web_page(request) {
            return Err(from_web_page());
        }
        let claim = Claim::of(request);
        if claim.key_id.is_empty() && client.has_certificate() {
            return Ok(None);
        }
        let service = match claim.service.as_str() {
            "" => AwsService::addressed(request).ok_or_else(no_operation)?,
            name => AwsService::signed(request, name)?,
        };
        if !dev.handles(&claim.key_id) {
            return Ok(None);
        }
        Ok(Some((service, dev.administrator_of(&self.api, client, AccountId::parse(&claim.key_id).ok()).await?)))
    }

    async fn authenticate_signature(
        &self,
        client: &ClientInfo,
        request: &Request,
    ) -> Result<(AwsService, SignedCaller), AwsError> {
        let (signature, now) = (Signature::parse(request)?, self.clock.wall());
        let service = AwsService::signed(request, signature.service)?;
        let Signature { key_id, session_token, .. } = signature;
        signature.check_scope(if self.emulator().is_some() { signature.region } else { &self.region }, now)?;
        // The key may have been created while the body was being discarded.
        let verify = |secret: &str| signature.verify(secret) && request.discarded_body.is_none();
        let caller = match self.dev.as_ref().filter(|dev| dev.handles(key_id)) {
            Some(dev) => Box::pin(dev.authenticate(&self.api, client, &signature)).await?,
            None => match self.emulator_node().filter(|node| node.number > 0) {
                Some(node) => {
                    let first = node.emulator.first()?;
                    self.api.adopt(&Box::pin(first.api.authenticate(client, key_id, session_token, verify)).await?)?
                }
                None => self.api.authenticate(client, key_id, session_token, verify).await?,
            },
        };
        if let Some(attempt) = Attempt::of(request, &signature) {
            let owner = self.owner(caller.scope().account());
            let recorded = self.replays.lock().record(attempt, owner, caller.origin(), now);
            if let Err(error) = recorded {
                // After this delay, a legitimate client's retry has a new time and so a new signature.
                tokio::time::sleep(Duration::from_secs(1)).await;
                return Err(error);
            }
        }
        Ok((service, caller))
    }

    fn authenticate_certificate(
        &self,
        client: &ClientInfo,
        request: &Request,
    ) -> Result<(AwsService, SignedCaller), AwsError> {
        // A browser sends `Origin`, and would present an installed certificate on behalf of any web page.
        if client.has_certificate()
            && !request.headers.contains_key(ORIGIN)
            && let Some(service) = AwsService::addressed(request)
        {
            return Ok((service, self.api.authenticate_certificate(client)?));
        }
        let message = "Missing Authentication Token. Sign the request with Signature Version 4 in the Authorization \
                       header. Presigned URLs are not supported.";
        Err(AwsError::new(400, "MissingAuthenticationTokenException", message)
            .with_query_code("MissingAuthenticationToken"))
    }

    fn finish(
        &self,
        service: Option<AwsService>,
        request: &Request,
        request_id: &str,
        result: Result<Response, AwsError>,
    ) -> Response {
        let outcome = match &result {
            Ok(response) if response.status().is_success() => "OK",
            Ok(_) => "Failed",
            Err(error) => error.code,
        };
        let name = service.map_or("none", AwsService::name);
        self.requests.add(1, &[KeyValue::new("service", name), KeyValue::new("outcome", outcome)]);
        let namespace = service.map_or(FAULT_NAMESPACE, AwsService::namespace);
        let mut response = result.unwrap_or_else(|error| error.render(request, namespace, request_id));
        if let Ok(value) = HeaderValue::from_str(request_id) {
            response.headers_mut().insert("x-amzn-requestid", value);
        }
        response
    }
}

fn from_web_page() -> AwsError {
    AwsError::new(403, "AccessDenied", "The emulator takes no requests from web pages.")
}

fn no_operation() -> AwsError {
    let message =
        "The request names no operation of this endpoint. Send the header X-Amz-Target or the parameter Action.";
    AwsError::new(400, "UnknownOperationException", message).with_query_code("MissingAction")
}

fn base_url(client: &ClientInfo, request: &Request) -> Result<String, AwsError> {
    let is_valid =
        |host: &&str| host.len() <= HOST_LIMIT_BYTES && !host.contains('@') && host.parse::<Authority>().is_ok();
    let invalid = || AwsError::new(400, "MalformedHttpRequestException", "The Host header is missing or invalid.");
    let scheme = if client.has_tls() { "https" } else { "http" };
    Ok(format!("{scheme}://{}", request.header("host").filter(is_valid).ok_or_else(invalid)?))
}
