//! Test harness: several transports on loopback, each with a certificate and a handler that records calls.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use futures_util::{StreamExt, future, stream};
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::sync::{oneshot, watch};

use bascule_api::peer::v1::append_answer::Result as Appended;
use bascule_api::peer::v1::{
    AppendAnswer, AppendRequest, GreetAnswer, GreetRequest, HandOverAnswer, HandOverRequest, JoinAnswer, JoinRequest,
    LogId, Matched, ReadIndexAnswer, ReadIndexRequest, SnapshotAnswer, SnapshotPart, TransferAnswer, TransferRequest,
    Vote, VoteAnswer, VoteRequest,
};
use bascule_model::ambient::{Clock, Entropy, NoEntropy, PortFuture, Spawn, TaskKind};
use bascule_model::id::ClusterId;
use bascule_model::time::{BootMillis, Millis};
use bascule_model::uid::{GroupId, NodeId};
use bascule_pki::authority::{Authority, IssuedCert, Validity};
use bascule_pki::peering::PeerTls;
use bascule_pki::{TlsSource, inventory, node};
use bascule_statemachine::ports::propose::{ControlChange, ProposeError};
use bascule_statemachine::ports::query::forwarded::{ForwardedQuery, QueryResponse};
use bascule_statemachine::shard::reply::Reply;

use crate::peers::{AskResult, ControlResult, PeerError, PeerStream, Peers, ShardProposal, ShardResult};
use crate::transport::admission::{Admission, JoinRefusal};
use crate::transport::connections::{ConnectionPorts, PeerConnections, PeerDirectory};
use crate::transport::service::{Options, Service};

mod access;
mod calls;
mod snapshots;

const NOW_S: i64 = 1_900_000_000;
const LONG: Validity = Validity { not_before_unix_s: NOW_S - 86_400, not_after_unix_s: NOW_S + 86_400 };
const CLUSTER: ClusterId = ClusterId([7; 16]);
/// A timeout far longer than any test step needs.
const TIMEOUT: Duration = Duration::from_secs(20);

/// A fixed wall clock with a running boot clock.
struct Time(Instant);

impl Clock for Time {
    fn wall(&self) -> Millis {
        Millis(NOW_S as u64 * 1_000)
    }
    fn boot(&self) -> BootMillis {
        BootMillis(10_000 + self.0.elapsed().as_millis() as u64)
    }
}

fn time() -> Arc<dyn Clock> {
    Arc::new(Time(Instant::now()))
}

struct TestEntropy;

impl Entropy for TestEntropy {
    fn fill(&self, buffer: &mut [u8]) -> Result<(), NoEntropy> {
        buffer.fill(0x55);
        Ok(())
    }
}

struct Tasks;

impl Spawn for Tasks {
    fn spawn(&self, _: TaskKind, work: PortFuture<'static, ()>) {
        tokio::spawn(work);
    }
    fn block(&self, _: TaskKind, work: Box<dyn FnOnce() + Send>) {
        tokio::task::spawn_blocking(work);
    }
}

/// Special terms that select how the handler responds to a vote.
const REFUSED: u64 = 1_001;
const BROKEN: u64 = 1_002;
const HANGS: u64 = 1_003;
const WAITS: u64 = 1_004;

/// A handler that records each call and its caller.
#[derive(Default)]
struct RecordingPeer {
    heard: Mutex<Vec<(NodeId, String)>>,
    /// Number of calls currently hanging.
    hanging: AtomicUsize,
    /// Number of open append streams.
    open: AtomicUsize,
    /// If set, append requests are never read.
    deaf: bool,
    /// If set, `append` does not return, as if it waited for the first request.
    waits_for_request: bool,
    /// Number of snapshots started.
    snapshots_begun: AtomicUsize,
    snapshots_go: watch::Sender<bool>,
    /// Ends the wait of the votes with the term `WAITS`.
    votes_go: tokio::sync::Notify,
}

impl RecordingPeer {
    fn note(&self, peer: NodeId, what: impl Into<String>) {
        self.heard.lock().push((peer, what.into()));
    }

    fn heard(&self) -> Vec<(NodeId, String)> {
        self.heard.lock().clone()
    }
}

/// Increments a counter until dropped.
struct Counted(Arc<RecordingPeer>, fn(&RecordingPeer) -> &AtomicUsize);

impl Counted {
    fn new(memory: &Arc<RecordingPeer>, which: fn(&RecordingPeer) -> &AtomicUsize) -> Self {
        which(memory).fetch_add(1, Ordering::SeqCst);
        Self(Arc::clone(memory), which)
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        (self.1)(&self.0).fetch_sub(1, Ordering::SeqCst);
    }
}

struct Inner(Arc<RecordingPeer>);

fn matched(group: u32, index: u64) -> AppendAnswer {
    let last = Some(LogId { term: u64::from(group), index });
    AppendAnswer { result: Some(Appended::Matched(Matched { last })) }
}

fn refused<T: Send + 'static>(peer: NodeId) -> PortFuture<'static, Result<T, PeerError>> {
    Box::pin(future::ready(Err(PeerError::Refused { peer, why: "not here".to_owned() })))
}

impl Peers for Inner {
    fn append(
        &self,
        peer: NodeId,
        requests: PeerStream<AppendRequest>,
    ) -> PortFuture<'_, Result<PeerStream<Result<AppendAnswer, PeerError>>, PeerError>> {
        self.0.note(peer, "append");
        let open = Counted::new(&self.0, |memory| &memory.open);
        let answers: PeerStream<Result<AppendAnswer, PeerError>> = if self.0.deaf {
            Box::pin(stream::once(async move {
                let _kept = (requests, open);
                future::pending().await
            }))
        } else {
            let memory = Arc::clone(&self.0);
            Box::pin(requests.map(move |request| {
                let _ = &open;
                let index = request.previous.as_ref().map_or(0, |id| id.index);
                memory.note(peer, format!("{}/{index}", request.group));
                Ok(matched(request.group, index))
            }))
        };
        Box::pin(async move {
            if self.0.waits_for_request {
                future::pending::<()>().await;
            }
            Ok(answers)
        })
    }

    fn vote(&self, peer: NodeId, request: VoteRequest) -> PortFuture<'_, Result<VoteAnswer, PeerError>> {
        let term = request.vote.as_ref().map_or(0, |vote| vote.term);
        self.0.note(peer, format!("vote {term}"));
        Box::pin(async move {
            match term {
                REFUSED => Err(PeerError::Refused { peer, why: "no such group".to_owned() }),
                BROKEN => Err(PeerError::Broken { peer, why: "half done".to_owned() }),
                HANGS => {
                    let _counted = Counted::new(&self.0, |memory| &memory.hanging);
                    future::pending().await
                }
                WAITS => {
                    let _counted = Counted::new(&self.0, |memory| &memory.hanging);
                    self.0.votes_go.notified().await;
                    Ok(VoteAnswer::default())
                }
                _ => Ok(VoteAnswer { vote: request.vote, granted: true, ..VoteAnswer::default() }),
            }
        })
    }

    fn snapshot(
        &self,
        peer: NodeId,
        mut parts: PeerStream<Result<SnapshotPart, PeerError>>,
    ) -> PortFuture<'_, Result<SnapshotAnswer, PeerError>> {
        Box::pin(async move {
            self.0.snapshots_begun.fetch_add(1, Ordering::SeqCst);
            let mut bytes = 0;
            while let Some(part) = parts.next().await {
                match part {
                    Ok(part) => bytes += part.chunk.len(),
                    Err(error) => {
                        self.0.note(peer, "a snapshot broke");
                        return Err(error);
                    }
                }
            }
            let _ = self.0.snapshots_go.subscribe().wait_for(|go| *go).await;
            self.0.note(peer, format!("a snapshot of {bytes} bytes"));
            Ok(SnapshotAnswer { vote: None, missing: None })
        })
    }

    fn transfer(&self, peer: NodeId, _: TransferRequest) -> PortFuture<'_, Result<TransferAnswer, PeerError>> {
        self.0.note(peer, "transfer");
        refused(peer)
    }

    fn heartbeat(&self, peer: NodeId, request: GreetRequest) -> PortFuture<'_, Result<GreetAnswer, PeerError>> {
        self.0.note(peer, format!("greet of {}", request.node));
        Box::pin(future::ready(Ok(GreetAnswer { node: request.node, ..GreetAnswer::default() })))
    }

    fn propose_control(&self, peer: NodeId, change: ControlChange) -> PortFuture<'_, Result<ControlResult, PeerError>> {
        self.0.note(peer, format!("change {}", change.record.len()));
        Box::pin(future::ready(Ok(Err(ProposeError::NotLeading { group: GroupId::CONTROL, leader: Some(peer) }))))
    }

    fn propose_shard(&self, peer: NodeId, proposal: ShardProposal) -> PortFuture<'_, Result<ShardResult, PeerError>> {
        self.0.note(peer, format!("propose {}", proposal.commands.len()));
        Box::pin(future::ready(Ok(Ok(vec![Reply::Deposed; proposal.commands.len()]))))
    }

    fn read_index(&self, peer: NodeId, _: ReadIndexRequest) -> PortFuture<'_, Result<ReadIndexAnswer, PeerError>> {
        self.0.note(peer, "read index");
        Box::pin(future::ready(Ok(ReadIndexAnswer { index: 7, leader: 0 })))
    }

    fn ask(&self, peer: NodeId, query: ForwardedQuery) -> PortFuture<'_, Result<AskResult, PeerError>> {
        self.0.note(peer, "ask");
        if matches!(query, ForwardedQuery::Visible { .. } | ForwardedQuery::Depth { .. }) {
            return Box::pin(future::pending());
        }
        Box::pin(future::ready(Ok(Ok(QueryResponse::Groups(vec![GroupId(3)])))))
    }

    fn hand_over(&self, peer: NodeId, _: HandOverRequest) -> PortFuture<'_, Result<HandOverAnswer, PeerError>> {
        self.0.note(peer, "hand over");
        refused(peer)
    }
}

/// Admits any node that presents the right secret.
struct TestAdmission;

const SECRET: &[u8] = b"sesame";

impl Admission for TestAdmission {
    fn admit(&self, request: JoinRequest, _: std::net::IpAddr) -> PortFuture<'_, Result<JoinAnswer, JoinRefusal>> {
        let answer = match (&request.token_secret[..], request.zone.as_str()) {
            (SECRET, "") => Err(JoinRefusal::Invalid { why: "no zone".to_owned() }),
            (SECRET, "busy") => Err(JoinRefusal::Unavailable { why: "no leader".to_owned() }),
            (SECRET, _) => Ok(JoinAnswer { node: 5, ..JoinAnswer::default() }),
            _ => Err(JoinRefusal::Denied),
        };
        Box::pin(future::ready(answer))
    }
}

/// The recorded addresses of nodes.
#[derive(Clone, Default)]
struct AddressBook(Arc<Mutex<BTreeMap<NodeId, String>>>);

/// A directory with a stale address for every node, in addition to its current one.
struct StaleDirectory {
    old: String,
    new: AddressBook,
}

impl PeerDirectory for AddressBook {
    fn addresses(&self, peer: NodeId) -> Vec<String> {
        self.0.lock().get(&peer).cloned().into_iter().collect()
    }
}

impl PeerDirectory for StaleDirectory {
    fn addresses(&self, peer: NodeId) -> Vec<String> {
        [self.old.clone()].into_iter().chain(self.new.addresses(peer)).collect()
    }
}

/// A test cluster's CA and addresses.
struct World {
    authority: Authority,
    book: AddressBook,
}

impl World {
    fn new() -> Self {
        Self { authority: Authority::create("test", LONG, [1; 16]).unwrap(), book: AddressBook::default() }
    }

    fn issued(&self, number: u64) -> IssuedCert {
        let leaf = node::leaf(CLUSTER, NodeId(number), &[]).unwrap();
        self.authority.issue(&leaf, LONG, [number as u8; 16]).unwrap()
    }

    fn source(&self, own: IssuedCert) -> TlsSource {
        let authorities = self.authority.certificate_pem().to_owned();
        TlsSource::Pem { chain: own.certificate_pem, key: own.key, authorities, crls: Vec::new() }
    }

    fn tls(&self, number: u64) -> Arc<PeerTls> {
        Arc::new(PeerTls::load(CLUSTER, self.source(self.issued(number)), time()).unwrap())
    }

    /// Creates a revocation list that contains this certificate.
    fn list(&self, revoked: &IssuedCert) -> String {
        let serial = inventory::parse_pem(&revoked.certificate_pem).unwrap()[0].serial.clone();
        self.authority.revocation_list(&[serial], 1, LONG).unwrap()
    }

    /// Starts a node's listener.
    async fn listens(&self, number: u64, memory: RecordingPeer) -> Listening {
        self.listens_with(number, memory, self.tls(number)).await
    }

    async fn listens_with(&self, number: u64, memory: RecordingPeer, tls: Arc<PeerTls>) -> Listening {
        let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = socket.local_addr().unwrap().to_string();
        self.book.0.lock().insert(NodeId(number), address.clone());
        let (memory, strangers) = (Arc::new(memory), Arc::new(Mutex::new(BTreeSet::new())));
        let outside = Arc::clone(&strangers);
        let service = Service::new(Options {
            socket,
            tls: Arc::clone(&tls),
            peers: Arc::new(Inner(Arc::clone(&memory))),
            key_files: None,
            admission: Arc::new(TestAdmission),
            is_member: Arc::new(move |node| !outside.lock().contains(&node)),
            spawn: Arc::new(Tasks),
            clock: time(),
        });
        let (stop, stopped) = watch::channel(false);
        let running = tokio::spawn(service.run(stopped));
        Listening { address, memory, strangers, tls, stop, running }
    }

    /// Creates a node's outgoing transport.
    fn calls(&self, tls: Arc<PeerTls>) -> Arc<PeerConnections> {
        self.calls_by(tls, Arc::new(self.book.clone()))
    }

    fn calls_by(&self, tls: Arc<PeerTls>, directory: Arc<dyn PeerDirectory>) -> Arc<PeerConnections> {
        PeerConnections::new(ConnectionPorts {
            tls,
            directory,
            spawn: Arc::new(Tasks),
            clock: time(),
            entropy: Arc::new(TestEntropy),
        })
    }
}

struct Listening {
    address: String,
    memory: Arc<RecordingPeer>,
    strangers: Arc<Mutex<BTreeSet<NodeId>>>,
    tls: Arc<PeerTls>,
    stop: watch::Sender<bool>,
    running: tokio::task::JoinHandle<()>,
}

impl Listening {
    async fn stops(self) {
        self.stop.send_replace(true);
        tokio::time::timeout(TIMEOUT, self.running).await.unwrap().unwrap();
    }
}

/// Waits until the condition is true.
async fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let waiting = async {
        while !holds() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    assert!(tokio::time::timeout(TIMEOUT, waiting).await.is_ok(), "never: {what}");
}

async fn soon<T>(what: &str, work: impl Future<Output = T>) -> T {
    match tokio::time::timeout(TIMEOUT, work).await {
        Ok(done) => done,
        Err(_) => panic!("never: {what}"),
    }
}

fn vote(term: u64) -> VoteRequest {
    VoteRequest { group: 1, vote: Some(Vote { term, node: 2, committed: false }), ..VoteRequest::default() }
}

fn append(group: u32, index: u64, payload: usize) -> AppendRequest {
    use bascule_api::peer::v1::Entry;
    let id = Some(LogId { term: 1, index });
    let entries = (payload > 0).then(|| Entry { id, payload: vec![7; payload].into(), clear: true });
    AppendRequest { group, previous: id, entries: entries.into_iter().collect(), ..AppendRequest::default() }
}
