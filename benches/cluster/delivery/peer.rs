//! The NATS side: a durable pull consumer that hands each message to the destination, and acknowledges it after that.
//!
//! The setup favours NATS. The consumer connects to its leader, and fetches ahead. By default it acknowledges
//! everything up to a message at once, as Bascule's checkpoints do. The stream deletes nothing while it is measured.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use async_nats::jetstream::consumer::{AckPolicy, PullConsumer, pull};
use async_nats::jetstream::message::PublishMessage;
use async_nats::jetstream::{self, Message};
use bascule_bench_cluster::nats::{Nats, STREAM, server_number};
use bascule_bench_cluster::nats_server;
use bascule_tests::Outcome;
use futures_util::{StreamExt as _, TryStreamExt as _};
use tokio::runtime::Handle;

use crate::arrivals::Arrivals;
use crate::broker;
use crate::consumers::{Consumers, Stop};
use crate::measure::Destination;
use crate::poster::Poster;

/// Messages per fetch. The client asks for more when half of them are left.
const FETCH_MESSAGES: usize = 2_000;
/// Concurrent posts to the webhook.
const OPEN_POSTS: usize = 128;
/// Concurrent publishes to the broker: as many as three Bascule nodes have in their calls.
const OPEN_PUBLISHES: usize = 1_200;
/// A cumulative acknowledgement is sent after this many messages, or after [`ACK_INTERVAL`].
const ACK_MESSAGES: usize = 500;
/// The interval of Bascule's checkpoints.
const ACK_INTERVAL: Duration = Duration::from_millis(250);

/// The NATS cluster, and the ways from its consumer to the destinations.
pub struct Peer {
    /// The servers and their publishers.
    pub nats: Nats,
    poster: Poster,
    broker: SocketAddr,
    certificates: PathBuf,
    acks_each: bool,
}

/// Where the consumer hands a message.
enum Sink<'a> {
    Webhook(&'a Poster),
    Queue { arrivals: Arrivals, nth: usize, copies: usize },
    Broker(Box<jetstream::Context>),
}

impl Peer {
    /// Wraps an unused cluster. The folder `certificates` has the CA of the webhook and the broker.
    ///
    /// # Errors
    /// Fails if the CA cannot be read.
    pub fn new(
        nats: Nats,
        certificates: &Path,
        webhook: SocketAddr,
        broker: SocketAddr,
        acks_each: bool,
    ) -> Outcome<Self> {
        let poster = Poster::new(certificates, webhook)?;
        Ok(Self { nats, poster, broker, certificates: certificates.to_owned(), acks_each })
    }

    /// Creates the consumers on the servers. Messages wait until [`Peer::deliver`].
    ///
    /// # Errors
    /// Fails if the call is rejected.
    pub async fn hold(&self, to: Destination) -> Outcome {
        let config = pull::Config {
            ack_policy: if self.acks_each { AckPolicy::Explicit } else { AckPolicy::All },
            // Neither a redelivery nor the default of 1,000 unacknowledged messages is to slow it down.
            ack_wait: Duration::from_secs(600),
            max_ack_pending: 100_000,
            ..pull::Config::default()
        };
        for nth in 0..to.copies() {
            let named = pull::Config { durable_name: Some(to.name_of_copy(nth)), ..config.clone() };
            self.nats.stream().await?.create_consumer(named).await?;
        }
        Ok(())
    }

    /// Starts fetching.
    pub fn deliver(self: &Arc<Self>, to: Destination, arrivals: &Arrivals, runtime: &Handle) -> Consumers {
        let mut consumers = Consumers::default();
        for nth in 0..to.copies() {
            let (peer, arrivals) = (Arc::clone(self), arrivals.clone());
            consumers.spawn(runtime, |mut stop: Stop| async move {
                tokio::select! {
                    outcome = peer.consume(to, nth, arrivals) => outcome,
                    _ = stop.changed() => Ok(()),
                }
            });
        }
        consumers
    }

    /// Deletes the consumers and all messages, so that each measurement starts alike.
    ///
    /// # Errors
    /// Fails if a call is rejected.
    pub async fn settle(&self, to: Destination) -> Outcome {
        let stream = self.nats.stream().await?;
        for nth in 0..to.copies() {
            stream.delete_consumer(&to.name_of_copy(nth)).await?;
        }
        stream.purge().await?;
        Ok(())
    }

    async fn connect_to_leader(&self, name: &str) -> Outcome<PullConsumer> {
        let cluster = self.nats.stream().await?.consumer_info(name).await?.cluster;
        let leader =
            cluster.and_then(|cluster| server_number(&cluster.leader?)).context("the consumer has no leader")?;
        let client = self.nats.connect(&[leader]).await?;
        Ok(jetstream::new(client).get_consumer_from_stream(name, STREAM).await?)
    }

    async fn consume(&self, to: Destination, nth: usize, arrivals: Arrivals) -> Outcome {
        let (sink, open) = match to {
            Destination::Webhook => (Sink::Webhook(&self.poster), OPEN_POSTS),
            Destination::Queue | Destination::FanOut => (Sink::Queue { arrivals, nth, copies: to.copies() }, 1),
            Destination::Broker => {
                let client = nats_server::connect(&self.certificates, &[self.broker]).await?;
                (Sink::Broker(Box::new(jetstream::new(client))), OPEN_PUBLISHES)
            }
        };
        let consumer = self.connect_to_leader(&to.name_of_copy(nth)).await?;
        let messages = consumer.stream().max_messages_per_batch(FETCH_MESSAGES).messages().await?;
        let handed = messages.map_err(anyhow::Error::from).map_ok(|message| sink.take(message));
        // A cumulative acknowledgement must wait for all earlier messages.
        let (handed, per_ack) = if self.acks_each {
            (handed.try_buffer_unordered(open).left_stream(), 1)
        } else {
            (handed.try_buffered(open).right_stream(), ACK_MESSAGES)
        };
        let (mut handed, mut unacknowledged, mut acked_at) = (pin!(handed), 0, Instant::now());
        while let Some(message) = handed.try_next().await? {
            unacknowledged += 1;
            if unacknowledged == per_ack || acked_at.elapsed() >= ACK_INTERVAL {
                message.ack().await.map_err(anyhow::Error::from_boxed)?;
                (unacknowledged, acked_at) = (0, Instant::now());
            }
        }
        Ok(())
    }
}

impl Sink<'_> {
    /// Returns the message once the destination has confirmed it.
    async fn take(&self, message: Message) -> Outcome<Message> {
        match self {
            Self::Webhook(poster) => poster.post(message.payload.clone()).await?,
            Self::Queue { arrivals, nth, copies } => arrivals.record_copy(&message.payload, *nth, *copies),
            Self::Broker(stream) => {
                // Bascule sends an id too, by which the broker drops repeats.
                let id = message.info().map_err(anyhow::Error::from_boxed)?.stream_sequence.to_string();
                let publish = PublishMessage::build().payload(message.payload.clone()).message_id(id);
                stream.send_publish(broker::SUBJECT, publish).await?.await?;
            }
        }
        Ok(message)
    }
}
