//! A fake Kafka cluster that demands a PLAIN login, or any token. It reads and writes with the protocol library.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;

use anyhow::{Context as _, bail, ensure};
use bascule_api::v1::KafkaSaslMechanism;
use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::api_versions_response::ApiVersion;
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use kafka_protocol::messages::{
    ApiVersionsResponse, BrokerId, MetadataRequest, MetadataResponse, ProduceRequest, ProduceResponse, RequestHeader,
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use kafka_protocol::protocol::{Decodable, Encodable};
use kafka_protocol::records::RecordBatchDecoder;

use crate::Outcome;
use crate::peers::kafka::{PASSWORD, login, setup};
use crate::peers::{Arrival, Behaviour, Peer, Setup};

/// The largest batch of one partition.
pub const BATCH_LIMIT_BYTES: usize = 100_000;

/// The running brokers. They stop when this is dropped.
pub struct Cluster {
    /// Where each broker listens.
    pub listeners: Vec<SocketAddr>,
    state: Arc<Mutex<State>>,
}

/// What the brokers know. Tests may change it.
#[derive(Default)]
pub struct State {
    /// The address that each broker advertises.
    pub advertised: Vec<SocketAddr>,
    /// The broker that leads each partition.
    pub leaders: Vec<i32>,
    /// The highest version of Produce and Metadata that new connections are offered.
    pub highest_version: i16,
    /// Whether metadata claims two billion brokers.
    pub claims_huge_array: bool,
    /// The pause that each reply to Produce asks for.
    pub throttle_ms: i32,
    /// Each stored record, with its broker.
    pub records: Vec<(i32, Arrival)>,
    /// The first message of each OAUTHBEARER login.
    pub token_logins: Vec<String>,
    behaviour: Behaviour,
    is_stopped: bool,
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Cluster {
    /// Starts one broker for each address to advertise. Each leads two partitions.
    ///
    /// # Errors
    /// Fails if no port is free.
    pub fn start(advertised: &[SocketAddr]) -> Outcome<Self> {
        let ids = 0..i32::try_from(advertised.len())?;
        let leaders = ids.clone().chain(ids.clone()).collect();
        let state = State { advertised: advertised.to_vec(), leaders, highest_version: 12, ..State::default() };
        let mut cluster = Self { listeners: Vec::new(), state: Arc::new(Mutex::new(state)) };
        for id in ids {
            let (listener, state) = (TcpListener::bind("127.0.0.1:0")?, Arc::clone(&cluster.state));
            cluster.listeners.push(listener.local_addr()?);
            thread::spawn(move || {
                for client in listener.incoming().flatten().take_while(|_| !lock(&state).is_stopped) {
                    let state = Arc::clone(&state);
                    thread::spawn(move || serve(client, id, &state));
                }
            });
        }
        Ok(cluster)
    }

    /// Locks the state.
    pub fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }
}

impl Peer for Cluster {
    fn address(&self) -> SocketAddr {
        self.listeners[0]
    }

    fn setup(&self) -> Setup {
        setup(self.state().advertised[0], login(PASSWORD), KafkaSaslMechanism::Plain)
    }

    fn behave(&self, behaviour: Behaviour) -> Outcome {
        self.state().behaviour = behaviour;
        Ok(())
    }

    fn arrivals(&self) -> Outcome<Vec<Arrival>> {
        Ok(self.state().records.iter().map(|(_, arrival)| arrival.clone()).collect())
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.state().is_stopped = true;
        // This wakes the listeners.
        self.listeners.iter().for_each(|listener| drop(TcpStream::connect(listener)));
    }
}

fn serve(mut client: TcpStream, id: i32, state: &Mutex<State>) -> Outcome {
    let mut is_logged_in = false;
    loop {
        let mut length = [0; 4];
        client.read_exact(&mut length)?;
        ensure!(length[0] == 0, "this is no request");
        let mut request = vec![0; u32::from_be_bytes(length) as usize];
        client.read_exact(&mut request)?;
        let request = &mut Bytes::from(request);
        let header = RequestHeader::decode(request, 1)?;
        let (version, mut reply) = (header.request_api_version, BytesMut::new());
        reply.put_i32(header.correlation_id);
        let mut state = lock(state);
        ensure!(!state.is_stopped);
        match header.request_api_key {
            18 => state.versions().encode(&mut reply, version)?,
            17 => {
                let mechanism = SaslHandshakeRequest::decode(request, version)?.mechanism;
                let is_offered = ["PLAIN", "OAUTHBEARER"].contains(&mechanism.as_str());
                let answer = SaslHandshakeResponse::default().with_mechanisms(vec!["PLAIN".into()]);
                answer.with_error_code(if is_offered { 0 } else { 33 }).encode(&mut reply, version)?;
            }
            36 => {
                let given = SaslAuthenticateRequest::decode(request, version)?.auth_bytes;
                let text = String::from_utf8_lossy(&given).into_owned();
                let has_token = text.starts_with("n,,\x01auth=Bearer ");
                state.token_logins.extend(has_token.then(|| text.clone()));
                is_logged_in = has_token || text == format!("\0app\0{PASSWORD}");
                // A careless broker repeats the password.
                let answer = SaslAuthenticateResponse::default().with_error_message(Some(text.into()));
                answer.with_error_code(if is_logged_in { 0 } else { 58 }).encode(&mut reply, version)?;
            }
            _ if !is_logged_in => bail!("no login"),
            3 if state.claims_huge_array => reply.put_i64(i32::MAX.into()),
            3 => state.metadata(MetadataRequest::decode(request, version)?)?.encode(&mut reply, version)?,
            0 => state.produce(id, ProduceRequest::decode(request, version)?)?.encode(&mut reply, version)?,
            key => bail!("unknown request {key}"),
        }
        drop(state);
        client.write_all(&[&u32::try_from(reply.len())?.to_be_bytes()[..], &reply[..]].concat())?;
    }
}

impl State {
    fn versions(&self) -> ApiVersionsResponse {
        let apis = [(0, self.highest_version), (3, self.highest_version), (17, 1), (36, 0)];
        let apis = apis.map(|(key, highest)| ApiVersion::default().with_api_key(key).with_max_version(highest));
        ApiVersionsResponse::default().with_api_keys(apis.to_vec())
    }

    fn metadata(&self, request: MetadataRequest) -> Outcome<MetadataResponse> {
        ensure!(!request.allow_auto_topic_creation);
        let name = request.topics.and_then(|mut topics| topics.pop()?.name).context("no topic")?;
        let brokers = self.advertised.iter().zip(0..).map(|(address, id)| {
            let broker = MetadataResponseBroker::default().with_node_id(BrokerId(id));
            broker.with_host(address.ip().to_string().into()).with_port(address.port().into())
        });
        let partitions = self.leaders.iter().zip(0..).map(|(leader, index)| {
            let partition = MetadataResponsePartition::default().with_partition_index(index);
            partition.with_leader_id(BrokerId(*leader)).with_replica_nodes(vec![BrokerId(*leader)])
        });
        let topic = match name.as_str() {
            "events" => MetadataResponseTopic::default().with_partitions(partitions.collect()),
            _ => MetadataResponseTopic::default().with_error_code(3),
        };
        Ok(MetadataResponse::default().with_brokers(brokers.collect()).with_topics(vec![topic.with_name(Some(name))]))
    }

    fn produce(&mut self, id: i32, mut request: ProduceRequest) -> Outcome<ProduceResponse> {
        ensure!(request.acks == -1);
        let (topic, mut results) = (request.topic_data.pop().context("no topic")?, Vec::new());
        for partition in topic.partition_data {
            let mut batch = partition.records.context("no records")?;
            let error_code = match self.behaviour {
                _ if self.leaders.get(usize::try_from(partition.index)?) != Some(&id) => 6,
                _ if batch.len() > BATCH_LIMIT_BYTES => 10,
                Behaviour::Throttle => 89,
                Behaviour::Refuse => 87,
                Behaviour::Accept => 0,
            };
            let text = |bytes: &Option<Bytes>| bytes.as_ref().map(|it| String::from_utf8_lossy(it).into_owned());
            for record in RecordBatchDecoder::decode(&mut batch)?.records.into_iter().filter(|_| error_code == 0) {
                let header = |wanted: &str| text(record.headers.iter().find(|(name, _)| name.as_str() == wanted)?.1);
                let (deduplication_id, trace) = (header("bascule-delivery-id"), crate::peers::w3c_trace(header));
                let body = record.value.unwrap_or_default().to_vec();
                self.records.push((id, Arrival { body, key: text(&record.key), deduplication_id, trace }));
            }
            let result = PartitionProduceResponse::default().with_index(partition.index).with_error_code(error_code);
            results.push(result.with_error_message((error_code == 87).then(|| "refused".into())));
        }
        let topic = TopicProduceResponse::default().with_name(topic.name).with_partition_responses(results);
        Ok(ProduceResponse::default().with_responses(vec![topic]).with_throttle_time_ms(self.throttle_ms))
    }
}
