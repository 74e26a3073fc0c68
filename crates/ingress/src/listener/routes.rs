//! Routes each gRPC method in `proto/` to its handler. A method without a handler does not compile.
//!
//! The gRPC library sees only bytes, so that it is compiled once and not for each method.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::StreamExt;
use tonic::body::Body;
use tonic::codegen::{Body as HttpBody, StdError};
use tonic::server::Grpc;
use tonic::{Request, Response, Status, Streaming};
use tower::{Service, service_fn};

use bascule_api::limits::MESSAGE_MAX_BYTES;
use bascule_api::status::Refusal;
use bascule_api::trace::{self, TraceContext};
use bascule_model::ambient::PortFuture;

use crate::handlers::{ApiService, RequestHandler, StreamHandler};
use crate::listener::codec::{BytesCodec, decode};
use crate::listener::request;
use crate::operation::{AnyMessage, Operation, OperationRequest};
use crate::stack::{AnyAnswer, Incoming, RequestStream, ResponseStream};

/// A call that has started, or the reason why it has not.
type Started<'a> = Result<AnyAnswer<'a>, Status>;
type EncodedStream = ResponseStream<Vec<u8>>;
/// A stream that is open, or the reason why it is not.
type Opened = Result<EncodedStream, Status>;

/// Decodes a method's requests and calls its handler.
#[derive(Clone, Copy)]
enum Handler {
    Unary(for<'a> fn(&'a ApiService, Incoming<()>, &[u8], Option<TraceContext>) -> Started<'a>),
    ServerStream(fn(&ApiService, Incoming<()>, &[u8]) -> Opened),
    TwoWayStream(fn(&ApiService, Incoming<()>, Streaming<Bytes>) -> Opened),
}

const fn unary<Q: OperationRequest>() -> Handler
where
    ApiService: RequestHandler<Q>,
{
    Handler::Unary(|service, incoming, bytes, trace| {
        let mut message = decode::<Q>(bytes)?;
        request::inherit_trace(&mut message, trace);
        Ok(service.handle(incoming.carrying(message)).into_any())
    })
}

const fn server_stream<Q: OperationRequest>() -> Handler
where
    ApiService: StreamHandler<Q>,
{
    Handler::ServerStream(|service, incoming, bytes| encoded(service.open(incoming.carrying(decode::<Q>(bytes)?))))
}

const fn two_way_stream<Q: OperationRequest>() -> Handler
where
    ApiService: StreamHandler<Q, RequestStream<Q>>,
{
    Handler::TwoWayStream(|service, incoming, requests| {
        encoded(service.open(incoming.carrying(request::stream::<Q>(requests))))
    })
}

fn encoded<A: AnyMessage>(responses: Result<ResponseStream<A>, Refusal>) -> Opened {
    let responses = responses.map_err(|refusal| refusal.to_status())?;
    Ok(Box::pin(responses.map(|response| response.map(|message| message.to_bytes()))))
}

macro_rules! methods {
    ($($service:literal $name:ident $form:ident $request:ty, $response:ty;)+) => {
        /// Every method with the full name of its service.
        static METHODS: &[(&str, Operation, Handler)] = &[$(($service, Operation::$name, $form::<$request>()),)+];
    };
}

bascule_api::with_methods!(methods);

/// The names of all API services, for health checks.
pub(super) fn service_names() -> impl Iterator<Item = &'static str> {
    METHODS.chunk_by(|one, next| one.0 == next.0).map(|methods| methods[0].0)
}

/// Serves all methods of the API, and answers any other path with `UNIMPLEMENTED`.
#[derive(Clone)]
pub(super) struct ApiRoutes {
    service: Arc<ApiService>,
    by_path: Arc<BTreeMap<String, Handler>>,
}

impl ApiRoutes {
    pub(super) fn new(service: ApiService) -> Self {
        let paths =
            METHODS.iter().map(|(name, operation, handler)| (format!("/{name}/{}", operation.name()), *handler));
        Self { service: Arc::new(service), by_path: Arc::new(paths.collect()) }
    }
}

impl<B: HttpBody<Data = Bytes, Error: Into<StdError>> + Send + 'static> Service<http::Request<B>> for ApiRoutes {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = PortFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<B>) -> Self::Future {
        let Some(handler) = self.by_path.get(request.uri().path()).copied() else {
            return Box::pin(std::future::ready(Ok(Status::unimplemented("").into_http())));
        };
        serve(Arc::clone(&self.service), handler, request.map(Body::new))
    }
}

fn serve(
    service: Arc<ApiService>,
    handler: Handler,
    request: http::Request<Body>,
) -> PortFuture<'static, Result<http::Response<Body>, Infallible>> {
    let mut grpc =
        Grpc::new(BytesCodec).max_decoding_message_size(MESSAGE_MAX_BYTES).max_encoding_message_size(MESSAGE_MAX_BYTES);
    let respond = |responses: EncodedStream| {
        Response::new(responses.map(|response| response.map_err(|refusal| refusal.to_status())))
    };
    match handler {
        Handler::Unary(handle) => {
            let method = service_fn(move |request: Request<Bytes>| {
                let service = Arc::clone(&service);
                async move {
                    let trace = trace::of_headers(request.metadata().as_ref());
                    // The bytes are freed before the call runs.
                    let answer =
                        request::split(request).and_then(|(call, bytes)| handle(&service, call, &bytes, trace))?;
                    let response = answer.await.map_err(|refusal| refusal.to_status())?;
                    Ok::<_, Status>(Response::new(response.to_bytes()))
                }
            });
            Box::pin(async move { Ok(grpc.unary(method, request).await) })
        }
        Handler::ServerStream(open) => {
            let method = service_fn(move |request: Request<Bytes>| {
                let responses = request::split(request).and_then(|(call, bytes)| open(&service, call, &bytes));
                std::future::ready(responses.map(respond))
            });
            Box::pin(async move { Ok(grpc.server_streaming(method, request).await) })
        }
        Handler::TwoWayStream(open) => {
            let method = service_fn(move |request: Request<Streaming<Bytes>>| {
                let responses = request::split(request).and_then(|(call, requests)| open(&service, call, requests));
                std::future::ready(responses.map(respond))
            });
            Box::pin(async move { Ok(grpc.streaming(method, request).await) })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operations_match_the_api_descriptors() {
        let mut routed: Vec<Operation> = METHODS.iter().map(|(_, operation, _)| *operation).collect();
        routed.sort_unstable();
        assert_eq!(routed, Operation::ALL, "each operation needs exactly one `rpc` in proto/");
    }
}
