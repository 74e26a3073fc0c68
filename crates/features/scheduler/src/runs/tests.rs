//! Tests the agenda against the real control and shard state machines, in virtual time.

use std::collections::BTreeMap;

use bascule_keyring::secret::KeyId;
use bascule_model::name::AccountId;
use bascule_model::time::Millis;
use bascule_model::uid::Uid;
use bascule_statemachine::codec::control::rows::AccountRow;
use bascule_statemachine::codec::control::schedule_runs::LaneName;
use bascule_statemachine::codec::control::schedules::{SCHEDULE_KIND, ScheduleSpec};
use bascule_statemachine::codec::control::{DataKey, Entry, Init, PutResource, ResourceKey, Target};
use bascule_statemachine::codec::{self, shard};
use bascule_statemachine::control::limits::UNUSED_LANE_KEPT_MS;
use bascule_statemachine::control::reply::Outcome;
use bascule_statemachine::control::state::{self, Effect, Row};
use bascule_statemachine::control::{ControlPosition, apply};
use bascule_statemachine::level;
use bascule_statemachine::overlay::{InMemory, Overlay};
use bascule_statemachine::shard::read;
use bascule_statemachine::shard::reply::Reply;

use super::*;
use crate::limits::RUNS_STORING_LIMIT_SLOTS;

const MINUTE_MS: u64 = 60_000;
const DAY_MS: u64 = 1_440 * MINUTE_MS;
const ACCOUNT: u64 = 12;

/// The append of a run, with its schedule's name and its due time.
type Proposal = (String, Millis, shard::Append);

#[derive(Default)]
struct World {
    rows: InMemory,
    shard: InMemory,
    view: View,
    index: u64,
    now: Millis,
    agenda: Agenda,
    /// For each schedule, the due time of every stored run, and when it was stored.
    runs: BTreeMap<String, Vec<(Millis, Millis)>>,
}

fn time(text: &str) -> Millis {
    Millis::parse(&format!("{text}:00Z")).unwrap()
}

fn spec(expression: &str) -> ScheduleSpec {
    let arn = "arn:aws:sqs:us-east-1:000000000012:q".to_owned();
    let target = Some(Target { id: "schedule".to_owned(), arn, retry_age_s: 60, ..Target::default() });
    ScheduleSpec { expression: expression.to_owned(), target, ..ScheduleSpec::default() }
}

fn once(at: Millis) -> ScheduleSpec {
    ScheduleSpec { at_ms: Some(at.0), deletes_itself: true, ..spec(&format!("at({})", at.0)) }
}

impl World {
    fn at(text: &str) -> Self {
        let mut world = Self { now: time(text), ..Self::default() };
        let key_id = Bytes::copy_from_slice(KeyId::from_random([1; 12]).as_bytes());
        world.change(Kind::Init(Init {
            cluster_id: Bytes::from_static(&[2; 16]),
            incarnation: 1,
            partition: "aws".to_owned(),
            region: "us-east-1".to_owned(),
            groups: vec![1],
            data_key: Some(DataKey { key_id, wrapped: Bytes::from_static(b"wrapped") }),
            level: level::HIGHEST,
            ..Init::default()
        }));
        world
    }

    fn change(&mut self, kind: Kind) {
        self.change_in(ACCOUNT, kind);
    }

    fn change_in(&mut self, account: u64, kind: Kind) {
        self.index += 1;
        let command = Command { account, kind: Some(kind), ..Command::default() };
        let entry = Entry { time_ms: self.now.0, command: Some(command), ..Entry::default() };
        let mut overlay = Overlay::over(&self.rows);
        let (reply, effects) = apply(&mut overlay, ControlPosition { index: self.index, term: 1 }, &entry).unwrap();
        assert!(matches!(reply.outcome, Outcome::Done(_)), "{reply:?}");
        let batch = overlay.into_batch();
        self.rows.write(batch);
        self.view.apply_effects(effects);
        self.view.index = reply.index;
    }

    fn put(&mut self, name: &str, spec: &ScheduleSpec) {
        self.put_in(ACCOUNT, name, spec);
    }

    fn put_in(&mut self, account: u64, name: &str, spec: &ScheduleSpec) {
        let (kind, create) = (SCHEDULE_KIND.to_owned(), !self.has(name));
        let (name, spec) = (format!("default/{name}"), codec::encode(spec));
        let put = PutResource { kind, name, spec, create, limit: u32::MAX, ..PutResource::default() };
        self.change_in(account, Kind::PutResource(put));
    }

    fn has(&self, name: &str) -> bool {
        self.view.schedule(AccountId::from_number(ACCOUNT).unwrap(), &format!("default/{name}")).is_some()
    }

    /// Takes the due steps, each with the append that the put path would propose.
    fn take(&mut self) -> Vec<(Step, Option<Proposal>)> {
        let with_proposal = |step: Step| {
            let proposal = step.token.map(|token| {
                let stamp = shard::Stamp { control_index: self.view.index.0, rules: [1].into(), ..Default::default() };
                let (id, frame) = (Bytes::copy_from_slice(&token.name), Bytes::from_static(b"sealed"));
                let event = shard::Event { event_id: id.clone(), arrival_id: id, bus: 1, stamp: Some(stamp), frame };
                let token = Some(token.replacing(step.obsolete));
                let (name, due) = (step.schedule.name.replace("default/", ""), step.spec.progress.unwrap().next.due_ms);
                (
                    name,
                    Millis(due),
                    shard::Append { events: vec![event], token, origin: None, guards: None, defers_index: false },
                )
            });
            (step, proposal)
        };
        self.agenda.take_due(&self.view, self.now).into_iter().map(with_proposal).collect()
    }

    fn store(&mut self, (name, due, append): Proposal) -> Option<String> {
        let commands = vec![shard::Command { kind: Some(shard::Kind::Append(append)) }];
        let entry = shard::Entry { time_ms: self.now.0, only_in_term: 0, commands };
        let mut overlay = Overlay::over(&self.shard);
        let replies = bascule_statemachine::shard::apply(&mut overlay, 1, &entry).unwrap().replies;
        let batch = overlay.into_batch();
        self.shard.write(batch);
        match replies.as_slice() {
            [Reply::Appended(_)] => self.runs.entry(name).or_default().push((due, self.now)),
            [Reply::Repeated(_)] => {}
            other => return Some(format!("{other:?}")),
        }
        None
    }

    /// Stores all that is due, without recording it.
    fn store_due(&mut self) {
        for (step, proposal) in self.take() {
            let failure = proposal.and_then(|proposal| self.store(proposal));
            self.agenda.finish(step, failure, self.now);
        }
    }

    fn record(&mut self) {
        if let Some(record) = self.agenda.take_record(&self.view, self.now) {
            self.change(Kind::RecordRuns(record));
            self.agenda.recorded(&self.view, self.now);
        }
    }

    /// Lets `rounds` times `round_ms` pass, and runs the schedules after each.
    fn pass(&mut self, rounds: u64, round_ms: u64) {
        for _ in 0..rounds {
            self.now = self.now.plus(round_ms);
            self.store_due();
            self.record();
        }
    }

    /// The due times of a schedule's stored runs, as `DDThh:mm` in UTC.
    fn due_times(&self, name: &str) -> String {
        let runs = self.runs.get(name).into_iter().flatten();
        runs.map(|(due, _)| due.rfc3339_seconds()[8..16].to_owned()).collect::<Vec<_>>().join(" ")
    }
}

#[test]
fn schedules_follow_both_changes_of_daylight_saving_time() {
    // Berlin skips 02:00 to 03:00 on 28 March 2027, and has that hour twice on 31 October.
    for (start, expression, expected) in [
        ("2027-03-27T00:00", "cron(30 2 * * ? *)", "27T01:30 29T00:30"),
        ("2027-03-27T00:00", "cron(0 9 * * ? *)", "27T08:00 28T07:00 29T07:00"),
        ("2027-03-27T08:00", "rate(1 day)", "27T08:00 28T08:00 29T08:00"),
        ("2027-10-30T00:00", "cron(30 2 * * ? *)", "30T00:30 31T00:30 01T01:30"),
        ("2027-10-30T00:00", "cron(0 9 * * ? *)", "30T07:00 31T08:00 01T08:00"),
        ("2027-10-30T07:00", "rate(1 day)", "30T07:00 31T07:00 01T07:00"),
    ] {
        let mut world = World::at(start);
        world.put("s", &ScheduleSpec { time_zone: "Europe/Berlin".to_owned(), ..spec(expression) });
        world.pass(2, 1_000);
        world.pass(71 * 6, 10 * MINUTE_MS);
        assert_eq!(world.due_times("s"), expected, "{expression} from {start}");
        assert!(world.runs["s"].iter().all(|(due, stored)| (1_000..=2_000).contains(&stored.since(*due))));
    }
}

#[test]
fn each_due_time_of_schedules_runs_once_through_failovers_and_late_proposals() {
    let mut world = World::at("2027-01-01T00:00");
    for number in 0..300 {
        world.put(&format!("once{number}"), &once(world.now.plus(number * 700)));
    }
    world.put("rate", &spec("rate(1 minute)"));
    let mut late: Vec<Proposal> = Vec::new();
    for round in 0..230_usize {
        world.now = world.now.plus(1_000);
        if round % 17 == 0 {
            // The leader fails. Each of its proposals arrives now or not, and again when its token may be gone.
            for (nth, proposal) in world.take().into_iter().filter_map(|(_, proposal)| proposal).enumerate() {
                late.push(proposal.clone());
                if (nth + round).is_multiple_of(2) {
                    assert_eq!(world.store(proposal), None);
                }
            }
            world.agenda = Agenda::default();
        } else {
            world.store_due();
            // The records of the last round before a failure are lost with it.
            if round % 17 != 16 {
                world.record();
            }
        }
    }
    let refused = late.into_iter().filter_map(|proposal| world.store(proposal)).count();
    assert!(refused > 0, "no late proposal met the floor");
    assert_eq!(world.due_times("rate"), "01T00:00 01T00:01 01T00:02 01T00:03");
    for name in (0..300).map(|number| format!("once{number}")) {
        assert_eq!((world.runs.get(&name).map(Vec::len), world.has(&name)), (Some(1), false), "{name}");
    }
}

#[test]
fn tokens_of_schedules_do_not_pile_up() {
    let mut world = World::at("2027-01-01T00:00");
    for number in 0..100 {
        world.put(&format!("s{number}"), &once(world.now.plus((number + 1) * 1_000)));
    }
    world.pass(100, 1_000);
    assert_eq!(world.runs.len(), 100);
    assert_eq!(read::meta(&world.shard).unwrap().tokens, 5);
}

#[test]
fn after_an_outage_a_one_time_schedule_runs_and_a_recurring_one_runs_once() {
    let mut world = World::at("2027-01-01T00:00");
    world.put("once", &ScheduleSpec { deletes_itself: false, ..once(time("2027-01-02T00:00")) });
    world.put("hourly", &spec("cron(30 * * * ? *)"));
    let end_ms = Some(time("2027-01-02T00:00").0);
    world.put("ended", &ScheduleSpec { end_ms, deletes_itself: true, ..spec("cron(30 * * * ? *)") });
    world.put("off", &ScheduleSpec { is_disabled: true, ..once(time("2027-01-02T00:00")) });
    world.pass(1, 3 * DAY_MS);
    world.pass(60, MINUTE_MS);
    let found = ["once", "hourly", "ended", "off"].map(|name| format!("{} {}", world.due_times(name), world.has(name)));
    assert_eq!(found, ["02T00:00 true", "01T00:30 04T00:30 true", "01T00:30 false", " true"]);
}

#[test]
fn schedules_of_a_closed_account_wait_until_it_is_reopened() {
    let mut world = World::at("2027-01-01T00:00");
    world.put("once", &once(time("2027-01-01T00:05")));
    for (closed, expected) in [(true, ""), (false, "01T00:05")] {
        let account = AccountRow { number: ACCOUNT, closed, ..AccountRow::default() };
        world.view.apply_effects([Effect::Upsert(Box::new(Row::Account(account)))]);
        world.pass(10, MINUTE_MS);
        assert_eq!((world.due_times("once").as_str(), world.has("once")), (expected, closed));
    }
}

#[test]
fn a_schedule_with_a_window_runs_once_within_each() {
    let mut world = World::at("2027-01-01T00:00");
    let end_ms = Some(time("2027-01-01T00:29").0);
    world.put("s", &ScheduleSpec { window_minutes: 5, end_ms, ..spec("rate(1 minute)") });
    world.pass(40 * 60, 1_000);
    let runs = &world.runs["s"];
    assert!(runs.iter().map(|(due, _)| due.since(time("2027-01-01T00:00")) / MINUTE_MS).eq(0..30), "{runs:?}");
    let latest_ms = runs.iter().map(|(due, stored)| stored.since(*due)).max().unwrap();
    assert!((MINUTE_MS..5 * MINUTE_MS + 6_000).contains(&latest_ms), "{latest_ms}");
}

#[test]
fn a_schedule_that_changes_during_its_run_is_neither_deleted_nor_run_again() {
    let mut world = World::at("2027-01-01T00:00");
    let (first, later) = (once(world.now), once(time("2027-01-01T00:05")));
    for name in ["moved", "kept", "replaced"] {
        world.put(name, &first);
    }
    world.store_due();
    world.put("moved", &later);
    world.put("kept", &ScheduleSpec { deletes_itself: false, ..first });
    let key = ResourceKey { kind: SCHEDULE_KIND.to_owned(), name: "default/replaced".to_owned() };
    world.change(Kind::DeleteResource(key));
    world.put("replaced", &later);
    world.pass(10, MINUTE_MS);
    let found = ["moved", "kept", "replaced"].map(|name| format!("{} {}", world.due_times(name), world.has(name)));
    assert_eq!(found, ["01T00:00 01T00:05 false", "01T00:00 true", "01T00:00 01T00:05 false"]);
    world.put("kept", &once(time("2026-12-31T00:00")));
    world.pass(1, MINUTE_MS);
    assert_eq!(world.due_times("kept"), "01T00:00 31T00:00");
}

#[test]
fn a_schedule_that_cannot_run_waits_longer_each_time_and_delays_no_other() {
    let mut world = World::at("2027-01-01T00:00");
    world.put("stuck", &once(world.now));
    world.put("other", &once(world.now.plus(2_000)));
    let mut tried = Vec::new();
    for second in 0..30 {
        for (step, proposal) in world.take() {
            let proposal = proposal.unwrap();
            let is_stuck = proposal.0 == "stuck" && second < 20;
            tried.extend(is_stuck.then_some(second));
            let failure = if is_stuck { Some("disk full".to_owned()) } else { world.store(proposal) };
            world.agenda.finish(step, failure, world.now);
        }
        world.record();
        world.now = world.now.plus(1_000);
    }
    assert_eq!(tried, [0, 1, 2, 3, 4, 6, 10, 17]);
    assert_eq!(world.agenda.take_failures(), Some((8, "disk full".to_owned())));
    world.pass(1, 1_000);
    let late_s =
        ["other", "stuck"].map(|name| world.runs[name].iter().map(|(due, at)| at.since(*due) / 1_000).sum::<u64>());
    assert_eq!(late_s, [0, 31]);
}

#[test]
fn one_accounts_backlog_of_schedules_leaves_room_for_another() {
    let mut world = World::at("2027-01-01T00:00");
    let large = ScheduleSpec { input: "x".repeat(31 * crate::limits::RUN_SLOT_BYTES / 2), ..once(Millis(1)) };
    for number in 0..100 {
        world.put(&format!("s{number}"), &large);
    }
    world.put_in(ACCOUNT + 1, "another", &once(world.now));
    let names: Vec<String> = world.take().into_iter().map(|(_, proposal)| proposal.unwrap().0).collect();
    assert_eq!((names.len(), names[1].as_str()), (RUNS_STORING_LIMIT_SLOTS / 16 + 1, "another"));
    assert!(world.take().is_empty());
}

#[test]
fn schedules_share_a_lane_that_outlives_them() {
    let mut world = World::at("2027-01-01T00:00");
    let lanes = |view: &View| view.lanes_from(Uid(0)).count();
    for input in ["a", "b"] {
        world.put(input, &ScheduleSpec { input: input.to_owned(), ..once(world.now) });
    }
    let mut other = once(Millis(u64::MAX / 2));
    other.target.as_mut().unwrap().retry_attempts = 3;
    world.put("other", &other);
    assert_eq!(lanes(&world.view), 2);
    world.pass(1, 1_000);
    let unused_lanes: Vec<LaneName> = world.view.lanes_unused_since(world.now).collect();
    assert_eq!(unused_lanes.len(), 1);
    world.change(Kind::RecordRuns(RecordRuns { runs: Vec::new(), unused_lanes }));
    world.pass(1, UNUSED_LANE_KEPT_MS - MINUTE_MS);
    let rebuilt = View::of(world.view.index, state::all(&world.rows).unwrap());
    assert_eq!((lanes(&world.view), lanes(&rebuilt), rebuilt.lanes_unused_since(world.now).count()), (2, 2, 1));
    world.pass(1, MINUTE_MS);
    assert_eq!(lanes(&world.view), 1);
    assert_eq!(world.view.buses(AccountId::from_number(ACCOUNT).unwrap()).count(), 1, "the hidden bus is listed");
}
