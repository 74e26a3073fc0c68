//! Benchmarks one node's audit log without a daemon: the cost of a put's record, a restart, and look-ups.
//!
//! A look-up follows pages until it has 50 records or reaches the end. The files are in the page cache.
//! `BASCULE_BENCH_RECORDS` sets the number of records (default 1,000,000).

use std::fs;
use std::io::{self, Write};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::ensure;
use bascule_audit::attributes::Attribute;
use bascule_audit::reader::{Filter, LogReader};
use bascule_audit::record::{Decision, Identity, Log, Record, Tls};
use bascule_audit_store::{AuditStore, Options};
use bascule_keyring::at_rest::AtRestCipher;
use bascule_keyring::secret::Secret;
use bascule_model::ambient::{PortFuture, Spawn, TaskKind};
use bascule_model::id::{ClusterId, EventId};
use bascule_model::time::Millis;
use bascule_model::uid::NodeId;
use bascule_tests::Outcome;
use bascule_tests::chance::{SystemAmbient, TestRng};
use rustix::time::{ClockId, clock_gettime};

const RECORDS: u64 = 1_000_000;
const RECORDS_PER_ENTRY: usize = 16;
const USERS: u64 = 20;
const LOOKUPS: usize = 200;
const PAGE: usize = 50;
const GOAL: Duration = Duration::from_millis(100);
const OPTIONS: Options = Options {
    node: NodeId(1),
    management_retention_ms: u64::MAX,
    data_retention_ms: u64::MAX,
    data_limit_bytes: u64::MAX,
};

/// A name, the filter for a random record's number, and the least number of matches.
type Query = (&'static str, fn(u64) -> Filter, usize);

const QUERIES: [Query; 6] = [
    ("newest", |_| Filter::default(), PAGE),
    ("time", |number| Filter { end: Some(time(number)), ..Filter::default() }, 1),
    ("user", |number| with(Attribute::Username, user(number)), PAGE),
    ("request id", |number| with(Attribute::RequestId, id(number, 1).to_string()), 1),
    ("rare operation", |_| with(Attribute::EventName, "SendMessage".into()), 1),
    ("no match", |number| with(Attribute::AccessKeyId, number.to_string()), 0),
];

struct Threads;

impl Spawn for Threads {
    fn spawn(&self, _: TaskKind, work: PortFuture<'static, ()>) {
        tokio::spawn(work);
    }

    fn block(&self, _: TaskKind, work: Box<dyn FnOnce() + Send>) {
        tokio::task::spawn_blocking(work);
    }
}

fn with(attribute: Attribute, value: String) -> Filter {
    Filter { attributes: vec![(Attribute::AccountId, "000000000001".into()), (attribute, value)], ..Filter::default() }
}

fn id(number: u64, purpose: u64) -> EventId {
    let mut rng = TestRng::seeded(4 * number + purpose);
    EventId(((u128::from(rng.draw()) << 64) | u128::from(rng.draw())).to_le_bytes())
}

const fn time(number: u64) -> Millis {
    Millis(1_800_000_000_000 + number / 20)
}

fn user(number: u64) -> String {
    format!("producer-{}", TestRng::seeded(number).draw() % USERS)
}

fn compact_record(number: u64) -> Vec<u8> {
    let (user, [high, low]) = (user(number), [2, 3].map(|purpose| u128::from_le_bytes(id(number, purpose).0)));
    let arn = format!("arn:aws:iam::000000000001:user/{user}");
    let parameters = format!(r#"{{"entryCount":1,"entriesSha256":"{high:032x}{low:032x}"}}"#);
    let record = Record {
        event_id: id(number, 0),
        request_id: id(number, 1),
        time: time(number),
        node: 1,
        region: "local",
        listener: "grpc",
        source: "events.amazonaws.com",
        name: if number.is_multiple_of(25_000) { "SendMessage" } else { "PutEvents" },
        data_event: true,
        identity: Identity {
            kind: "IAMUser",
            principal_id: "17",
            arn: &arn,
            account: Some(1),
            user_name: &user,
            ..Identity::default()
        },
        address: Some([127, 0, 0, 1].into()),
        user_agent: "tonic/0.14",
        tls: Tls {
            version: "TLSv1.3",
            cipher_suite: "TLS_AES_256_GCM_SHA384",
            host: "localhost",
            certificate_serial: "5f1c0a77d2e94b03",
        },
        account: Some(1),
        parameters: &parameters,
        decisions: vec![Decision {
            action: "events:PutEvents",
            resource: "arn:aws:events:local:000000000001:event-bus/orders",
            allowed: true,
            policy_type: "identity",
            policy: "producers",
            statement: 1,
            ..Decision::default()
        }],
        control_index: 100,
        ..Record::default()
    };
    let mut out = Vec::new();
    record.encode(&mut out);
    out
}

fn processor_time() -> Outcome<Duration> {
    Ok(clock_gettime(ClockId::ProcessCPUTime).try_into()?)
}

/// Appends records as apply does, and returns the processor time of all threads, without that of making the records.
fn fill(store: &AuditStore, count: u64) -> Outcome<Duration> {
    let mut used = Duration::ZERO;
    for first in (0..count).step_by(8_000) {
        let records: Vec<_> = (first..count.min(first + 8_000)).map(compact_record).collect();
        let start = processor_time()?;
        for (index, entry) in (first..).zip(records.chunks(RECORDS_PER_ENTRY)) {
            store.append_applied(1, index, &mut entry.iter().map(|record| (record.as_slice(), None)));
        }
        store.sync_all()?;
        used += processor_time()? - start;
    }
    Ok(used)
}

async fn look_up(store: &AuditStore, filter: Filter, at_least: usize) -> Outcome<Duration> {
    let (start, mut found, mut before) = (Instant::now(), 0, None);
    loop {
        let page = store.lookup(Log::Data, filter.clone(), before, PAGE - found).await?;
        (found, before) = (found + page.records.len(), page.next);
        if found == PAGE || before.is_none() {
            ensure!(found >= at_least, "{filter:?} found only {found} records");
            return Ok(start.elapsed());
        }
    }
}

#[tokio::main]
async fn main() -> Outcome {
    let count = std::env::var("BASCULE_BENCH_RECORDS").map_or(Ok(RECORDS), |text| text.parse())?;
    ensure!(count >= 10_000, "BASCULE_BENCH_RECORDS must be at least 10000, but is {count}");
    let (dir, mut out, mut rng) = (tempfile::tempdir()?, io::stdout(), TestRng::from_env("audit"));
    let cipher = AtRestCipher::start(ClusterId([1; 16]), Secret::generate(&SystemAmbient)?, Arc::new(SystemAmbient))?;
    let open = || AuditStore::open(dir.path(), OPTIONS, cipher.clone(), Arc::new(SystemAmbient), Arc::new(Threads));

    let each_us = fill(&*open()?, count)?.as_secs_f64() * 1e6 / count as f64;
    let sizes = fs::read_dir(dir.path().join("data"))?.map(|file| Ok(file?.metadata()?.len()));
    let stored = sizes.sum::<io::Result<u64>>()? / count;
    let (start, store) = (Instant::now(), open()?);
    writeln!(out, "{count} records; a restart takes {:.1?}", start.elapsed())?;
    ensure!(store.head(Log::Data).size == count, "records were lost");
    let json = store.read(Log::Data, Filter::default(), 1, 1).await?.records[0].json.len();
    writeln!(out, "per record: {each_us:.2} µs of processor time, {stored} bytes on disk, {json} bytes of JSON")?;

    let mut worst = Duration::ZERO;
    for (name, filter, at_least) in QUERIES {
        let mut times = Vec::new();
        for _ in 0..LOOKUPS {
            times.push(look_up(&store, filter(rng.draw() % count), at_least).await?);
        }
        times.sort();
        let (p50, p99) = (times[LOOKUPS / 2], times[LOOKUPS * 99 / 100]);
        writeln!(out, "look-up, {name:<16} p50 {p50:>8.1?}   p99 {p99:>8.1?}")?;
        worst = worst.max(p99);
    }
    writeln!(out, "p99 under {GOAL:?}: {}", if worst < GOAL { "met" } else { "NOT MET" })?;
    Ok(())
}
