//! Calls any gRPC method with raw bytes.

use std::time::Duration;

use bascule_api::client::Context;
use bytes::{Buf, BufMut, Bytes};
use futures_util::{StreamExt as _, stream};
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::metadata::MetadataMap;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity};
use tonic::{Request, Response, Status, Streaming};

use bascule_tests::Outcome;

/// Passes messages through as they are.
#[derive(Debug, Clone, Copy, Default)]
pub struct RawBytesCodec;

impl Codec for RawBytesCodec {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for RawBytesCodec {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, item: Bytes, to: &mut EncodeBuf<'_>) -> Result<(), Status> {
        to.put(item);
        Ok(())
    }
}

impl Decoder for RawBytesCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, from: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(from.copy_to_bytes(from.remaining())))
    }
}

/// Connects using `context`. Presents the client certificate only if `identity` is true.
pub async fn channel(context: &Context, identity: bool) -> Outcome<Channel> {
    let mut tls = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(&context.ca));
    if identity {
        tls = tls.identity(Identity::from_pem(&context.cert, &context.key));
    }
    let endpoint = Endpoint::from_shared(context.endpoint.clone())?.tls_config(tls)?;
    Ok(endpoint.connect_timeout(Duration::from_secs(10)).connect().await?)
}

/// Calls `package.Service/Method` with a raw message. Also works for streaming methods, by sending one message and
/// returning the first response.
pub async fn call(channel: &Channel, method: &str, message: Bytes) -> Result<Bytes, Status> {
    call_with_id(channel, method, message, false).await.1
}

/// Returns the request id in a response's headers.
pub fn request_id(headers: &MetadataMap) -> String {
    headers.get("x-request-id").and_then(|id| id.to_str().ok()).unwrap_or_default().to_owned()
}

/// Like [`call`], and also returns the request id. Some streams respond only if the client keeps its side open.
pub async fn call_with_id(
    channel: &Channel,
    method: &str,
    message: Bytes,
    keep_open: bool,
) -> (String, Result<Bytes, Status>) {
    let mut response = match start(channel, method, message, keep_open).await {
        Ok(response) => response,
        Err(status) => return (request_id(status.metadata()), Err(status)),
    };
    let first = response.get_mut().message().await.transpose();
    (request_id(response.metadata()), first.unwrap_or_else(|| Err(Status::internal("an end without an answer"))))
}

async fn start(
    channel: &Channel,
    method: &str,
    message: Bytes,
    keep_open: bool,
) -> Result<Response<Streaming<Bytes>>, Status> {
    let mut grpc = tonic::client::Grpc::new(channel.clone())
        .max_encoding_message_size(64 * 1024 * 1024)
        .max_decoding_message_size(64 * 1024 * 1024);
    grpc.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
    let path = PathAndQuery::try_from(format!("/{method}"));
    let path = path.map_err(|_| Status::invalid_argument("no path"))?;
    let mut request = Request::new(stream::iter([message]).chain(stream::pending().take(keep_open.into())));
    request.set_timeout(Duration::from_secs(20));
    grpc.streaming(request, path, RawBytesCodec).await
}
