//! A Kafka producer that waits until all in-sync replicas have stored a record (<https://kafka.apache.org/protocol>).
//! The consumer of pipes, `source`, shares its connections and logins.
//!
//! In: a service destination with a topic and a key template, and messages.
//! Out: one record per message, in the partition that Java's producer would choose for its key.
//! Never: creating a topic, or weaker security for an address that a broker names than for the destination's own.
//!
//! Kafka's client libraries connect to whatever address a broker names. `kafka-protocol` encodes the requests, but
//! would allocate any length that a reply claims, so this module decodes the replies. The producer is not idempotent:
//! that would cover only repeats by one producer, and a retry can come from another node.

mod connection;
mod errors;
mod login;
mod records;
mod reply;
pub(crate) mod source;
mod topic;

use std::collections::BTreeMap;
use std::sync::Arc;

use bascule_egress::Address;
use bascule_model::ambient::PortFuture;
use bascule_targets::adapter::{Adapter, AdapterPorts, Message, Sink, SinkSetup};
use bascule_targets::batcher::Batcher;
use bascule_targets::code::DeadLetterCode;
use bascule_targets::key_template::KeyTemplate;
use bascule_targets::kind::{CallLimits, MaySend};
use bascule_targets::outcome::AttemptOutcome;
use bascule_targets::service::{KAFKA_DEFAULT_KEY, Protocol, ServiceSettings};
use kafka_protocol::messages::TopicName;
use parking_lot::Mutex;

use crate::kafka::connection::Brokers;
use crate::kafka::login::Login;
use crate::kafka::records::Entry;
use crate::kafka::reply::Metadata;
use crate::kafka::topic::{Topic, Writer};
use crate::pool::Addresses;
use crate::renewed::{Renewal, Renewed};
use crate::settings;
use crate::stalls::{SILENCE_MS, Stalls};

/// The age at which metadata is read again in the background.
const METADATA_RENEW_MS: u64 = 30_000;
/// New partitions are used after this time at the latest.
const METADATA_AGE_LIMIT_MS: u64 = 60_000;
/// The number of brokers whose connections and quotas are kept while they have no records.
const KEPT_LIMIT_LEADERS: usize = 64;
/// The records in the open calls to one of several leaders. A record that was sent must wait for its answer, so a frozen
/// broker would otherwise get all 256 open attempts of a lane before it is known to be silent.
const SENT_LIMIT_RECORDS: usize = 192;

pub(crate) fn adapter(ports: &AdapterPorts) -> Arc<dyn Adapter> {
    Arc::new(Kafka(ports.clone()))
}

struct Kafka(AdapterPorts);

impl Adapter for Kafka {
    fn open(&self, setup: SinkSetup) -> Result<Arc<dyn Sink>, AttemptOutcome> {
        let ports = self.0.for_sink(&setup);
        let ServiceSettings { addresses, protocol } = settings::of(&setup)?;
        let Protocol::Kafka { topic, key, sasl_mechanism, sasl_extensions } = protocol else {
            return Err(settings::wrong_kind());
        };
        let login = Login::new(&ports, &setup, sasl_mechanism, sasl_extensions)?;
        let (AdapterPorts { clock, outbound, .. }, limits) = (&ports, setup.limits);
        let producer = setup.shared.get(|| Producer {
            topic: Arc::new(Topic {
                name: TopicName(topic.into()),
                brokers: Brokers::new(&ports, setup.security.clone(), login, limits.concurrent * KEPT_LIMIT_LEADERS),
                bootstrap: Addresses::new(addresses),
                budget: settings::budget(&limits),
                clock: Arc::clone(clock),
            }),
            has_default_key: KeyTemplate::parse("Key", KAFKA_DEFAULT_KEY).is_ok_and(|default| default == key),
            key,
            limits,
            metadata: Renewed::new(Arc::clone(clock), Arc::clone(outbound.spawn())),
            leaders: Mutex::default(),
            stalls: Stalls::new(Arc::clone(clock)),
        })?;
        Ok(producer)
    }
}

/// The sink of all targets that share a destination. A connection carries one request at a time, so they share calls.
struct Producer {
    topic: Arc<Topic>,
    key: KeyTemplate,
    has_default_key: bool,
    limits: CallLimits,
    metadata: Renewed<Metadata>,
    leaders: Mutex<BTreeMap<Address, Arc<Leader>>>,
    stalls: Stalls,
}

/// Each broker has its own batches and call slots, so that it cannot delay the partitions of another.
struct Leader {
    name: Arc<str>,
    leads_all: bool,
    batcher: Batcher<Entry>,
}

impl Sink for Producer {
    fn send(&self, message: Message, may_send: MaySend) -> PortFuture<'_, AttemptOutcome> {
        Box::pin(async move { self.produce(&message, &may_send).await.unwrap_or_else(|failure| failure) })
    }

    fn check(&self) -> PortFuture<'_, Result<String, AttemptOutcome>> {
        Box::pin(self.topic.check())
    }
}

impl Producer {
    async fn produce(&self, message: &Message, may_send: &MaySend) -> Result<AttemptOutcome, AttemptOutcome> {
        // Kafka keeps order only within a partition.
        let ordering_key = message.order.as_ref().map(|order| &order.key).or(message.record_key.as_ref());
        let key = match ordering_key.filter(|_| self.has_default_key) {
            Some(key) => key.clone(),
            None => self.key.render(&message.event, |_| Ok(()))?,
        };
        let (seen, kept) = self.metadata.current();
        if let Some((metadata, age_ms)) = kept.filter(|(_, age_ms)| *age_ms < METADATA_AGE_LIMIT_MS)
            && let Ok((partition, leader)) = self.leader_of(&key, &metadata)
        {
            // Kafka soon replaces a leader that does not answer.
            let is_doubtful = self.stalls.has_timed_out(&leader.name);
            if is_doubtful || age_ms >= METADATA_RENEW_MS {
                self.metadata.renew_in_background(seen, || self.read_metadata());
            }
            if !is_doubtful || age_ms < 3 * SILENCE_MS {
                let entry = Entry::new(partition, key.clone(), message, self.topic.clock.wall());
                let outcome = self.write(&leader, entry, may_send).await;
                // Leaders move whenever a broker restarts. That alone should not cost an attempt.
                if !errors::may_have_moved(&outcome) {
                    return Ok(outcome);
                }
            }
        }
        let metadata = self.metadata.renew(seen, || self.read_metadata()).await?;
        let (partition, leader) = self.leader_of(&key, &metadata)?;
        Ok(self.write(&leader, Entry::new(partition, key, message, self.topic.clock.wall()), may_send).await)
    }

    fn read_metadata(&self) -> Renewal<Metadata> {
        let topic = Arc::clone(&self.topic);
        Box::pin(async move { topic.read_metadata(false).await })
    }

    /// Returns the partition of a key, and its leader.
    fn leader_of(&self, key: &str, metadata: &Metadata) -> Result<(usize, Arc<Leader>), AttemptOutcome> {
        let partition = records::partition(key, metadata.leaders.len());
        let (id, address) =
            metadata.leader(partition).ok_or_else(|| errors::no_leader(self.topic.name.as_str(), partition))?;
        let leads_all = metadata.leaders.iter().all(|other| *other == id);
        let mut leaders = self.leaders.lock();
        if let Some(leader) = leaders.get(address).filter(|leader| leader.leads_all == leads_all) {
            return Ok((partition, Arc::clone(leader)));
        }
        if leaders.len() >= KEPT_LIMIT_LEADERS {
            leaders.retain(|_, leader| Arc::strong_count(leader) > 1);
        }
        let writer = Arc::new(Writer::new(Arc::clone(&self.topic), address.clone()));
        let share = if leads_all { usize::MAX } else { (SENT_LIMIT_RECORDS / self.limits.concurrent).max(1) };
        let batcher =
            Batcher::new(writer, CallLimits { batch_events: self.limits.batch_events.min(share), ..self.limits });
        let leader = Arc::new(Leader { name: address.to_string().into(), leads_all, batcher });
        leaders.insert(address.clone(), Arc::clone(&leader));
        Ok((partition, leader))
    }

    async fn write(&self, leader: &Leader, entry: Entry, may_send: &MaySend) -> AttemptOutcome {
        let sent = async {
            let open = self.stalls.admit(&leader.name)?;
            let sent = leader.batcher.send_unless(entry, Arc::clone(may_send), || open.refused()).await;
            let outcome = sent.map_err(|(_, refusal)| refusal)?;
            match outcome {
                AttemptOutcome::Failed { code: DeadLetterCode::Timeout, .. } => open.timed_out(),
                AttemptOutcome::Postponed { .. } => {}
                _ => open.answered(),
            }
            Ok::<_, AttemptOutcome>(outcome)
        };
        sent.await.unwrap_or_else(|refusal| {
            self.metadata.renew_in_background(self.metadata.current().0, || self.read_metadata());
            refusal
        })
    }
}
