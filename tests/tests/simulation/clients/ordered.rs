//! A producer that owns one ordering key, and repeats each call with the same tokens until it is acknowledged.

use std::collections::BTreeMap;

use bytes::Bytes;

use bascule_model::uid::{GroupId, NodeId};
use bascule_statemachine::codec::shard::{
    Append, ArchiveStamp, Command, EventGuard, Guards, Kind, OrderStamp, Stamp, StoreCode, StoreResult, Token,
};
use bascule_statemachine::limits::SLOTS_COUNT;
use bascule_statemachine::ports::propose::{Propose, ProposeError};
use bascule_statemachine::shard::reply::Reply;

use super::super::delivery_worker::{ORDERED_TARGETS, targets_of};
use super::super::history::{Acked, OrderedPut, Put};
use super::super::injected_faults::InjectedBug;
use super::{ARCHIVE, Client, event_of, token_of};

const MATCHED_RULES: [u64; 2] = [10, 20];
const CALLS: usize = 20;
/// Enough to last until slots have moved.
const CALLS_DURING_GROWTH: usize = 45;
/// The cluster is healed only after the clients have ended, so they cannot repeat forever.
const TRIES_LIMIT: usize = 100;
/// The longest window, so that no clock jump ends it.
const TOKEN_KEPT_MS: u64 = 86_400_000;
const LOST_REPLIES_PER_MILLE: u64 = 150;

impl Client {
    /// Puts batches of events with this key, one call at a time. A final failure stops the key.
    pub(crate) async fn produce_in_order(self, key: u8, grows: bool) {
        // The highest slots are the first to move.
        let slot = grows.then(|| SLOTS_COUNT - u32::from(key));
        for _ in 0..if grows { CALLS_DURING_GROWTH } else { CALLS } {
            self.wait(10, 2_000).await;
            let new = |_| OrderedPut { key, token: self.rng.bytes(), ids: Vec::new(), answers: Vec::new() };
            let mut batch: Vec<OrderedPut> = (0..self.rng.within(1, 4)).map(new).collect();
            let (began, archived) = (self.history.tick(), self.is_archiving());
            let is_acked = self.repeat((key, slot), &mut batch, archived).await;
            let ended = self.history.tick();
            for put in batch {
                let unknown = || put.ids.iter().map(|id| (*id, Acked::Unknown)).collect();
                let outcomes: Vec<([u8; 16], Acked)> = put.answers.last().map_or_else(unknown, |last| vec![*last]);
                for (event, acked) in outcomes {
                    let targets = targets_of(&MATCHED_RULES);
                    self.history.put(Put { event, targets, queued: false, archived, keyed: true, began, ended, acked });
                }
                self.history.put_in_order(put);
            }
            if !is_acked {
                return;
            }
        }
    }

    /// Records each try and answer in the batch, and returns whether an answer reached the producer.
    async fn repeat(&self, (key, slot): (u8, Option<u32>), batch: &mut [OrderedPut], archived: bool) -> bool {
        let mut place = usize::from(key);
        // Only for an injected fault: the ids under which each node has noted the tokens.
        let mut noted: BTreeMap<NodeId, Vec<[u8; 16]>> = BTreeMap::new();
        for number in 0..TRIES_LIMIT {
            if number > 0 {
                self.wait(20, 500).await;
            }
            let Some(reached) = self.reach() else { continue };
            let fixed = self.shards[place % self.shards.len()];
            let groups = slot.map_or(Some((fixed, fixed)), |slot| reached.cluster()?.groups_of_slot(slot));
            let Some((mut group, destination)) = groups else { continue };
            if let Some(ids) = noted.get(&reached.node) {
                batch.iter_mut().zip(ids).for_each(|(put, id)| put.answers.push((*id, Acked::Yes(group, 0))));
                return true;
            }
            let ids: Vec<[u8; 16]> = batch.iter().map(|_| self.rng.bytes()).collect();
            batch.iter_mut().zip(&ids).for_each(|(put, id)| put.ids.push(*id));
            let commands = commands((batch, slot), &ids, archived, self.defers_index());
            let mut answer = reached.ask(reached.groups.shard(group, None, commands.clone())).await;
            if has_moved(&answer) && destination > group {
                group = destination;
                answer = reached.ask(reached.groups.shard(group, None, commands)).await;
            }
            if has_moved(&answer) {
                continue;
            }
            match (answer, self.bug) {
                (Some(Ok(replies)), _) => {
                    let [Reply::Results(results)] = replies.as_slice() else {
                        panic!("a put was answered {replies:?}")
                    };
                    assert_eq!(results.len(), batch.len(), "{results:?}");
                    batch.iter_mut().zip(results).for_each(|(put, result)| put.answers.push(answer_of(group, result)));
                    if !self.rng.per_mille(LOST_REPLIES_PER_MILLE) {
                        return true;
                    }
                }
                (_, InjectedBug::FallbackGroup) => place += 1,
                (_, InjectedBug::TokenBeforeCommit) => drop(noted.insert(reached.node, ids)),
                _ => {}
            }
        }
        false
    }
}

/// A batch is one command, so either all its events are turned away or none.
fn has_moved(answer: &Option<Result<Vec<Reply>, ProposeError>>) -> bool {
    matches!(answer, Some(Ok(replies)) if matches!(replies.as_slice(), [Reply::Results(it)] if it[0].code() == StoreCode::Moved))
}

fn answer_of(group: GroupId, result: &StoreResult) -> ([u8; 16], Acked) {
    assert!(matches!(result.code(), StoreCode::Stored | StoreCode::Repeated), "a put was answered {result:?}");
    (<[u8; 16]>::try_from(&result.id[..]).unwrap(), Acked::Yes(group, result.sequence))
}

/// Returns a guarded append, as `routing` builds it, and the call's audit record.
fn commands(
    (batch, slot): (&[OrderedPut], Option<u32>),
    ids: &[[u8; 16]],
    archived: bool,
    defers_index: bool,
) -> Vec<Command> {
    let (mut events, mut guards) = (Vec::new(), Guards::default());
    for (position, (put, id)) in (0_u32..).zip(batch.iter().zip(ids)) {
        let order = OrderStamp {
            key: Bytes::from(vec![put.key; 16]),
            targets: ORDERED_TARGETS.to_vec(),
            slot,
            ..OrderStamp::default()
        };
        let stamp = Stamp {
            control_index: 1,
            rules: MATCHED_RULES.into_iter().collect(),
            archives: archived.then(|| ArchiveStamp { uids: vec![ARCHIVE], bytes: 6, ..ArchiveStamp::default() }),
            order: Some(Box::new(order)),
            ..Stamp::default()
        };
        events.push(event_of(*id, stamp));
        let token = Token { kept_ms: TOKEN_KEPT_MS, ..token_of(put.token, *id) };
        guards.events.push(EventGuard { position, token: Some(Box::new(token)), skip: Vec::new() });
    }
    let append = Append { events, token: None, origin: None, guards: Some(guards), defers_index };
    vec![Command { kind: Some(Kind::Append(append)) }, Command::audit_record(Bytes::from(ids.concat()))]
}
