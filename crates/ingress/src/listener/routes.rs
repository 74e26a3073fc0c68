//! Routes each gRPC method in `proto/` to its handler.
//!
//! The gRPC library sees only bytes, so that it is compiled once and not for each method.

use std::any::Any;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::StreamExt;
use tonic::body::Body;
use tonic::server::Grpc;
use tonic::{Request, Response, Status, Streaming};
use tower::{Service, service_fn};

use bascule_api::limits::MESSAGE_MAX_BYTES;
use bascule_api::trace;
use bascule_model::ambient::PortFuture;
use bascule_permissions::operation::METHODS;

use crate::listener::codec::BytesCodec;
use crate::listener::request;
use crate::routes::{Calls, EncodedStream, Routes};

type Method = (Arc<dyn Any + Send + Sync>, Calls);

/// The names of all API services, for health checks.
pub(super) fn service_names() -> impl Iterator<Item = &'static str> {
    METHODS.chunk_by(|one, next| one.0 == next.0).map(|methods| methods[0].0)
}

/// Serves all methods of the API.
#[derive(Clone)]
pub(super) struct ApiRoutes {
    by_path: Arc<BTreeMap<String, Method>>,
    /// Health checks and reflection. It answers any other path with `UNIMPLEMENTED`.
    standard: tonic::service::Routes,
    /// Each unary call holds an upgrade of it until its response is ready.
    pub(super) open_calls: Weak<()>,
}

impl ApiRoutes {
    pub(super) fn new(routes: &Routes, standard: tonic::service::Routes) -> Self {
        let paths = METHODS.iter().filter_map(|(service, operation)| {
            Some((format!("/{service}/{}", operation.name()), routes.get(*operation)?.clone()))
        });
        Self { by_path: Arc::new(paths.collect()), standard: standard.prepare(), open_calls: Weak::new() }
    }
}

impl Service<http::Request<Body>> for ApiRoutes {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = PortFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        match self.by_path.get(request.uri().path()) {
            Some(method) => serve(method.clone(), self.open_calls.upgrade(), request),
            None => Box::pin(self.standard.call(request)),
        }
    }
}

fn serve(
    (handlers, calls): Method,
    open_call: Option<Arc<()>>,
    request: http::Request<Body>,
) -> PortFuture<'static, Result<http::Response<Body>, Infallible>> {
    let mut grpc =
        Grpc::new(BytesCodec).max_decoding_message_size(MESSAGE_MAX_BYTES).max_encoding_message_size(MESSAGE_MAX_BYTES);
    let respond = |responses: EncodedStream| {
        Response::new(responses.map(|response| response.map_err(|refusal| refusal.to_status())))
    };
    match calls {
        Calls::Unary { decode, run } => {
            let method = service_fn(move |request: Request<Bytes>| {
                let handlers = Arc::clone(&handlers);
                async move {
                    let trace = trace::of_headers(request.metadata().as_ref());
                    // The bytes are freed before the call runs.
                    let answer = request::split(request).and_then(|(call, bytes)| {
                        let mut message = decode(&bytes)?;
                        request::inherit_trace(&mut *message, trace);
                        Ok(run(&*handlers, call, message))
                    })?;
                    let response = answer.await.map_err(|refusal| refusal.to_status())?;
                    Ok::<_, Status>(Response::new(response.to_bytes()))
                }
            });
            Box::pin(async move {
                let _open_call = open_call;
                Ok(grpc.unary(method, request).await)
            })
        }
        Calls::ServerStream(open) => {
            let method = service_fn(move |request: Request<Bytes>| {
                let responses = request::split(request).and_then(|(call, bytes)| open(&*handlers, call, &bytes));
                std::future::ready(responses.map(respond))
            });
            Box::pin(async move { Ok(grpc.server_streaming(method, request).await) })
        }
        Calls::TwoWayStream(open) => {
            let method = service_fn(move |request: Request<Streaming<Bytes>>| {
                let responses = request::split(request).and_then(|(call, requests)| open(&*handlers, call, requests));
                std::future::ready(responses.map(respond))
            });
            Box::pin(async move { Ok(grpc.streaming(method, request).await) })
        }
    }
}
