//! Connects to brokers, agrees on versions, and exchanges one request at a time.

use std::sync::Arc;
use std::time::Duration;

use bascule_egress::{Address, Security, Stream};
use bascule_model::time::BootMillis;
use bascule_targets::adapter::AdapterPorts;
use bascule_targets::code::DeadLetterCode;
use bascule_targets::outcome::AttemptOutcome;
use bytes::BytesMut;
use kafka_protocol::messages::{ApiVersionsRequest, RequestHeader};
use kafka_protocol::protocol::Encodable;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::kafka::login::Login;
use crate::kafka::reply::{self, Api, Reader, Versions};
use crate::pool::Pool;

/// Enough for the metadata of a topic with 20,000 partitions of three replicas.
const REPLY_LIMIT_BYTES: u32 = 1 << 20;

/// Builds a request in the given version.
type Build<'a, R> = &'a (dyn Fn(i16) -> R + Sync);

/// Lets replies exceed [`REPLY_LIMIT_BYTES`], within a size for all of them together.
pub(super) struct LargeReplies {
    /// A longer reply is cut here.
    each_limit_bytes: u32,
    room: Arc<Semaphore>,
}

impl LargeReplies {
    pub(super) fn new(each_limit_bytes: usize, all_limit_bytes: usize) -> Self {
        let each_limit_bytes = u32::try_from(each_limit_bytes).unwrap_or(u32::MAX);
        Self { each_limit_bytes, room: Arc::new(Semaphore::new(all_limit_bytes)) }
    }
}

/// The bytes of a reply.
#[derive(Default)]
pub(super) struct Body {
    bytes: Vec<u8>,
    /// The rest was not read, so the connection cannot be used again.
    is_cut: bool,
    _room: Option<OwnedSemaphorePermit>,
}

impl Body {
    /// What the decoder saw: all after the correlation id.
    pub(super) fn bytes(&self) -> &[u8] {
        self.bytes.get(4..).unwrap_or_default()
    }
}

/// The way to all brokers of one cluster.
pub(super) struct Brokers {
    ports: AdapterPorts,
    security: Security,
    login: Login,
    idle: Pool<(Address, BootMillis, Connection)>,
}

impl Brokers {
    pub(super) fn new(ports: &AdapterPorts, security: Security, login: Login, idle_limit: usize) -> Self {
        Self { ports: ports.clone(), security, login, idle: Pool::new(Arc::clone(&ports.clock), idle_limit) }
    }

    pub(super) const fn login(&self) -> &Login {
        &self.login
    }

    /// Sends a request to one broker. An error names the broker.
    pub(super) async fn call<R: Encodable, T: Send>(
        &self,
        broker: &Address,
        api: &Api<T>,
        request: Build<'_, R>,
        timeout: Duration,
    ) -> Result<T, AttemptOutcome> {
        self.call_with(broker, api, request, timeout, None).await.map(|(answer, _)| answer)
    }

    /// Like [`Self::call`], but also returns the reply's bytes, which may be many.
    pub(super) async fn call_with<R: Encodable, T: Send>(
        &self,
        broker: &Address,
        api: &Api<T>,
        request: Build<'_, R>,
        timeout: Duration,
        large: Option<&LargeReplies>,
    ) -> Result<(T, Body), AttemptOutcome> {
        let late = || Err(AttemptOutcome::failed(DeadLetterCode::Timeout, "no answer in time".to_owned()));
        let mut result = if timeout.is_zero() {
            late()
        } else {
            tokio::time::timeout(timeout, Box::pin(self.exchange(broker, api, request, large)))
                .await
                .unwrap_or_else(|_| late())
        };
        if let Err(AttemptOutcome::Failed { message, .. }) = &mut result {
            message.prepend(&format!("Kafka broker {broker}: "));
        }
        result
    }

    async fn exchange<R: Encodable, T: Send>(
        &self,
        broker: &Address,
        api: &Api<T>,
        request: Build<'_, R>,
        large: Option<&LargeReplies>,
    ) -> Result<(T, Body), AttemptOutcome> {
        let keep = |opened, connection, (_, body): &(T, Body)| {
            if !body.is_cut {
                self.idle.put((broker.clone(), opened, connection), opened);
            }
        };
        if let Some((_, opened, mut connection)) = self.idle.take_if(|(address, ..)| address == broker) {
            match connection.call_with(api, request, large).await {
                // Brokers close connections that are idle, or whose login has expired.
                Err(AttemptOutcome::Failed { code: DeadLetterCode::ConnectionFailure, .. }) => {}
                result => return result.inspect(|answer| keep(opened, connection, answer)),
            }
        }
        let opened = self.ports.clock.boot();
        let stream = self.ports.outbound.connect(broker, &self.security).await?;
        let versions = Versions::from([(reply::API_VERSIONS.key, reply::API_VERSIONS.versions)]);
        let mut connection = Connection { stream, versions, correlation_id: 0 };
        connection.versions = connection.call(&reply::API_VERSIONS, &|_| ApiVersionsRequest::default()).await?;
        self.login.log_in(&mut connection, broker, &self.ports).await?;
        connection.call_with(api, request, large).await.inspect(|answer| keep(opened, connection, answer))
    }
}

/// A connection to one broker. After an error it must not be used again.
pub(super) struct Connection {
    stream: Stream,
    versions: Versions,
    correlation_id: i32,
}

impl Connection {
    /// Sends a request in the highest version that both sides know, and decodes the reply.
    pub(super) async fn call<R: Encodable, T>(
        &mut self,
        api: &Api<T>,
        request: Build<'_, R>,
    ) -> Result<T, AttemptOutcome> {
        self.call_with(api, request, None).await.map(|(answer, _)| answer)
    }

    async fn call_with<R: Encodable, T>(
        &mut self,
        api: &Api<T>,
        request: Build<'_, R>,
        large: Option<&LargeReplies>,
    ) -> Result<(T, Body), AttemptOutcome> {
        let name = api.name;
        let offered = self.versions.get(&api.key);
        let version = api.versions.clone().rfind(|version| offered.is_some_and(|offered| offered.contains(version)));
        let version = version.ok_or_else(|| {
            let (lowest, highest) = (api.versions.start(), api.versions.end());
            let message = format!("it does not support {name} in a version from {lowest} to {highest}");
            AttemptOutcome::failed(DeadLetterCode::ErrorFromTarget, message)
        })?;
        self.correlation_id = self.correlation_id.wrapping_add(1);
        let header = RequestHeader::default()
            .with_request_api_key(api.key)
            .with_request_api_version(version)
            .with_correlation_id(self.correlation_id)
            .with_client_id(Some("bascule".into()));
        let mut frame = BytesMut::zeroed(4);
        header.encode(&mut frame, 1).map_err(AttemptOutcome::internal)?;
        request(version).encode(&mut frame, version).map_err(AttemptOutcome::internal)?;
        let length = i32::try_from(frame.len() - 4).map_err(AttemptOutcome::internal)?;
        frame[..4].copy_from_slice(&length.to_be_bytes());

        let advice = "If this repeats, check that TLS and the login fit the broker's listener";
        let body = self.round_trip(&frame, large).await.map_err(|error| {
            let message = format!("the connection ended during {name}: {error}. {advice}");
            AttemptOutcome::failed(DeadLetterCode::ConnectionFailure, message)
        })?;
        let mut reader = Reader(&body.bytes);
        let answer = reader.int32().filter(|id| *id == self.correlation_id);
        let answer = answer.and_then(|_| (api.decode)(&mut reader, version));
        answer.map(|answer| (answer, body)).ok_or_else(|| {
            let message = format!("its reply to {name} is malformed or exceeds {REPLY_LIMIT_BYTES} bytes. {advice}");
            AttemptOutcome::failed(DeadLetterCode::ErrorFromTarget, message)
        })
    }

    /// Returns no bytes if the reply is too large.
    async fn round_trip(&mut self, frame: &[u8], large: Option<&LargeReplies>) -> std::io::Result<Body> {
        self.stream.write_all(frame).await?;
        self.stream.flush().await?;
        let claimed = self.stream.read_u32().await?;
        let (length, room) = match large {
            _ if claimed <= REPLY_LIMIT_BYTES => (claimed, None),
            None => return Ok(Body::default()),
            Some(LargeReplies { each_limit_bytes, room }) => {
                let length = claimed.min(*each_limit_bytes);
                (length, Some(Arc::clone(room).acquire_many_owned(length).await.map_err(std::io::Error::other)?))
            }
        };
        let mut bytes = vec![0; length as usize];
        self.stream.read_exact(&mut bytes).await?;
        Ok(Body { bytes, is_cut: length < claimed, _room: room })
    }
}
