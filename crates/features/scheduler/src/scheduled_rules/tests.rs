//! Tests schedules against the real control state machine in virtual time. Leaders fail after putting an event but
//! before recording the firing.

use std::collections::BTreeMap;

use bascule_keyring::secret::KeyId;
use bascule_model::schedule::Schedule;
use bascule_model::uid::Uid;
use bascule_routing::limits::SCHEDULE_TOKEN_KEPT_MS;
use bascule_statemachine::codec::control::rows::BusRow;
use bascule_statemachine::codec::control::{Command, DataKey, Entry, Init, Kind, Rule as Put, RuleState};
use bascule_statemachine::codec::shard;
use bascule_statemachine::control::reply::Outcome;
use bascule_statemachine::control::{ControlPosition, apply, state};
use bascule_statemachine::overlay::{InMemory, Overlay};

use bascule_statemachine::shard::read;
use bascule_statemachine::shard::reply::Reply;

use super::*;

const MINUTE_MS: u64 = 60_000;
const ACCOUNT: u64 = 12;

struct World {
    rows: InMemory,
    view: View,
    index: u64,
    now: Millis,
    /// The current leader's cache.
    calendar: ScheduleCache,
    /// The group where the events go.
    shard: InMemory,
    /// For each rule and due time, the number of stored events and of deduplicated repeats.
    puts: BTreeMap<(u64, Millis), (u32, u32)>,
}

impl World {
    fn at(text: &str) -> Self {
        let now = Millis::parse(text).unwrap();
        let mut world = Self {
            rows: InMemory::default(),
            view: View::default(),
            index: 0,
            now,
            calendar: ScheduleCache::default(),
            shard: InMemory::default(),
            puts: BTreeMap::new(),
        };
        let key_id = Bytes::copy_from_slice(KeyId::from_random([1; 12]).as_bytes());
        let data_key = Some(DataKey { key_id, wrapped: Bytes::from_static(b"wrapped") });
        world.change(Kind::Init(Init {
            cluster_id: Bytes::from_static(&[2; 16]),
            incarnation: 1,
            partition: "aws".to_owned(),
            region: "us-east-1".to_owned(),
            groups: vec![1],
            data_key,
            ..Init::default()
        }));
        world
    }

    fn change(&mut self, kind: Kind) {
        let word = matches!(kind, Kind::Fired(_));
        self.index += 1;
        let command = Command { account: ACCOUNT, kind: Some(kind), ..Command::default() };
        let entry = Entry { time_ms: self.now.0, command: Some(command), ..Entry::default() };
        let mut overlay = Overlay::over(&self.rows);
        let place = ControlPosition { index: self.index, term: 1 };
        let (reply, effects) = apply(&mut overlay, place, &entry).unwrap();
        assert!(word || matches!(reply.outcome, Outcome::Done(_)), "{reply:?}");
        let batch = overlay.into_batch();
        self.rows.write(batch);
        effects.into_iter().for_each(|effect| self.view.apply_effect(effect));
        self.view.index = reply.index;
    }

    fn rule(&mut self, name: &str, schedule: &str, state: RuleState) -> u64 {
        self.change(Kind::PutRule(Put {
            bus: "default".to_owned(),
            name: name.to_owned(),
            schedule: schedule.to_owned(),
            state: state.into(),
            ..Put::default()
        }));
        let account = bascule_model::name::AccountId::from_number(ACCOUNT).unwrap();
        self.view.buses(account).next().unwrap().rules.get(name).unwrap().uid.0
    }

    /// Applies the command that the put path would propose for a due time.
    fn put(&mut self, due: &DueRule) {
        let uid = due.rule.uid.0;
        let [name, before] = [due.at, due.rule.fired]
            .map(|due| Bytes::copy_from_slice(&bascule_routing::put::scheduled_event_id(uid, due)));
        let event = shard::Event {
            event_id: name.clone(),
            arrival_id: name.clone(),
            bus: due.bus.uid.0,
            stamp: Some(shard::Stamp { rules: [uid].into(), ..shard::Stamp::default() }),
            frame: Bytes::from_static(b"sealed"),
        };
        let token = shard::Token {
            bus: due.bus.uid.0,
            mac: name.clone(),
            content: name.clone(),
            event_id: name,
            kept_ms: SCHEDULE_TOKEN_KEPT_MS,
            replaces: before,
            run_floor: None,
            share: None,
            slot: None,
        };
        let append = shard::Kind::Append(shard::Append {
            events: vec![event],
            token: Some(token),
            origin: None,
            guards: None,
            defers_index: false,
        });
        let entry = shard::Entry {
            time_ms: self.now.0,
            only_in_term: 0,
            commands: vec![shard::Command { kind: Some(append) }],
        };
        let mut overlay = Overlay::over(&self.shard);
        let replies = bascule_statemachine::shard::apply(&mut overlay, 1, &entry).unwrap().replies;
        let batch = overlay.into_batch();
        self.shard.write(batch);
        let put = self.puts.entry((uid, due.at)).or_default();
        match replies.as_slice() {
            [Reply::Appended(_)] => put.0 += 1,
            [Reply::Repeated(_)] => put.1 += 1,
            other => panic!("{other:?}"),
        }
    }

    /// Runs one scheduler round. With `dies_after`, the leader fails after that put, before recording it, and the cache
    /// is lost.
    fn tick(&mut self, dies_after: Option<usize>) {
        for (nth, due) in self.calendar.due(&self.view, self.now, BootMillis(0)).into_iter().enumerate() {
            self.put(&due);
            if dies_after == Some(nth) {
                self.calendar = ScheduleCache::default();
                return;
            }
            let rule = Some(RuleName { bus: "default".to_owned(), name: due.rule.name.as_str().to_owned() });
            self.change(Kind::Fired(Fired { rule, uid: due.rule.uid.0, due_ms: due.at.0 }));
        }
    }

    fn times(&self, uid: u64) -> Vec<String> {
        let of = self.puts.keys().filter(|(rule, _)| *rule == uid);
        of.map(|(_, due)| due.rfc3339_seconds()).collect()
    }
}

/// A seeded xorshift64* generator.
fn random(seed: &mut u64) -> u64 {
    *seed ^= *seed >> 12;
    *seed ^= *seed << 25;
    *seed ^= *seed >> 27;
    seed.wrapping_mul(0x2545_f491_4f6c_dd1d)
}

#[test]
fn a_rule_that_a_pass_left_out_comes_first_in_the_next() {
    let mut world = World::at("2026-01-01T00:00:10Z");
    let [first, second] = ["a", "b"].map(|name| world.rule(name, "cron(* * * * ? *)", RuleState::Enabled));
    world.now = world.now.plus(MINUTE_MS);
    world.tick(Some(1));
    world.now = world.now.plus(MINUTE_MS);
    let due = world.calendar.due(&world.view, world.now, BootMillis(0));
    assert_eq!(Vec::from_iter(due.iter().map(|due| due.rule.uid.0)), [second, first]);
    world.calendar.failed(second, BootMillis(0));
    assert_eq!(world.calendar.due(&world.view, world.now, BootMillis(MINUTE_MS))[0].rule.uid.0, first);
}

#[test]
fn every_due_time_fires_despite_leader_failures() {
    let seeds: u64 = if std::env::var_os("BASCULE_LONG").is_some() { 39 } else { 2 };
    for seed in 1..=seeds {
        let mut random_value = seed;
        let mut world = World::at("2028-02-20T00:00:30Z");
        let rules = ["rate(7 minutes)", "cron(0 0 L * ? *)", "cron(0/20 9-17 ? * MON-FRI *)", "cron(30 3 29 2 ? *)"]
            .map(|schedule| (world.rule(&format!("r{}", schedule.len()), schedule, RuleState::Enabled), schedule));
        let began = world.now;
        world.now = began.plus(FIRST_RUN_DELAY_MS);
        world.tick(None);
        while world.now < Millis::parse("2028-03-03T00:00:00Z").unwrap() {
            // Advance by less than one schedule interval, and sometimes not at all.
            world.now = world.now.plus(random(&mut random_value) % (5 * MINUTE_MS));
            let dies = random(&mut random_value).is_multiple_of(3).then(|| random(&mut random_value) as usize % 2);
            world.tick(dies);
            // A rule that no leader reaches for a whole interval skips a due time.
            if world.calendar.due(&world.view, world.now, BootMillis(0)).len() > 1 {
                world.tick(None);
            }
        }
        world.tick(None);
        for (uid, schedule) in rules {
            let (schedule, mut expected, mut at) = (Schedule::parse(schedule).unwrap(), Vec::new(), began);
            expected.extend(matches!(schedule, Schedule::Rate(_)).then(|| began.rfc3339_seconds()));
            while let Some(next) = schedule.next_after(at, began).filter(|next| *next <= world.now) {
                expected.push(next.rfc3339_seconds());
                at = next;
            }
            assert_eq!(world.times(uid), expected, "seed {seed}");
        }
        assert!(world.puts.values().all(|(events, _)| *events == 1), "seed {seed}: {:?}", world.puts);
        assert!(world.puts.values().any(|(_, repeats)| *repeats > 0), "seed {seed} kills nobody");
        // Each firing removes the previous token. The token of an unrecorded firing stays until it expires.
        let (tokens, puts) = (read::meta(&world.shard).unwrap().tokens, world.puts.len() as u64);
        assert!(tokens * 20 < puts, "seed {seed}: {tokens} tokens are left of {puts} puts");
    }
}

#[test]
fn only_the_latest_missed_due_time_fires() {
    let mut world = World::at("2026-11-20T08:00:00Z");
    let daily = world.rule("daily", "cron(0 9 * * ? *)", RuleState::Enabled);
    let often = world.rule("often", "rate(5 minutes)", RuleState::Enabled);
    world.now = Millis::parse("2026-11-26T08:02:00Z").unwrap();
    (0..3).for_each(|_| world.tick(None));
    assert_eq!(world.times(daily), ["2026-11-25T09:00:00Z"]);
    assert_eq!(world.times(often), ["2026-11-26T08:00:00Z"]);
    // Setting the clock back does not fire a rule again.
    world.now = Millis::parse("2026-11-26T08:00:01Z").unwrap();
    world.tick(None);
    assert_eq!((world.times(daily).len(), world.times(often).len()), (1, 1));
}

#[test]
fn disabled_or_changed_rules_restart_their_schedule() {
    let mut world = World::at("2026-11-20T08:00:00Z");
    let rule = world.rule("r", "rate(10 minutes)", RuleState::Disabled);
    world.now = Millis::parse("2026-11-20T08:35:00Z").unwrap();
    world.tick(None);
    assert!(world.times(rule).is_empty());
    let name = || RuleName { bus: "default".to_owned(), name: "r".to_owned() };
    world.change(Kind::EnableRule(name()));
    world.tick(None);
    assert!(world.times(rule).is_empty(), "what was due while it was off is not caught up with");
    world.now = Millis::parse("2026-11-20T08:45:00Z").unwrap();
    world.tick(None);
    assert_eq!(world.times(rule), ["2026-11-20T08:45:00Z"]);
    // Changing the schedule resets its anchor. Changing the description does not.
    world.now = Millis::parse("2026-11-20T08:50:00Z").unwrap();
    assert_eq!(world.rule("r", "rate(1 hour)", RuleState::Enabled), rule);
    world.now = Millis::parse("2026-11-20T09:50:00Z").unwrap();
    world.tick(None);
    assert_eq!(world.times(rule), ["2026-11-20T08:45:00Z", "2026-11-20T09:50:00Z"]);
    // A new rule with the same name is not affected by the old rule's firings.
    world.change(Kind::DeleteRule(name()));
    let other = world.rule("r", "rate(1 hour)", RuleState::Enabled);
    world.change(Kind::Fired(Fired { rule: Some(name()), uid: rule, due_ms: world.now.0 }));
    world.now = Millis::parse("2026-11-20T10:50:00Z").unwrap();
    world.tick(None);
    assert_eq!((world.times(other).len(), world.view.rule(Uid(other)).unwrap().fired.0), (1, world.now.0));
}

#[test]
fn briefly_wrong_clock_does_not_suppress_firings() {
    let at = |text: &str| Millis::parse(text).unwrap();
    // The state machine rejects a firing time in the future.
    let mut world = World::at("2026-11-26T08:00:00Z");
    let rule = world.rule("r", "rate(5 minutes)", RuleState::Enabled);
    let name = || Some(RuleName { bus: "default".to_owned(), name: "r".to_owned() });
    world.change(Kind::Fired(Fired { rule: name(), uid: rule, due_ms: at("2030-01-01T00:00:00Z").0 }));
    assert_eq!(world.view.rule(Uid(rule)).unwrap().fired.0, 0);
    world.now = world.now.plus(5 * MINUTE_MS);
    world.tick(None);
    assert_eq!(world.times(rule), ["2026-11-26T08:05:00Z"]);
}

#[test]
fn failed_rule_backs_off() {
    let mut world = World::at("2026-11-26T08:00:00Z");
    let rule = world.rule("r", "rate(5 minutes)", RuleState::Enabled);
    world.now = world.now.plus(5 * MINUTE_MS);
    let mut calendar = ScheduleCache::default();
    let mut waits = Vec::new();
    let mut boot = BootMillis(0);
    for _ in 0..9 {
        assert_eq!(calendar.due(&world.view, world.now, boot).len(), 1);
        calendar.failed(rule, boot);
        let began = boot;
        while calendar.due(&world.view, world.now, boot).is_empty() {
            boot = BootMillis(boot.0 + 500);
        }
        waits.push((boot.0 - began.0) / 1_000);
    }
    assert_eq!(waits, [1, 2, 4, 8, 16, 32, 60, 60, 60]);
}

#[test]
fn a_rule_does_not_wait_for_all_those_of_another_account() {
    let mut world = World::at("2026-01-01T00:00:10Z");
    let [.., last] = ["a", "b", "c", "d"].map(|name| world.rule(name, "cron(* * * * ? *)", RuleState::Enabled));
    let mut state = state::all(&world.rows).unwrap();
    let rule = state.rules.get_mut(&Uid(last)).unwrap();
    let bus = BusRow { uid: last + 1, account: 13, ..state.buses[&Uid(rule.bus_uid)].clone() };
    (rule.bus_uid, rule.account) = (bus.uid, bus.account);
    state.buses.insert(Uid(bus.uid), bus);
    let due = world.calendar.due(&View::of(world.view.index, state), world.now.plus(MINUTE_MS), BootMillis(0));
    assert_eq!(Vec::from_iter(due.iter().map(|due| due.bus.account.number())), [ACCOUNT, 13, ACCOUNT, ACCOUNT]);
}
