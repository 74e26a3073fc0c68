//! Runs one seed: forms a cluster, injects faults under load, heals it, and checks the invariants.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::io::Write;
use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Once};
use std::time::Duration;

use bytes::Bytes;
use tokio::task::JoinHandle;

use bascule_keyring::secret::KeyId;
use bascule_model::uid::{GroupId, NodeId, Sequence, Uid};
use bascule_replication::groups::Formation;
use bascule_replication::runtime;
use bascule_statemachine::codec::control::{AdmitFirst, Command, DataKey, Init, Kind, NodeState, Quotas};
use bascule_statemachine::control::reply::Outcome;
use bascule_statemachine::control::state;
use bascule_statemachine::ports::propose::{ControlChange, Propose};
use bascule_statemachine::shard::read;

use super::changes::{FIFO_QUEUES, FifoStep, KEYS, Observations, fifo_queue};
use super::clients::{Client, QUEUE};
use super::clock::{NodeClock, Time};
use super::delivery_worker::{ORDERED_TARGETS, Receiver};
use super::history::{Acked, History};
use super::injected_faults::InjectedBug;
use super::invariants;
use super::nemesis::{CALM, Fault, Nemesis, facts, groups};
use super::network::Network;
use super::node::{CLUSTER, LeaderHistory, Node, SimEnv};
use super::rng::SimRng;
use super::stalls::{self, StagedStall};

/// Without an injected bug, the multiples of this seed also put events with ordering keys. No regression seed from
/// before that workload is one, so those keep their runs.
pub(crate) const ORDERED_SEED: u64 = 6;
/// The same for changes of rules over a backlog, FIFO queues, and faults of single links.
pub(crate) const CHANGES_SEED: u64 = 7;
/// The same for a growth under ordered puts, except in the seeds with changes.
pub(crate) const GROWTH_SEED: u64 = 11;

/// The parameters derived from a seed.
#[derive(Debug, Clone)]
pub(crate) struct SimParameters {
    pub(crate) seed: u64,
    pub(crate) bug: InjectedBug,
    pub(crate) nodes: u64,
    pub(crate) shards: u32,
    /// The shard groups that are added under load.
    pub(crate) added_shards: u32,
    pub(crate) faults: usize,
    pub(crate) membership: bool,
    /// Whether faults may overlap.
    pub(crate) overlap: bool,
    pub(crate) calls: usize,
    pub(crate) puts: usize,
    /// The number of ordering keys. Each has one producer.
    pub(crate) keys: u8,
    /// Whether the workloads of `changes` and `reach` run.
    pub(crate) has_changes: bool,
    /// If set, this takes the place of the random faults.
    pub(crate) stall: Option<StagedStall>,
}

impl SimParameters {
    pub(crate) fn of(seed: u64, bug: InjectedBug) -> Self {
        let rng = SimRng::new(seed ^ 0x5eed);
        let is_ordered = match bug {
            InjectedBug::Nothing => seed.is_multiple_of(ORDERED_SEED),
            InjectedBug::EarlyPromotion | InjectedBug::FallbackGroup | InjectedBug::TokenBeforeCommit => true,
            _ => false,
        };
        let has_changes = match bug {
            InjectedBug::Nothing => seed.is_multiple_of(CHANGES_SEED),
            InjectedBug::DroppedBacklog | InjectedBug::OrderPerTarget => true,
            InjectedBug::UnorderedBacklog | InjectedBug::UnreachableIsEmpty => true,
            _ => false,
        };
        let grows = bug == InjectedBug::EarlyHandOver
            || (bug == InjectedBug::Nothing && seed.is_multiple_of(GROWTH_SEED) && !has_changes);
        let (keys, least_shards) = if grows {
            (6, 1)
        } else if is_ordered {
            (3, 2)
        } else {
            (0, 1)
        };
        Self {
            seed,
            bug,
            nodes: if rng.per_mille(200) { 5 } else { 3 },
            shards: u32::try_from(rng.within(least_shards, 3)).unwrap(),
            added_shards: if grows { 2 } else { 0 },
            faults: usize::try_from(rng.within(5, 11)).unwrap(),
            membership: rng.per_mille(250),
            overlap: rng.per_mille(500),
            calls: 40,
            puts: 40,
            keys,
            has_changes,
            stall: None,
        }
    }
}

/// The result of a simulation.
#[derive(Debug)]
pub(crate) struct Report {
    pub(crate) shape: SimParameters,
    pub(crate) faults: Vec<Fault>,
    pub(crate) operations: usize,
    pub(crate) delivered: usize,
    /// Deliveries of events with a key to ordered targets.
    pub(crate) delivered_in_order: usize,
    /// Events with a key that were answered more than once.
    pub(crate) repeated: usize,
    /// Events with a key that an added group has stored.
    pub(crate) moved: usize,
    /// The messages that were deleted from FIFO queues.
    pub(crate) fifo_messages: usize,
    /// Whether a node has said that it cannot reach a group.
    pub(crate) had_unreachable_group: bool,
    pub(crate) simulated_ms: u64,
    pub(crate) hash: String,
    pub(crate) lines: Vec<String>,
    pub(crate) wrong: Vec<String>,
}

impl Report {
    /// Creates an empty report for a seed that panicked.
    fn nothing(shape: SimParameters) -> Self {
        Self {
            shape,
            faults: Vec::new(),
            operations: 0,
            delivered: 0,
            delivered_in_order: 0,
            repeated: 0,
            moved: 0,
            fifo_messages: 0,
            had_unreachable_group: false,
            simulated_ms: 0,
            hash: String::new(),
            lines: Vec::new(),
            wrong: vec!["it ended early".to_owned()],
        }
    }
}

/// The simulation state that the invariants check.
pub(crate) struct SimState {
    pub(crate) history: History,
    pub(crate) env: SimEnv,
    pub(crate) client: Client,
    pub(crate) receiver: Receiver,
    pub(crate) observed: Observations,
}

/// How long the cluster may take to recover after healing.
const HEALING_LIMIT_MS: u64 = 60_000;

/// Minimum operations for a seed without an injected bug.
const LEAST_OPERATIONS: usize = 200;
const LEAST_FAULTS: usize = 5;

thread_local! {
    /// Messages of the panics during this thread's current seed. A panic in a task would otherwise go unnoticed.
    static PANICS: RefCell<Option<Vec<String>>> = const { RefCell::new(None) };
}

static HOOK: Once = Once::new();

/// Installs a hook that collects panics for the seed's report.
fn keep_panics() {
    HOOK.call_once(|| {
        let before = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            let kept = PANICS.with_borrow_mut(|panics| {
                panics.as_mut().map(|panics| panics.push(panic.to_string().replace('\n', " "))).is_some()
            });
            if !kept {
                before(panic);
            }
        }));
    });
    PANICS.set(Some(Vec::new()));
}

/// Runs a seed on this thread, independently of other threads. Panics count as violations.
pub(crate) fn simulate(seed: u64, bug: InjectedBug) -> Report {
    simulate_with(SimParameters::of(seed, bug))
}

/// Like [`simulate`], with chosen parameters.
pub(crate) fn simulate_with(shape: SimParameters) -> Report {
    let (seed, bug) = (shape.seed, shape.bug);
    keep_panics();
    runtime::seed_thread(seed);
    let tokio = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    let played = std::panic::catch_unwind(AssertUnwindSafe(|| tokio.block_on(play(shape.clone()))));
    // Dropping the remaining tasks may panic too.
    drop(tokio);
    let panics = PANICS.take().unwrap_or_default();
    let mut report = played.unwrap_or_else(|_| Report::nothing(shape));
    report.wrong.extend(panics);
    if bug == InjectedBug::Nothing && report.shape.stall.is_none() && report.wrong.is_empty() {
        report.wrong.extend(too_little(&report));
    }
    report
}

/// Reports a seed that exercised too few operations or faults to be meaningful.
fn too_little(report: &Report) -> Option<String> {
    let (operations, faults) = (report.operations, report.faults.len());
    (operations < LEAST_OPERATIONS || faults < LEAST_FAULTS).then(|| {
        format!("`{operations}` operations and `{faults}` faults, the least are {LEAST_OPERATIONS} and {LEAST_FAULTS}")
    })
}

async fn play(shape: SimParameters) -> Report {
    let time = Time::begin();
    let rng = SimRng::new(shape.seed);
    let network = Network::new(rng.fork(), CALM, shape.bug);
    let receiver = Receiver::default();
    let shards: Vec<GroupId> = (1..=shape.shards).map(GroupId).collect();
    let env = SimEnv {
        time,
        rng: rng.fork(),
        network,
        copies: Arc::default(),
        receiver: receiver.clone(),
        shards: (1..=shape.shards + shape.added_shards).map(GroupId).collect(),
        first_shards: shards.clone(),
        bug: shape.bug,
        leads: Arc::new(LeaderHistory::default()),
        has_changes: shape.has_changes,
        reach: Arc::default(),
    };
    let history = History::new(time);
    let client = Client {
        number: 0,
        nodes: Arc::default(),
        rng: rng.fork(),
        history: history.clone(),
        shards,
        bug: shape.bug,
        over: Arc::new(AtomicBool::new(false)),
        // In the other seeds, archiving begins while a flush waits.
        archiving: Arc::new(AtomicBool::new(rng.per_mille(500))),
    };
    let nemesis = Nemesis { client: client.clone(), env: env.clone(), rng: rng.fork(), time, faults: Vec::new() };
    let sim = SimState { history, env, client, receiver, observed: Observations::default() };
    let mut wrong = Vec::new();
    let mut faults = Vec::new();
    let formed = form(&sim, nemesis, shape.nodes).await;
    match formed {
        Ok(mut nemesis) => {
            wrong.extend(run_workload(&sim, &mut nemesis, &shape).await);
            faults = nemesis.faults;
        }
        Err(why) => wrong.push(why),
    }
    let ordered = sim.history.ordered_puts();
    let mut in_order = sim.receiver.all();
    in_order.retain(|it| ORDERED_TARGETS.contains(&it.target) && ordered.iter().any(|put| put.ids.contains(&it.event)));
    let fifo_messages = sim.observed.lock().steps.iter().filter(|(_, _, step)| *step == FifoStep::Deleted).count();
    let had_unreachable_group = !sim.env.reach.unreachable.lock().is_empty();
    // A running node and the network refer to each other, so a long campaign would run out of memory.
    sim.client.nodes.lock().iter_mut().for_each(Node::crash);
    Report {
        faults,
        fifo_messages,
        had_unreachable_group,
        operations: sim.history.operations(),
        delivered: sim.receiver.all().len(),
        delivered_in_order: in_order.len(),
        repeated: ordered.iter().filter(|put| put.answers.len() > 1).count(),
        moved: ordered
            .iter()
            .filter(|put| matches!(put.answers.last(), Some((_, Acked::Yes(group, _))) if group.0 > shape.shards))
            .count(),
        simulated_ms: time.ms(),
        hash: sim.history.hash(),
        lines: sim.history.lines(),
        wrong,
        shape,
    }
}

/// Forms a cluster and waits until every group has all its voters.
async fn form(sim: &SimState, nemesis: Nemesis, nodes: u64) -> Result<Nemesis, String> {
    let mut first = Node::new(NodeId(1), &sim.env, NodeClock::new(sim.env.time, 0, 0));
    first.start(Formation::Initialized).await?;
    sim.client.nodes.lock().push(first);
    let init = Init {
        cluster_id: Bytes::copy_from_slice(&CLUSTER.0),
        incarnation: 7,
        partition: "aws".to_owned(),
        region: "us-east-1".to_owned(),
        groups: sim.env.first_shards.iter().map(|group| group.0).collect(),
        quotas: Some(Quotas {
            account_buses: 100,
            bus_rules: 100,
            rule_targets: 100,
            account_connections: 100,
            account_destinations: 100,
            account_queues: 100,
            pattern_chars: 100,
        }),
        data_key: Some(DataKey {
            key_id: KeyId::from_random([200; 12]).as_bytes().to_vec().into(),
            wrapped: Bytes::from_static(b"w"),
        }),
        organization: None,
        first: Some(Box::new(AdmitFirst { node: 1, zone: "a".to_owned(), facts: Some(facts("n1")) })),
        level: sim.env.bug.level(),
    };
    let reached = sim.client.reach().ok_or("nobody is up")?;
    let command = Command { kind: Some(Kind::Init(init)), ..Command::default() };
    let change = ControlChange { command, record: Bytes::new(), only_in_term: None };
    let answer = reached.groups.control(change).await.map_err(|error| error.to_string())?;
    if !matches!(answer.outcome, Outcome::Done(_)) {
        return Err(format!("the cluster was not formed: {answer:?}"));
    }
    for _ in 1..nodes {
        nemesis.join().await.map_err(|why| format!("a node could not join: {why}"))?;
    }
    until(sim, HEALING_LIMIT_MS, || unformed(sim, &sim.env.first_shards)).await?;
    Ok(nemesis)
}

/// Runs load and faults, lets the cluster recover, and checks the invariants.
async fn run_workload(sim: &SimState, nemesis: &mut Nemesis, shape: &SimParameters) -> Vec<String> {
    let mut clients = if shape.has_changes { start_changes(sim).await } else { Vec::new() };
    for number in 0..5 {
        let client = Client { number, rng: sim.client.rng.fork(), ..sim.client.clone() };
        clients.push(match number {
            0..3 => tokio::spawn(client.manage_queues(shape.calls)),
            _ => tokio::spawn(client.produce(shape.puts)),
        });
    }
    for key in 1..=shape.keys {
        let producer = Client { number: 10 + u64::from(key), rng: sim.client.rng.fork(), ..sim.client.clone() };
        clients.push(tokio::spawn(producer.produce_in_order(key, shape.added_shards > 0)));
    }
    if shape.added_shards > 0 {
        let operator = Client { rng: sim.client.rng.fork(), ..sim.client.clone() };
        tokio::spawn(operator.grow(shape.shards + shape.added_shards));
    }
    let consumer = Client { number: 9, rng: sim.client.rng.fork(), ..sim.client.clone() };
    let consumer = tokio::spawn(consumer.consume(sim.env.shards.clone()));
    let mut wrong = Vec::new();
    if let Some(stall) = &shape.stall {
        wrong = stalls::stage(sim, stall).await;
    } else if let Err(error) = nemesis.run(shape.faults, shape.membership, shape.overlap).await {
        return vec![format!("a fault ended early: {error}")];
    }
    for client in clients {
        if let Err(error) = client.await {
            return vec![format!("a client ended early: {error}")];
        }
    }
    nemesis.heal().await;
    sim.history.line("healed");
    let rested = until(sim, HEALING_LIMIT_MS, || unformed(sim, &sim.env.shards).or_else(|| unsettled(sim))).await;
    wrong.extend(rested.err().map(|why| format!("I10: {why}")));
    sim.client.over.store(true, Ordering::Release);
    let _ = consumer.await;
    if wrong.is_empty() {
        // Let in-flight replication and leadership transfers finish.
        tokio::time::sleep(Duration::from_secs(3)).await;
        let whole = || unformed(sim, &sim.env.shards).or_else(|| invariants::behind(sim));
        let formed = until(sim, HEALING_LIMIT_MS, whole).await;
        wrong.extend(formed.err().map(|why| format!("I10: {why}")));
    }
    for came in sim.receiver.all() {
        sim.history.line(&format!("{came:?}"));
    }
    wrong.extend(invariants::all(sim));
    wrong
}

/// Starts the workload of `changes`, and returns its clients that end by themselves.
async fn start_changes(sim: &SimState) -> Vec<JoinHandle<()>> {
    let client = || Client { rng: sim.client.rng.fork(), ..sim.client.clone() };
    sim.client.fill_watched_queue(&sim.env.reach).await;
    sim.client.create_rules().await;
    tokio::spawn(client().consume_in_order(Arc::clone(&sim.observed)));
    let producers = KEYS.map(|key| tokio::spawn(client().produce_for_rules(key, Arc::clone(&sim.observed))));
    producers.into_iter().chain([tokio::spawn(client().change_rules())]).collect()
}

/// Polls until `left` returns `None`.
async fn until(sim: &SimState, limit_ms: u64, mut left: impl FnMut() -> Option<String>) -> Result<(), String> {
    let began = sim.env.time.ms();
    loop {
        let Some(why) = left() else { return Ok(()) };
        if std::env::var_os("BASCULE_SIMULATION_TRACE").is_some() {
            let _ = writeln!(std::io::stderr(), "{} waiting: {why}", sim.env.time.ms());
        }
        if sim.env.time.ms() - began > limit_ms {
            for node in sim.client.nodes.lock().iter() {
                let states = node.running.iter().flat_map(|running| running.groups.states());
                states.for_each(|state| sim.history.line(&format!("node {}: {state:?}", node.id.0)));
            }
            return Err(format!("after {limit_ms} ms {why}"));
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

/// Returns how the groups differ from the control group's desired placement, if they do.
fn unformed(sim: &SimState, shards: &[GroupId]) -> Option<String> {
    let nodes = sim.client.nodes.lock();
    let running: Vec<_> =
        nodes.iter().filter_map(|node| node.running.as_ref().map(|running| (node.id, running))).collect();
    let states: Vec<_> = running
        .iter()
        .flat_map(|(id, running)| running.groups.states().into_iter().map(|state| (*id, state)))
        .collect();
    let Some((control, _)) = states.iter().find(|(_, state)| state.group == 0 && state.leads) else {
        return Some("the control group has no leader".to_owned());
    };
    let control = *control;
    let rows = running.iter().find(|(id, _)| *id == control)?.1.rows.rows(GroupId::CONTROL);
    let state = state::all(&*rows).unwrap();
    if let Some(row) = state.nodes.values().find(|row| matches!(row.state(), NodeState::Joining | NodeState::Leaving)) {
        return Some(format!("node {} is {:?}", row.id, row.state()));
    }
    for group in groups(shards) {
        let Some((_, led)) = states.iter().find(|(_, state)| state.group == group.0 && state.leads) else {
            return Some(format!("{group} has no leader"));
        };
        let Some(wanted) = state.assignments.get(&group).and_then(|row| row.assignment.as_ref()) else {
            return Some(format!("{group} is not assigned"));
        };
        let is = |replica: &bascule_api::peer::v1::Replica| wanted.voters.contains(&replica.node) == replica.votes;
        let known = wanted.voters.iter().all(|node| led.replicas.iter().any(|replica| replica.node == *node));
        if !known || !led.replicas.iter().all(|replica| is(replica) && replica.caught_up) {
            return Some(format!("{group} should have {wanted:?} and has {:?}", led.replicas));
        }
    }
    None
}

/// Describes pending deliveries and messages, if there are any.
fn unsettled(sim: &SimState) -> Option<String> {
    let views: Vec<_> = sim.client.nodes.lock().iter().filter_map(|it| it.running.as_ref()?.views.current()).collect();
    let fifo = views.iter().flat_map(|view| FIFO_QUEUES.map(|name| fifo_queue(view, name))).flatten();
    let queues: BTreeSet<Uid> = fifo.map(|(queue, _)| queue).chain([Uid(QUEUE)]).collect();
    for group in &sim.env.shards {
        let rows = invariants::leaders_rows(sim, *group)?;
        let meta = read::meta(&*rows).unwrap();
        let lanes = read::lanes(&*rows, Uid(0), 10).unwrap();
        let owed = read::referenced(&*rows).unwrap().pop_first();
        if meta.watermark != meta.next_sequence || owed.is_some() {
            let refs = owed.map(|target| read::refs_of(&*rows, target, Sequence(0), 9).unwrap());
            let (at, next, now) = (meta.watermark, meta.next_sequence, meta.time_ms);
            return Some(format!(
                "{group}: the watermark is at {at} of {next}, at {now} {owed:?} has references {refs:?}, lanes {lanes:?}"
            ));
        }
        for queue in &queues {
            // If its body is missing, an invariant says so.
            if let Some(message) = read::first_message(&*rows, *queue).ok()? {
                return Some(format!("{group}: a message lies in queue {queue} since {}", message.enqueued().0));
            }
        }
    }
    None
}
