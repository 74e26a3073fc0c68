//! Tests that a group whose disk hangs refuses new events instead of leaving their outcome unknown.

use std::io;

use tokio::time::{Instant, sleep};

use bascule_model::ambient::Clock;
use bascule_model::time::{BootMillis, Millis};
use bascule_ports::audit::{AppliedRecord, EntryAudit};
use bascule_ports::shard_observer::{AppliedEntries, ShardObserver};
use bascule_statemachine::codec::shard::{Append, Checkpoint, Command, Event, Kind, Stamp};

use super::*;
use crate::limits::{PROPOSE_LIMIT_MS, QUEUED_LIMIT_MS};
use crate::machines::ShardMachine;
use crate::proposer::ProposerHandle;
use crate::time::{GroupTime, TimeSources};

/// The ports that this test does not use.
struct Unused;

impl Clock for Unused {
    fn wall(&self) -> Millis {
        Millis(1)
    }

    fn boot(&self) -> BootMillis {
        BootMillis(1)
    }
}

impl ShardObserver for Unused {
    fn leading(&self, _: GroupId, _: u64) {}

    fn stopped(&self, _: GroupId) {}

    fn applied(&self, _: GroupId, _: u64, _: AppliedEntries) {}
}

impl EntryAudit for Unused {
    fn encrypt(&self, _: GroupId, records: &[u8]) -> io::Result<Vec<u8>> {
        Ok(records.to_vec())
    }

    fn decrypt(&self, _: GroupId, encrypted: &[u8]) -> io::Result<Vec<u8>> {
        Ok(encrypted.to_vec())
    }

    fn append(&self, _: GroupId, _: u64, _: &[AppliedRecord<'_>]) {}

    fn is_backlogged(&self) -> bool {
        false
    }

    fn sync_blocking(&self, _: GroupId) -> io::Result<()> {
        Ok(())
    }

    fn sync(&self, _: GroupId) -> PortFuture<'_, io::Result<()>> {
        Box::pin(std::future::ready(Ok(())))
    }
}

pub(super) async fn leader(log: &Arc<MemoryLog>) -> ProposerHandle {
    leader_with_group(log).await.0
}

pub(super) async fn leader_with_group(log: &Arc<MemoryLog>) -> (ProposerHandle, Group) {
    let (store, tables) = (LogStore::new(Arc::clone(log) as _, GROUP), Arc::new(MemoryTables::default()));
    let shard = Box::new(ShardMachine::new(GROUP, Arc::new(Unused)));
    let machine =
        GroupMachine::new(Arc::clone(&tables) as _, Arc::clone(&tables) as _, Arc::new(Threads), GROUP, shard);
    let timing = Timing { heartbeat_ms: 150, election_min_ms: 500, election_max_ms: 900 };
    let group = Group::start(GROUP, NODE, timing, store, machine, Arc::new(NoPeers)).await.unwrap();
    group.initialize([(NODE, Peer::default())].into()).await.unwrap();
    group.wait_for_leadership(NODE, LIMIT).await.unwrap();
    let time = GroupTime::new(GROUP, TimeSources::new(Arc::new(Unused), tables));
    let (handle, proposer) = ProposerHandle::new(group.clone(), GROUP, Arc::default(), time, Arc::new(Unused));
    tokio::spawn(proposer.run());
    (handle, group)
}

pub(super) fn put() -> Kind {
    let (id, stamp) = (Bytes::from_static(&[1; 16]), Some(Stamp { rules: [1].into(), ..Stamp::default() }));
    let event = Event { event_id: id.clone(), arrival_id: id, bus: 1, stamp, frame: Bytes::from_static(b"frame") };
    Kind::Append(Append { events: vec![event], token: None, origin: None, guards: None, defers_index: false })
}

/// Proposes after `delay_ms`. Returns the outcome, and the milliseconds that it took.
async fn propose(handle: &ProposerHandle, delay_ms: u64, kind: Kind) -> (String, u64) {
    sleep(Duration::from_millis(delay_ms)).await;
    let began = Instant::now();
    let outcome = match handle.propose(None, vec![Command { kind: Some(kind) }]).await {
        Ok(replies) => match &replies[..] {
            [Reply::Appended(sequences)] => format!("stored as {}", sequences[0].0),
            _ => "done".to_owned(),
        },
        Err(ProposeError::Busy { .. }) => "refused".to_owned(),
        Err(ProposeError::Unknown { .. }) => "unknown".to_owned(),
        Err(other) => other.to_string(),
    };
    (outcome, began.elapsed().as_millis() as u64)
}

#[tokio::test(start_paused = true)]
async fn only_the_entry_that_a_hanging_disk_holds_has_an_unknown_outcome() {
    let log = Arc::new(MemoryLog::default());
    let handle = leader(&log).await;
    *log.unsynced.lock().unwrap() = Some(Vec::new());
    let recover = async {
        sleep(Duration::from_secs(10)).await;
        let waiting = log.unsynced.lock().unwrap().take().unwrap();
        waiting.into_iter().for_each(|synced| synced(Ok(())));
    };
    let (in_the_log, queued, later, after_the_timeout, checkpoint, (), recovered) = tokio::join!(
        propose(&handle, 0, put()),
        propose(&handle, 100, put()),
        propose(&handle, 3_000, put()),
        propose(&handle, 6_000, put()),
        propose(&handle, 7_000, Kind::Checkpoint(Checkpoint::default())),
        recover,
        propose(&handle, 11_000, put()),
    );
    let expect = |outcome: &str, took_ms| (outcome.to_owned(), took_ms);
    assert_eq!(in_the_log, expect("unknown", PROPOSE_LIMIT_MS));
    assert_eq!(queued, expect("refused", QUEUED_LIMIT_MS));
    assert_eq!([later, after_the_timeout], [expect("refused", 0), expect("refused", 0)]);
    assert_eq!(checkpoint, expect("done", 3_000));
    assert_eq!(recovered, expect("stored as 2", 0), "no refused event was stored");
    assert_eq!(handle.waiting_bytes(), 0);
}
