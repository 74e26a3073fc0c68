//! Tests the levels of commands, and that released levels stay as they were released.

use bytes::Bytes;

use super::*;
use crate::codec::control::{self as wire, keys, token_keys};
use crate::codec::{self, shard as shard_wire};

/// For each released level, how many types, fields, variants, enum values and resource settings it has.
const RELEASED_ITEMS: [usize; RELEASED as usize + 1] = [1006, 406, 585, 216];

#[test]
fn nothing_is_added_to_a_released_level() {
    let mut features = [control::FEATURES, control_rows::FEATURES, messages::FEATURES, shard::FEATURES].concat();
    for kind in resources::API_KINDS {
        features.push(kind.feature);
        features.extend(kind.settings.iter().flat_map(|(feature, settings)| settings.iter().map(|_| *feature)));
    }
    let found: Vec<usize> =
        (0..=RELEASED).map(|level| features.iter().filter(|feature| feature.level() == level).count()).collect();
    assert_eq!(
        found,
        RELEASED_ITEMS,
        "a released level has changed, and released builds would stop at the new item. Give it a feature of level \
         {}, as in `new_field: NewFeature`. Do not change the expected numbers",
        RELEASED + 1
    );
    assert!(features.iter().all(|feature| feature.level() <= HIGHEST), "a feature is above `HIGHEST`");
}

fn change(kind: Kind) -> ControlChange {
    let command = wire::Command { kind: Some(kind), ..wire::Command::default() };
    ControlChange { command, record: Bytes::new(), only_in_term: None }
}

#[test]
fn control_commands_need_the_level_of_their_newest_part() {
    let never = Feature::Unassigned.level();
    let rule = |schedule: &str, state| {
        Kind::PutRule(wire::Rule { schedule: schedule.to_owned(), state, ..wire::Rule::default() })
    };
    let put = |kind: &str, spec| wire::PutResource { kind: kind.to_owned(), spec, ..wire::PutResource::default() };
    let key = |state| codec::encode(&keys::KeySpec { state, ..keys::KeySpec::default() });
    let with_key = |put| {
        let owner = Some(keys::KeyOwner::PutResource(put));
        Kind::SetDataKey(Box::new(keys::SetDataKey { owner, ..keys::SetDataKey::default() }))
    };
    let target = |target| Kind::PutTargets(wire::PutTargets { rule: None, targets: vec![target] });
    for (kind, expected) in [
        (Kind::Init(wire::Init { level: HIGHEST, ..wire::Init::default() }), 0),
        (Kind::RaiseLevel(wire::RaiseLevel { level: HIGHEST, ..wire::RaiseLevel::default() }), 0),
        (Kind::CreateBus(wire::Bus::default()), 0),
        (Kind::CreateBus(wire::Bus { audit_full_events: true, ..wire::Bus::default() }), 1),
        (Kind::UpdateBus(wire::UpdateBus::default()), 0),
        (Kind::UpdateBus(wire::UpdateBus { audit_full_events: Some(false), ..wire::UpdateBus::default() }), 1),
        (Kind::CreateBus(wire::Bus { region_only: true, ..wire::Bus::default() }), 2),
        (Kind::UpdateBus(wire::UpdateBus { region_only: Some(false), ..wire::UpdateBus::default() }), 2),
        (Kind::CreateBus(wire::Bus { consent: Some(wire::partners::Consent::default()), ..wire::Bus::default() }), 2),
        (Kind::UpdateBus(wire::UpdateBus { is_source_active: Some(false), ..wire::UpdateBus::default() }), 2),
        (Kind::PutResource(put("event-source", codec::encode(&wire::partners::Offer::default()))), 2),
        (Kind::CreateBus(wire::Bus { log: Some(wire::LogConfig::default()), ..wire::Bus::default() }), 2),
        (Kind::UpdateBus(wire::UpdateBus { log: Some(wire::LogConfig::default()), ..wire::UpdateBus::default() }), 2),
        (Kind::CreateQueue(wire::Queue::default()), 0),
        (Kind::CreateQueue(wire::Queue { receive_wait_s: 1, ..wire::Queue::default() }), 1),
        (Kind::UpdateQueue(wire::UpdateQueue::default()), 1),
        (Kind::UpdateQueue(wire::UpdateQueue { key_reuse_s: Some(300), ..wire::UpdateQueue::default() }), 2),
        (Kind::PutResource(put("move-tasks", codec::encode(&wire::move_tasks::MoveTasks::default()))), 2),
        (rule("cron(0 2-20 * * ? *)", 1), 0),
        (rule("cron(0 20-2 * * ? *)", 1), 1),
        (rule("cron(0, 20-2, *, *, ?, *)", 1), 2),
        (rule("", 99), never),
        (target(wire::Target::default()), 0),
        (target(wire::Target { timeout_ms: Some(100), ..wire::Target::default() }), 2),
        (target(wire::Target { connection_uid: 1, ..wire::Target::default() }), 2),
        (target(wire::Target { is_forwarder: true, ..wire::Target::default() }), 2),
        (Kind::PutResource(put("api-destination", Bytes::new())), 1),
        (Kind::PutResource(put("key", key(1))), 1),
        (Kind::PutResource(put("key", key(99))), never),
        (Kind::PutResource(put(token_keys::KIND, codec::encode(&token_keys::TokenKeys::default()))), 2),
        (Kind::PutResource(put("region-link", Bytes::new())), 2),
        (Kind::PutResource(put("region-acceptance", Bytes::new())), 2),
        (Kind::PutResource(put("region-link-pairing", codec::encode(&wire::regions::Pairing::default()))), 2),
        (Kind::PutResource(put("alarm", Bytes::new())), 2),
        (Kind::PutResource(put("alarm-record", codec::encode(&wire::alarms::AlarmRecord::default()))), 2),
        (Kind::PutResource(put("unlisted", Bytes::new())), never),
        (with_key(put("archive", Bytes::new())), 1),
        (with_key(put("unlisted", Bytes::new())), never),
    ] {
        assert_eq!(change(kind.clone()).needs_level(), expected, "{kind:?}");
    }
    let recorded = ControlChange { record: Bytes::from_static(b"r"), ..change(Kind::CreateBus(wire::Bus::default())) };
    assert_eq!(recorded.needs_level(), 1);
}

#[test]
fn shard_commands_need_the_level_of_their_newest_part() {
    use shard_wire::{Append, ArchiveStamp, Command, Enqueue, Event, Kind, Measure, Stamp};
    let event = |archives| Event { stamp: Some(Stamp { archives, ..Stamp::default() }), ..Event::default() };
    let append = |last| {
        Kind::Append(Append {
            events: vec![event(None), event(last)],
            token: None,
            origin: None,
            guards: None,
            defers_index: false,
        })
    };
    for (kind, expected) in [
        (append(None), 0),
        (append(Some(ArchiveStamp::default())), 1),
        (Kind::Enqueue(Enqueue::default()), 0),
        (Kind::Enqueue(Enqueue { delay_s: 1, ..Enqueue::default() }), 1),
        (Kind::Receive(shard_wire::Receive { limit: 10, ..shard_wire::Receive::default() }), 0),
        (Kind::Receive(shard_wire::Receive { limit: 11, ..shard_wire::Receive::default() }), 2),
        (Kind::Receive(shard_wire::Receive { limit: 100, ..shard_wire::Receive::default() }), 2),
        (Kind::Receive(shard_wire::Receive { limit: 101, ..shard_wire::Receive::default() }), 3),
        (Kind::Measure(Measure::default()), 1),
        (Kind::ForgetReplay(0), 1),
        (Kind::AuditRecord(Bytes::new()), 1),
        (Kind::AppendTransfer(shard_wire::AppendTransfer::default()), 2),
        (Kind::Append(Append { origin: Some(shard_wire::Origin::default()), ..Append::default() }), 2),
        (Kind::Attempts(shard_wire::Attempts::default()), 2),
    ] {
        let commands = vec![Command { kind: Some(append(None)) }, Command { kind: Some(kind) }];
        assert_eq!(commands.needs_level(), expected, "{commands:?}");
    }
}
