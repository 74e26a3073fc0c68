//! Finds the handler of each operation among the features that the daemon lists.
//!
//! A [`Route`] has no type parameters, so the listeners are compiled once and depend on no feature.

use std::any::Any;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::StreamExt;
use tonic::{Status, Streaming};

use bascule_api::status::Refusal;
use bascule_permissions::operation::{AnyMessage, Operation, OperationRequest, ServerStream, TwoWayStream, Unary};
use bascule_permissions::{Accesses, RequestScope, RequiresPermissions};

use crate::errors;
use crate::listener::{codec, request};
use crate::services::Services;
use crate::stack::{Answer, AnyAnswer, Incoming, RequestStream, ResponseStream, Stack};

/// Handles a request that has one response, independently of the transport.
pub trait RequestHandler<Q> {
    /// Passes the request through the middleware stack and executes it.
    fn handle(&self, request: Incoming<Q>) -> Answer<'_, Q>;
}

/// Handles an operation that responds with a stream. `I` is its request, or a stream of requests.
pub trait StreamHandler<Q: OperationRequest, I = Q> {
    /// Passes the request through the middleware stack and starts the responses.
    fn open(&self, request: Incoming<I>) -> Result<ResponseStream<Q::Response>, Refusal>;
}

/// Implements [`RequestHandler`] from rows `Request: validation => method;`. The feature's `Handlers` must be in scope.
#[macro_export]
macro_rules! handlers {
    ($($request:ty: $check:expr => $method:ident;)+) => {
        $(impl $crate::routes::RequestHandler<$request> for Handlers {
            fn handle(&self, request: $crate::stack::Incoming<$request>) -> $crate::stack::Answer<'_, $request> {
                self.stack.run(request, $check, |validated| self.$method(validated))
            }
        })+
    };
}

/// The `Handlers` of some feature.
type AnyHandlers = dyn Any + Send + Sync;
pub(crate) type AnyRequest = Box<dyn Any + Send>;
pub(crate) type EncodedStream = ResponseStream<Vec<u8>>;
/// A stream that is open, or the reason why it is not.
type Opened = Result<EncodedStream, Status>;

/// The operations of one feature.
pub struct Feature {
    /// Creates the `Handlers` that its routes name.
    pub handlers: fn(&Arc<Stack>, &Services) -> Arc<AnyHandlers>,
    /// One route for each operation.
    pub routes: &'static [Route],
}

/// An operation with its handler and its permissions.
pub struct Route {
    operation: Operation,
    handler: Handler,
    accesses: fn(&dyn Any, &RequestScope) -> Option<Accesses>,
}

/// Decodes an operation's requests and calls its handler.
#[derive(Clone, Copy)]
pub struct Handler(pub(crate) Calls);

#[derive(Clone, Copy)]
pub(crate) enum Calls {
    Unary {
        decode: fn(&[u8]) -> Result<AnyRequest, Status>,
        run: for<'a> fn(&'a AnyHandlers, Incoming<()>, AnyRequest) -> AnyAnswer<'a>,
    },
    ServerStream(fn(&AnyHandlers, Incoming<()>, &[u8]) -> Opened),
    TwoWayStream(fn(&AnyHandlers, Incoming<()>, Streaming<Bytes>) -> Opened),
}

/// A form of operation, for which `H` has a handler of `Q`.
pub trait HandledBy<H, Q> {
    /// That handler.
    const HANDLER: Handler;
}

impl<H: RequestHandler<Q> + 'static, Q: OperationRequest> HandledBy<H, Q> for Unary {
    const HANDLER: Handler = Handler(Calls::Unary {
        decode: |bytes| Ok(Box::new(codec::decode::<Q>(bytes)?)),
        run: |handlers, incoming, request| match (handlers.downcast_ref::<H>(), request.downcast::<Q>()) {
            (Some(handlers), Ok(request)) => handlers.handle(incoming.carrying(*request)).into_any(),
            _ => refused(misrouted()),
        },
    });
}

impl<H: StreamHandler<Q> + 'static, Q: OperationRequest> HandledBy<H, Q> for ServerStream {
    const HANDLER: Handler = Handler(Calls::ServerStream(|handlers, incoming, bytes| {
        let request = incoming.carrying(codec::decode::<Q>(bytes)?);
        encoded(handlers.downcast_ref::<H>().ok_or_else(misrouted).and_then(|handlers| handlers.open(request)))
    }));
}

impl<H: StreamHandler<Q, RequestStream<Q>> + 'static, Q: OperationRequest> HandledBy<H, Q> for TwoWayStream {
    const HANDLER: Handler = Handler(Calls::TwoWayStream(|handlers, incoming, requests| {
        let requests = incoming.carrying(request::stream::<Q>(requests));
        encoded(handlers.downcast_ref::<H>().ok_or_else(misrouted).and_then(|handlers| handlers.open(requests)))
    }));
}

fn encoded<A: AnyMessage>(responses: Result<ResponseStream<A>, Refusal>) -> Opened {
    let responses = responses.map_err(|refusal| refusal.to_status())?;
    Ok(Box::pin(responses.map(|response| response.map(|message| message.to_bytes()))))
}

fn misrouted() -> Refusal {
    errors::internal("a request was routed to the handler of another operation")
}

pub(crate) fn refused(refusal: Refusal) -> AnyAnswer<'static> {
    Box::pin(std::future::ready(Err(refusal)))
}

impl Route {
    /// The route of `Q`. It compiles only if the feature with the handlers `H` has a handler and permissions for it.
    pub const fn of<H, Q: RequiresPermissions<H, Form: HandledBy<H, Q>>>() -> Self {
        Self {
            operation: Q::OPERATION,
            handler: Q::Form::HANDLER,
            accesses: |request, scope| Some(bascule_permissions::required::<H, Q>(request.downcast_ref()?, scope)),
        }
    }
}

/// Returns an operation that the features serve twice or not at all. The daemon calls this while it is compiled.
pub const fn wrongly_routed(features: &[Feature]) -> Option<Operation> {
    let (mut counts, mut feature) = ([0; Operation::ALL.len()], 0);
    while feature < features.len() {
        let mut routes = features[feature].routes;
        while let [route, rest @ ..] = routes {
            counts[route.operation as usize] += 1;
            routes = rest;
        }
        feature += 1;
    }
    let mut operations = Operation::ALL;
    while let [operation, rest @ ..] = operations {
        if counts[*operation as usize] != 1 {
            return Some(*operation);
        }
        operations = rest;
    }
    None
}

/// Returns the permissions that a request of any feature needs.
pub(crate) fn required(
    features: &[Feature],
    operation: Operation,
    request: &dyn Any,
    scope: &RequestScope,
) -> Option<Accesses> {
    let route = features.iter().flat_map(|feature| feature.routes).find(|route| route.operation == operation)?;
    (route.accesses)(request, scope)
}

/// The handlers of all features.
pub(crate) struct Routes {
    by_operation: Vec<Option<(Arc<AnyHandlers>, Calls)>>,
}

impl Routes {
    /// Returns the node's handlers. Its listeners share them, so that a feature's state covers the calls of all.
    pub(crate) fn shared(stack: &Arc<Stack>, services: &Services) -> Arc<Self> {
        let mut known = stack.routes.lock();
        known.upgrade().unwrap_or_else(|| {
            let routes = Arc::new(Self::new(stack, services));
            *known = Arc::downgrade(&routes);
            routes
        })
    }

    fn new(stack: &Arc<Stack>, services: &Services) -> Self {
        stack.observe_puts(services);
        let mut by_operation = vec![None; Operation::ALL.len()];
        for feature in services.features {
            let handlers = (feature.handlers)(stack, services);
            for route in feature.routes {
                by_operation[route.operation as usize] = Some((Arc::clone(&handlers), route.handler.0));
            }
        }
        Self { by_operation }
    }

    pub(crate) fn get(&self, operation: Operation) -> Option<&(Arc<AnyHandlers>, Calls)> {
        self.by_operation[operation as usize].as_ref()
    }

    /// Runs a request that is already decoded.
    pub(crate) fn call<Q: OperationRequest<Form = Unary>>(&self, request: Incoming<Q>) -> Answer<'_, Q> {
        let (incoming, request) = request.split();
        Answer::new(self.call_any(Q::OPERATION, incoming, Box::new(request)))
    }

    pub(crate) fn call_any(&self, operation: Operation, incoming: Incoming<()>, request: AnyRequest) -> AnyAnswer<'_> {
        match self.get(operation) {
            Some((handlers, Calls::Unary { run, .. })) => run(&**handlers, incoming, request),
            _ => refused(misrouted()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sessions;

    #[test]
    fn missing_and_repeated_operations_are_found() {
        let route = |operation| Route { operation, ..sessions::FEATURE.routes[0] };
        let feature = |operations: &[Operation]| Feature {
            routes: Vec::from_iter(operations.iter().copied().map(route)).leak(),
            ..sessions::FEATURE
        };
        let (first, rest) = Operation::ALL.split_at(1);
        assert_eq!(wrongly_routed(&[feature(first), feature(rest)]), None);
        assert_eq!(wrongly_routed(&[feature(rest)]), Some(first[0]));
        assert_eq!(wrongly_routed(&[feature(first), feature(rest), feature(first)]), Some(first[0]));
    }
}
