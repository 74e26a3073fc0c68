//! Tests what validators do at each entrance.

use bascule_model::uid::Sequence;
use bascule_schema::{Format, Schema};
use bascule_statemachine::codec;
use bascule_statemachine::codec::control::ResourceKey;
use bascule_statemachine::codec::control::rows::{Reference, ResourceRow, ResourceVersionRow};
use bascule_statemachine::control::state::{Effect, Row};
use bascule_statemachine::limits::QUARANTINE_LIMIT_ROWS;
use bascule_view::SchemaVersion;
use bascule_view::validators::spec::ValidatorSpec;

use super::*;

const SCHEMA: u64 = 20;
const HAS_ID: &str = r#"{"required":["id"]}"#;

impl Fixture {
    fn upsert(&mut self, row: Row) {
        self.view.apply_effect(Effect::Upsert(Box::new(row)));
    }

    fn version(&mut self, number: u32, content: &str) {
        let (kind, name) = ("schema".to_owned(), "shop/Order".to_owned());
        self.upsert(Row::Resource(ResourceRow { uid: SCHEMA, account: ACCOUNT, kind, name, ..ResourceRow::default() }));
        let compiled = Schema::compile(Format::Draft4, content).or_else(|_| Schema::compile(Format::Draft4, "{}"));
        let spec = SchemaVersion::encode(Format::Draft4, content, &compiled.unwrap());
        let uid = SCHEMA + u64::from(number);
        self.upsert(Row::Version(ResourceVersionRow {
            uid,
            resource_uid: SCHEMA,
            number,
            spec,
            ..ResourceVersionRow::default()
        }));
    }

    /// Puts the validator `vUID`. With a `version` it has the schema, and zero is the newest.
    fn validator(&mut self, uid: u64, (source, detail_type): (&str, &str), version: Option<u32>, mode: Mode) {
        let reference = |kind: &str, name: &str, uid| {
            let key = Some(ResourceKey { kind: kind.to_owned(), name: name.to_owned() });
            Reference { key, uid, account: None }
        };
        let mut references = vec![reference("event-bus", "default", BUS.0)];
        references.extend(version.map(|_| reference("schema", "shop/Order", SCHEMA)));
        let (source, detail_type, schema_version) = (source.to_owned(), detail_type.to_owned(), version.unwrap_or(0));
        // A stored request has no version byte.
        let spec = codec::encode(&ValidatorSpec {
            source,
            detail_type,
            schema_version,
            mode: mode.into(),
            enforce_formats: false,
        })
        .slice(1..);
        let (kind, name) = ("validator".to_owned(), format!("v{uid}"));
        let row = ResourceRow { uid, account: ACCOUNT, kind, name, spec, references, ..ResourceRow::default() };
        self.upsert(Row::Resource(row));
    }

    fn bus(&self) -> &Bus {
        self.view.bus_by_uid(BUS).unwrap()
    }

    /// Returns the entry's error, or nothing.
    async fn refusal(&self, entry: Entry) -> String {
        let mut results = self
            .publisher
            .put_for_partner(&self.view, self.permit(), &Origin::default(), &[entry], None, crate::put::PutMode::Write)
            .await
            .entries;
        results.remove(0).err().map(|error| error.to_string()).unwrap_or_default()
    }

    fn dead_letters(&self) -> usize {
        let rows = self.group.rows.lock();
        shard::read::dead_letters(&*rows, BUS, (Sequence(0), Uid(0)), 100).unwrap().len()
    }
}

fn entry(source: &str, detail_type: &str, detail: &str) -> Entry {
    let [source, detail_type, detail] = [source, detail_type, detail].map(str::to_owned);
    Entry { source, detail_type, detail, ..Entry::default() }
}

fn written(detail: &str) -> String {
    format!(r#"{{"source":"shop","detail-type":"t","detail":{detail}}}"#)
}

#[tokio::test]
async fn the_most_specific_validator_applies() {
    let mut bus = Fixture::new().await;
    for (uid, key) in [(31, ("shop", "t")), (32, ("shop", "*")), (33, ("*", "u")), (34, ("*", "*")), (35, ("a", "b"))] {
        bus.validator(uid, key, None, Mode::Reject);
    }
    // This one moves, and so leaves its old place to the others.
    bus.validator(35, ("free", "*"), None, Mode::Off);
    for (source, detail_type, expected) in
        [("shop", "t", "v31"), ("shop", "u", "v32"), ("other", "u", "v33"), ("a", "b", "v34"), ("free", "u", "")]
    {
        let refusal = bus.refusal(entry(source, detail_type, "{}")).await;
        assert_eq!(refusal.split('`').nth(1).unwrap_or_default(), expected, "{source} {detail_type}: {refusal}");
    }
    for uid in 31..=35 {
        bus.view.apply_effect(Effect::Delete { kind: bascule_model::fault::Kind::Resource, uid: Uid(uid) });
    }
    assert!(bus.view.validators_of(BUS).is_none());
}

#[tokio::test]
async fn every_entrance_does_what_the_mode_says() {
    // Whether the four invalid events are accepted, and how many are stored, shown to the tail and in quarantine.
    for (mode, is_accepted, counts) in [
        (Mode::Off, true, (4, 4, 0)),
        (Mode::Warn, true, (4, 4, 0)),
        (Mode::Reject, false, (0, 0, 0)),
        (Mode::Quarantine, true, (4, 0, 4)),
    ] {
        let mut bus = Fixture::new().await;
        bus.version(1, HAS_ID);
        bus.validator(31, ("*", "*"), Some(0), mode);
        let (publisher, view, origin, invalid) =
            (&bus.publisher, &bus.view, Origin::default(), entry("shop", "t", "{}"));
        let payload = Payload { body: written("{}").into(), ..Payload::default() };
        let (event, arrival) = (EventId([9; 16]), ArrivalId([9; 16]));
        let hop = Hop { bus: bus.permit(), event, arrival, hops: 1, payload, origin: origin.clone() };
        let accepted = [
            bus.refusal(invalid.clone()).await.is_empty(),
            publisher.put_once(view, bus.permit(), &origin, &invalid, [1; 16], 9).await.is_ok(),
            publisher.hop(view, hop).await.is_ok(),
            bus.send(1, &[(1, &written("{}"))], true).await.unwrap()[0].is_some(),
        ];
        assert_eq!(accepted, [is_accepted; 4], "{mode:?}");
        let (stored, shown) = bus.seen();
        assert_eq!((stored, shown.len(), bus.dead_letters()), counts, "{mode:?}");
        publisher.announce(view, bus.bus().account, &origin, &invalid, [2; 16]).await.unwrap();
        assert_eq!(bus.seen().1.len(), 1, "{mode:?}: one of Bascule's own events was validated");
    }
}

#[tokio::test]
async fn a_transfer_goes_on_after_an_event_that_is_refused() {
    let mut bus = Fixture::new().await;
    bus.version(1, HAS_ID);
    bus.validator(31, ("*", "*"), Some(0), Mode::Quarantine);
    let (valid, invalid, twice) = (written(r#"{"id":1}"#), written("{}"), written(r#"{"id":1},"detail":{}"#));
    let events = [(1, invalid.as_str()), (2, twice.as_str()), (3, valid.as_str())];
    assert_eq!(bus.send(1, &events, true).await, Ok(vec![Some(Stored), None, Some(Stored)]));
    let many = vec![entry("shop", "t", "{}"); 1_000];
    for _ in 0..QUARANTINE_LIMIT_ROWS / 1_000 {
        bus.publisher
            .put_for_partner(&bus.view, bus.permit(), &Origin::default(), &many, None, crate::put::PutMode::Write)
            .await;
    }
    let events = [(1, invalid.as_str()), (4, invalid.as_str()), (5, valid.as_str())];
    assert_eq!(bus.send(1, &events, true).await, Ok(vec![Some(Repeated), None, Some(Stored)]));
    assert!(bus.refusal(entry("shop", "t", "{}")).await.ends_with("the bus has too many dead letters"));
}

#[tokio::test]
async fn a_version_that_cannot_be_used_passes_no_event() {
    let mut bus = Fixture::new().await;
    let whole = r#"{"properties":{"detail-type":{"enum":["other"]},"detail":{}}}"#;
    for (number, content) in [(1, "{}"), (2, "{"), (3, whole), (5, HAS_ID)] {
        bus.version(number, content);
    }
    for (version, expected) in [
        (1, ""),
        (2, "version 2 of schema `shop/Order` cannot be compiled"),
        (3, "(rule #/properties/detail-type/enum) in version 3 of"),
        (4, "version 4 of schema `shop/Order` was deleted"),
        (0, "(rule #/required) in version 5 of schema `shop/Order`"),
    ] {
        bus.validator(31, ("*", "*"), Some(version), Mode::Reject);
        // The first event compiles the schema, and the second finds it compiled.
        for _ in 0..2 {
            let refusal = bus.refusal(entry("shop", "t", "{}")).await;
            assert!(refusal.contains(expected) && refusal.is_empty() == expected.is_empty(), "{version}: {refusal}");
        }
    }
    bus.view.apply_effect(Effect::Delete { kind: bascule_model::fault::Kind::Resource, uid: Uid(SCHEMA + 5) });
    assert!(bus.refusal(entry("shop", "t", "{}")).await.contains("in version 3 of"));
}

#[tokio::test]
async fn only_compiling_and_costly_events_take_a_thread() {
    let mut bus = Fixture::new().await;
    bus.version(1, HAS_ID);
    bus.validator(31, ("shop", "*"), Some(0), Mode::Reject);
    bus.validator(32, ("other", "*"), Some(1), Mode::Reject);
    let (small, large) = (r#"{"id":1}"#, format!(r#"{{"id":"{}"}}"#, "x".repeat(100_000)));
    for (source, detail, threads) in [("shop", small, 1), ("shop", small, 1), ("other", small, 1), ("shop", &large, 2)]
    {
        assert_eq!((bus.refusal(entry(source, "t", detail)).await, *bus.threads.0.lock()), (String::new(), threads));
    }
}

#[tokio::test]
async fn a_schema_without_room_in_memory_is_compiled_for_each_event() {
    let mut bus = Fixture::new().await;
    let one_kib = Schema::compile(Format::Draft4, HAS_ID).unwrap().memory_bytes().div_ceil(1_024);
    let meter = NoopMeterProvider::new().meter("test");
    bus.publisher.validation = Validation::new(Arc::clone(&bus.threads) as _, one_kib as u64, &meter);
    for (number, source) in [(1, "first"), (2, "second")] {
        bus.version(number, HAS_ID);
        bus.validator(30 + u64::from(number), (source, "*"), Some(number), Mode::Reject);
    }
    for (step, (source, threads)) in
        [("first", 1), ("second", 2), ("second", 3), ("first", 3), ("second", 4), ("second", 4)].into_iter().enumerate()
    {
        if step == 4 {
            bus.view.apply_effect(Effect::Delete { kind: bascule_model::fault::Kind::Resource, uid: Uid(31) });
        }
        assert!(bus.refusal(entry(source, "t", "{}")).await.contains("#/required"), "step {step}");
        assert_eq!(*bus.threads.0.lock(), threads, "step {step}");
    }
}
