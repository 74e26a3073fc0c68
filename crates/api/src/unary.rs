//! Sends unary calls of any operation through one copy of tonic's client.
//!
//! Only encoding and decoding are compiled for each message type. `build/methods.rs` implements the traits for every
//! request, and `build/client.rs` makes the generated stubs use this module.

use std::any::Any;
use std::sync::Arc;

use prost::bytes::{Buf, BufMut};
use prost::{DecodeError, Message};
use tonic::client::{Grpc, GrpcService};
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::codegen::{Body, Bytes, StdError};
use tonic::{GrpcMethod, Request, Response, Status};

/// The request of an operation that has one request and one response.
pub trait UnaryRequest: Message + Send + Sync + Sized + 'static {
    /// The operation's response.
    type Response: Message + Default + Send + Sync + 'static;
    /// The full name of the service, such as `bascule.v1.Rules`.
    const SERVICE: &'static str;
    /// The name of the operation, such as `PutRule`.
    const OPERATION: &'static str;
    /// The HTTP path, such as `/bascule.v1.Rules/PutRule`.
    const PATH: &'static str;

    /// Whether it is safe to repeat after an unknown outcome: a read, or a change that its request id protects.
    fn is_repeatable(&self) -> bool {
        false
    }
}

/// The request of an operation that makes a change.
pub trait WriteRequest: UnaryRequest {
    /// The id that the caller gave to the request.
    fn request_id(&self) -> &str;
    /// Whether the change is only checked, and not made.
    fn validate_only(&self) -> bool;
}

include!(concat!(env!("OUT_DIR"), "/unary_requests.rs"));

/// The request of any unary operation. Clones share the message, so a retry does not copy it.
#[derive(Clone)]
pub struct AnyRequest {
    message: Arc<dyn Encode>,
    method: &'static Method,
}

impl AnyRequest {
    /// Wraps a request.
    pub fn new<Q: UnaryRequest>(request: Q) -> Self {
        let method =
            const { &Method { service: Q::SERVICE, name: Q::OPERATION, path: Q::PATH, decode: decode::<Q::Response> } };
        Self { message: Arc::new(request), method }
    }

    /// The name of the operation, such as `PutRule`.
    #[must_use]
    pub fn operation(&self) -> &'static str {
        self.method.name
    }
}

/// The response to an [`AnyRequest`].
pub struct AnyResponse(Box<dyn Any + Send + Sync>);

impl AnyResponse {
    /// Returns the message, or `None` if `A` is not the [`UnaryRequest::Response`] of the request.
    #[must_use]
    pub fn into_message<A: 'static>(self) -> Option<A> {
        self.0.downcast().ok().map(|message| *message)
    }
}

/// What differs between operations, apart from the request.
struct Method {
    service: &'static str,
    name: &'static str,
    path: &'static str,
    decode: fn(&[u8]) -> Result<AnyResponse, DecodeError>,
}

fn decode<A: Message + Default + Send + Sync + 'static>(from: &[u8]) -> Result<AnyResponse, DecodeError> {
    Ok(AnyResponse(Box::new(A::decode(from)?)))
}

/// The part of [`Message`] that a request needs, in a form that can be a trait object.
trait Encode: Send + Sync {
    fn to_bytes(&self) -> Vec<u8>;
}

impl<Q: UnaryRequest> Encode for Q {
    fn to_bytes(&self) -> Vec<u8> {
        self.encode_to_vec()
    }
}

/// It passes plain bytes, because each type of buffer would need its own copy of every message's code.
#[derive(Clone, Copy)]
struct AnyCodec(&'static Method);

impl Codec for AnyCodec {
    type Encode = AnyRequest;
    type Decode = AnyResponse;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        *self
    }

    fn decoder(&mut self) -> Self {
        *self
    }
}

impl Encoder for AnyCodec {
    type Item = AnyRequest;
    type Error = Status;

    fn encode(&mut self, request: AnyRequest, to: &mut EncodeBuf<'_>) -> Result<(), Status> {
        to.put_slice(&request.message.to_bytes());
        Ok(())
    }
}

impl Decoder for AnyCodec {
    type Item = AnyResponse;
    type Error = Status;

    fn decode(&mut self, from: &mut DecodeBuf<'_>) -> Result<Option<AnyResponse>, Status> {
        let bytes = from.copy_to_bytes(from.remaining());
        (self.0.decode)(&bytes).map(Some).map_err(|error| Status::internal(error.to_string()))
    }
}

/// Sends a request once. It fails with the same statuses as a stub that tonic generates.
pub(crate) async fn send<T>(
    grpc: &mut Grpc<T>,
    mut request: Request<AnyRequest>,
) -> Result<Response<AnyResponse>, Status>
where
    T: GrpcService<tonic::body::Body>,
    T::Error: Into<StdError>,
    T::ResponseBody: Body<Data = Bytes> + Send + 'static,
    <T::ResponseBody as Body>::Error: Into<StdError> + Send,
{
    grpc.ready().await.map_err(|error| Status::unknown(format!("Service was not ready: {}", error.into())))?;
    let method = request.get_ref().method;
    request.extensions_mut().insert(GrpcMethod::new(method.service, method.name));
    grpc.unary(request, PathAndQuery::from_static(method.path), AnyCodec(method)).await
}

/// Gives the result of [`send`] the type that the stub returns.
pub(crate) fn typed<A: 'static>(result: Result<Response<AnyResponse>, Status>) -> Result<Response<A>, Status> {
    let (metadata, response, extensions) = result?.into_parts();
    let message = response.into_message().ok_or_else(|| Status::internal("the response is of another operation"))?;
    Ok(Response::from_parts(metadata, message, extensions))
}

#[cfg(test)]
mod tests;
