//! Tests the entrance, against the shard state machine.

mod validation;

use Transferred::{BelowFloor, Repeated, Stored, Unmatched};
use bascule_keyring::ordering::OrderingSecrets;
use bascule_keyring::secret::Secret;
use bascule_statemachine::codec::shard::{Kind, SendMessages};
use bytes::Bytes;
use opentelemetry::metrics::MeterProvider;
use opentelemetry::metrics::noop::NoopMeterProvider;
use parking_lot::Mutex;

use bascule_authz::EVENTS_SERVICE;
use bascule_authz::entrance::{Destination, Sender};
use bascule_authz::permit::Permit;
use bascule_model::ambient::{PortFuture, Spawn, TaskKind};
use bascule_model::id::ArrivalId;
use bascule_model::time::Millis;
use bascule_model::uid::{GroupId, NodeId, Uid};
use bascule_statemachine::codec::control::rows::{RuleRow, TargetRow};
use bascule_statemachine::codec::payload::Payload;
use bascule_statemachine::codec::{control, shard as shard_wire};
use bascule_statemachine::control::reply::Reply as ControlReply;
use bascule_statemachine::limits::COMMANDS_LIMIT_BYTES;
use bascule_statemachine::overlay::{InMemory, Overlay};
use bascule_statemachine::ports::disk_space::{DataDisk, DiskShortage};
use bascule_statemachine::ports::propose::{ControlChange, LedGroup, ProposeError};
use bascule_statemachine::shard::reply::Reply;
use bascule_statemachine::shard::{self, forward};

use super::*;
use crate::access_keys::tests::{ACCOUNT, FixedClock, KeyFixture};
use crate::event_tail::{TailItem, TailReceiver};

const BUS: Uid = Uid(1);

/// One shard group, which comes after those in `busy`.
#[derive(Default)]
struct Group {
    rows: Mutex<InMemory>,
    shortage: Mutex<Option<DiskShortage>>,
    /// Groups that refuse every command.
    busy: Mutex<Vec<GroupId>>,
}

impl Propose for Group {
    fn shard(
        &self,
        group: GroupId,
        _: Option<u64>,
        commands: Vec<shard_wire::Command>,
    ) -> PortFuture<'_, Result<Vec<Reply>, ProposeError>> {
        assert!(forward::write_commands(commands.clone()).len() <= COMMANDS_LIMIT_BYTES, "too large for an entry");
        if self.busy.lock().contains(&group) {
            return Box::pin(std::future::ready(Err(ProposeError::Busy { group, waiting_bytes: 1, limit_bytes: 1 })));
        }
        let mut rows = self.rows.lock();
        let mut overlay = Overlay::over(&*rows);
        let entry = shard_wire::Entry { time_ms: 1, only_in_term: 0, commands };
        let replies = shard::apply(&mut overlay, 1, &entry).unwrap().replies;
        let batch = overlay.into_batch();
        rows.write(batch);
        Box::pin(std::future::ready(Ok(replies)))
    }

    fn disk_shortage(&self, _: GroupId) -> Option<DiskShortage> {
        *self.shortage.lock()
    }

    fn control(&self, _: ControlChange) -> PortFuture<'_, Result<ControlReply, ProposeError>> {
        panic!("there is no control group")
    }

    fn dry_run(&self, change: ControlChange) -> PortFuture<'_, Result<ControlReply, ProposeError>> {
        self.control(change)
    }

    fn control_barrier(&self) -> PortFuture<'_, Result<u64, ProposeError>> {
        panic!("there is no control group")
    }

    fn control_term(&self) -> Option<u64> {
        None
    }

    fn led_groups(&self) -> Vec<LedGroup> {
        Vec::new()
    }

    fn remote_groups(&self) -> Vec<GroupId> {
        self.busy.lock().iter().copied().chain([GroupId(1)]).collect()
    }

    fn is_confirmed_leader(&self, _: GroupId, _: u64) -> bool {
        true
    }

    fn holds_lease(&self, _: GroupId, _: u64) -> bool {
        false
    }

    fn time(&self, _: GroupId, _: u64) -> Millis {
        Millis(1)
    }
}

/// Starts no view builder, because transfers are given their view.
struct NoSpawn;

impl Spawn for NoSpawn {
    fn spawn(&self, _: TaskKind, _: PortFuture<'static, ()>) {}

    fn block(&self, _: TaskKind, _: Box<dyn FnOnce() + Send>) {}
}

/// Does blocking work at once, and counts it.
#[derive(Default)]
struct Inline(Mutex<usize>);

impl Spawn for Inline {
    fn spawn(&self, _: TaskKind, _: PortFuture<'static, ()>) {}

    fn block(&self, _: TaskKind, work: Box<dyn FnOnce() + Send>) {
        *self.0.lock() += 1;
        work();
    }
}

/// A bus with a tail, and with a rule for the source `shop`.
struct Fixture {
    publisher: EventPublisher,
    view: View,
    group: Arc<Group>,
    tail: TailReceiver,
    threads: Arc<Inline>,
}

impl Fixture {
    async fn new() -> Self {
        Self::at_level(0).await
    }

    async fn at_level(level: u32) -> Self {
        let KeyFixture { crypto, entropy, mut state } = KeyFixture::begun().await;
        state.cluster.as_mut().unwrap().level = level;
        state.cluster.as_mut().unwrap().groups = vec![1];
        let (name, pattern) = ("ship".to_owned(), r#"{"source":["shop"]}"#.to_owned());
        let rule =
            Some(control::Rule { name, pattern, state: control::RuleState::Enabled.into(), ..Default::default() });
        state.rules.insert(Uid(6), RuleRow { uid: 6, bus_uid: BUS.0, account: ACCOUNT, rule, ..RuleRow::default() });
        let (id, arn) = ("t".to_owned(), format!("arn:aws:sqs:us-east-1:{ACCOUNT}:inbox"));
        let target = Some(control::Target { id, arn, retry_age_s: 60, ..Default::default() });
        state.targets.insert(Uid(7), TargetRow { uid: 7, rule_uid: 6, created_at: 1, target, ..TargetRow::default() });
        let (group, views) = (Arc::new(Group::default()), ViewStore::start(Arc::new(NoSpawn)));
        let (propose, meter) = (Arc::clone(&group), NoopMeterProvider::new().meter("test"));
        let threads = Arc::new(Inline::default());
        let publisher = EventPublisher::new(
            views,
            (crypto, Arc::new(OrderingSecrets::new(&Secret::new([1; 32])))),
            propose,
            (Arc::new(FixedClock), entropy, Arc::clone(&threads) as _),
            Arc::default(),
            super::SharedCapacities { compiled_schemas_kib: 1 << 20, deduplication_ids: 360_000_000 },
            &meter,
        );
        let tail = publisher.tails().open(BUS);
        Self { publisher, view: View::of(ControlIndex(1), state), group, tail, threads }
    }

    fn permit(&self) -> Permit {
        let bus = self.view.bus_by_uid(BUS).unwrap();
        let sender = Sender::service(&self.view, EVENTS_SERVICE, bus.account, String::new());
        sender.decide(&self.view, Destination::Bus(bus), None, Millis(1), |_, _| {}).unwrap()
    }

    /// Transfers events, given as sequence number and text. An event's own error becomes `None`.
    async fn send(
        &self,
        floor: u64,
        events: &[(u8, &str)],
        may_write: bool,
    ) -> Result<Vec<Option<Transferred>>, EntryError> {
        let mut transfer = Transfer {
            bus: self.permit(),
            lane: [9; 16],
            floor,
            rewind: false,
            reports_floors: false,
            events: Vec::new(),
            origin: Default::default(),
        };
        for &(number, text) in events {
            let payload = Payload { body: Bytes::copy_from_slice(text.as_bytes()), ..Payload::default() };
            let (event, arrival) = (EventId([number; 16]), ArrivalId([number; 16]));
            transfer.events.push(ForwardedEvent { sequence: number.into(), event, arrival, payload });
        }
        let results = self.publisher.transfer(&self.view, transfer, &|| may_write).await?;
        Ok(results.into_iter().map(Result::ok).collect())
    }

    /// Returns how many events are stored, and the numbers of those that the tail has seen since the last call.
    fn seen(&self) -> (u64, Vec<u8>) {
        let shown = std::iter::from_fn(|| self.tail.try_next()).map(|item| match item {
            TailItem::Event(event) => event.id.0[0],
            TailItem::Missed(count) => panic!("the tail missed {count} events"),
        });
        let next_sequence = shard::read::meta(&*self.group.rows.lock()).unwrap().next_sequence;
        (next_sequence - 1, shown.collect())
    }
}

const SHOP: &str = r#"{"source":"shop"}"#;
const OTHER: &str = r#"{"source":"other"}"#;

#[tokio::test]
async fn each_transferred_event_gets_its_own_result() {
    let bus = Fixture::new().await;
    let first = bus.send(1, &[(1, SHOP), (2, OTHER), (3, "{"), (4, SHOP)], true).await;
    assert_eq!(first, Ok(vec![Some(Stored), Some(Unmatched), None, Some(Stored)]));
    assert_eq!(bus.seen(), (2, vec![1, 2, 4]));
    assert_eq!(bus.send(4, &[(4, SHOP), (5, SHOP)], true).await, Ok(vec![Some(Repeated), Some(Stored)]));
    assert_eq!(bus.send(1, &[(1, SHOP)], true).await, Ok(vec![Some(BelowFloor)]));
    assert_eq!(bus.seen(), (3, vec![5]));
}

#[tokio::test]
async fn a_refused_transfer_is_neither_stored_nor_shown() {
    let bus = Fixture::new().await;
    let events = [(1, SHOP), (2, OTHER)];
    assert_eq!(bus.send(1, &events, false).await, Err(EntryError::Busy));
    let shortage = DiskShortage { node: NodeId(1), space: DataDisk::default() };
    *bus.group.shortage.lock() = Some(shortage);
    assert_eq!(bus.send(1, &events, true).await, Err(EntryError::StorageFull(shortage)));
    assert_eq!(bus.seen(), (0, Vec::new()));
}

#[tokio::test]
async fn a_busy_group_passes_a_write_on_to_the_others() {
    let bus = Fixture::new().await;
    for (busy, is_taken) in [(&[2][..], true), (&[3, 2], true), (&[2, 1], false)] {
        *bus.group.busy.lock() = busy.iter().copied().map(GroupId).collect();
        let kind = Kind::SendMessages(SendMessages::default());
        let refusal = bus.publisher.propose_to(None, &kind, 0, proposal::EventOrigin::Caller).await.err();
        assert_eq!(refusal, (!is_taken).then_some(EntryError::Busy), "{busy:?}");
    }
}

#[tokio::test]
async fn a_transfer_that_is_too_large_for_one_entry_is_split() {
    let bus = Fixture::new().await;
    let large = format!(r#"{{"source":"shop","pad":"{}"}}"#, "x".repeat(450_000));
    let events: Vec<(u8, &str)> = (1..=5).map(|number| (number, large.as_str())).collect();
    assert_eq!(bus.send(1, &events[2..3], true).await, Ok(vec![Some(Stored)]));
    let expected = [Stored, Stored, Repeated, Stored, Stored].map(Some).to_vec();
    assert_eq!(bus.send(1, &events, true).await, Ok(expected));
    assert_eq!(bus.seen(), (5, vec![3, 1, 2, 4, 5]));
}

#[tokio::test]
async fn the_id_of_an_own_event_counts_for_its_account() {
    let Fixture { publisher, view, group, .. } = Fixture::at_level(3).await;
    let account = view.bus_by_uid(BUS).unwrap().account;
    let (source, detail_type, detail) = ("shop".to_owned(), "alarm".to_owned(), "{}".to_owned());
    let entry = Entry { source, detail_type, detail, ..Entry::default() };
    publisher.announce(&view, account, &Default::default(), &entry, [1; 16]).await.unwrap();
    assert_eq!(Vec::from_iter(shard::usage::tokens(&*group.rows.lock()).unwrap()), [(account, 1)]);
}
