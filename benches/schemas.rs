//! Benchmarks validation: a usual event, the worst known cases, and puts with 100 enforced schemas against none.
//!
//! Each put sends ten 1 KiB events over mTLS to a daemon on loopback, where one rule stores them in a queue.

use std::hint::black_box;
use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::ensure;
use bascule_api::v1::{CreateRegistryRequest, CreateSchemaRequest, CreateValidatorRequest, SchemaType, ValidationMode};
use bascule_schema::{Format, Schema};
use bascule_tests::Outcome;
use bascule_tests::client::{Client, entry, target};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::orders;
use serde_json::{Map, Value, json};
use tokio::task::JoinSet;

mod rounds;
mod stretch;
#[path = "../crates/schema/src/schema/tests/worst.rs"]
mod worst;

use rounds::{over, shown};
use stretch::Measurement;

/// Many short rounds, because one flush or compaction halves the rate of the round that it falls into.
const ROUNDS: usize = 60;
const STRETCH: Duration = Duration::from_millis(400);
const SCHEMAS: usize = 100;
const IN_FLIGHT: usize = 32;
const CONNECTIONS: usize = 4;
const BATCH: usize = 10;

/// A closed schema for orders, which differs for each number.
fn usual_schema(number: usize) -> String {
    let object = |properties: Value| {
        let names: Vec<&String> = properties.as_object().into_iter().flat_map(Map::keys).collect();
        json!({"type": "object", "required": names, "properties": properties, "additionalProperties": false})
    };
    let (text, price) =
        (json!({"type": "string", "maxLength": 1_000 + number}), json!({"type": "number", "minimum": 0}));
    let mut schema = object(json!({
        "id": {"type": "string", "pattern": "^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$"},
        "status": {"enum": ["placed", "paid", "shipped"]},
        "customer": object(json!({"name": text, "email": text, "city": text})),
        "lines": {"type": "array", "minItems": 1, "items": {"$ref": "#/$defs/line"}},
        "total": price,
        "note": text,
    }));
    schema["$defs"]["line"] = object(json!({"sku": text, "count": {"type": "integer", "minimum": 1}, "price": price}));
    schema.to_string()
}

/// An order of 1 KiB with 27 values.
fn usual_detail() -> String {
    let mut order = json!({
        "id": "3f2b8c1e-5d4a-4b7c-9e0f-1a2b3c4d5e6f",
        "status": "placed",
        "customer": {"name": "Ada Example", "email": "ada@example.com", "city": "Lisbon"},
        "lines": vec![json!({"sku": "A-113", "count": 2, "price": 10.25}); 4],
        "total": 82.0,
        "note": "",
    });
    order["note"] = orders::padding(1_024 - order.to_string().len()).into();
    order.to_string()
}

/// Schemas that are costly to compile, and are accepted or refused only late.
fn slow_to_compile() -> Vec<(&'static str, String)> {
    let properties = |count: usize, rule: &dyn Fn(usize) -> Value| json!({"properties": Map::from_iter((0..count).map(|at| (format!("{at:x}"), rule(at))))});
    let patterns = |count: usize, text: &str| properties(count, &|at| json!({"pattern": format!("{text}{at}")}));
    let name_patterns = Map::from_iter((0..2_500).map(|at| (format!("[ab]{at:x}"), true.into())));
    let all = [
        ("many properties", properties(9_999, &|_| json!({}))),
        ("doubled references", worst::doubled(json!({}), 12)),
        ("nested unevaluatedProperties", worst::nested_unevaluated(7)),
        ("large patterns", patterns(1_000, "\\p{L}{9}")),
        ("large classes", patterns(20, &format!("[{}]", "\\pL\\PC".repeat(160)))),
        ("escapes", patterns(20, &"\\cA".repeat(330))),
        ("one long name pattern", json!({"patternProperties": {"(?<a>\\cA)".repeat(9_000): true}})),
        ("many patternProperties", json!({"patternProperties": name_patterns, "unevaluatedProperties": false})),
    ];
    all.into_iter().map(|(name, schema)| (name, schema.to_string())).collect()
}

/// The result of the work, and the median of three times in milliseconds.
fn timed<T>(work: impl Fn() -> T) -> (T, f64) {
    let mut runs = [(); 3].map(|()| {
        let began = Instant::now();
        (work(), began.elapsed().as_secs_f64() * 1e3)
    });
    runs.sort_by(|left, right| left.1.total_cmp(&right.1));
    let [_, median, _] = runs;
    median
}

fn validation(out: &mut impl Write) -> Outcome {
    let (schema, detail) = (Schema::compile(Format::Draft2020, &usual_schema(0))?, usual_detail());
    let (result, ms) = timed(|| (0..100_000).try_for_each(|_| schema.validate(black_box(&detail))));
    result?;
    writeln!(out, "a usual event of 1 KiB: {:.1} µs\n\nvalidating 1 MiB                   ms", ms / 100.0)?;
    for case in worst::cases(1 << 20) {
        let schema = Schema::compile(Format::Draft2020, &case.schema)?;
        let (result, ms) = timed(|| schema.validate(&case.event));
        ensure!(result.is_err_and(|it| it.message.contains("steps to validate")), "{} ended early", case.name);
        writeln!(out, "{:<32} {ms:>4.0}", case.name)?;
    }
    writeln!(out, "\ncompiling                          ms")?;
    for (name, content) in slow_to_compile() {
        let (result, ms) = timed(|| Schema::compile(Format::Draft2020, &content));
        writeln!(out, "{name:<32} {ms:>4.0}  {}", if result.is_ok() { "accepted" } else { "refused" })?;
    }
    Ok(())
}

async fn puts(clients: &[Arc<Client>]) -> Outcome<Measurement> {
    let began = Instant::now();
    let mut callers = JoinSet::new();
    for caller in 0..IN_FLIGHT {
        let (client, detail) = (Arc::clone(&clients[caller % clients.len()]), usual_detail());
        callers.spawn(async move {
            let mut times = Vec::new();
            while began.elapsed() < STRETCH {
                let first = (caller + times.len()) * BATCH;
                let events =
                    (first..first + BATCH).map(|at| entry(&format!("shop-{}", at % SCHEMAS), "Placed", &detail));
                let (events, at) = (events.collect(), Instant::now());
                client.put(events).await?;
                times.push(u64::try_from(at.elapsed().as_micros())?);
            }
            Outcome::Ok(times)
        });
    }
    Measurement::gather(callers, began).await
}

/// Makes the default bus reject the events of each source that do not fit its schema.
async fn enforce(client: &Client) -> Outcome {
    let registry = CreateRegistryRequest { name: "shops".to_owned(), ..Default::default() };
    client.session().schemas().create_registry(registry).await?;
    for number in 0..SCHEMAS {
        let name = format!("shop-{number}");
        let schema = CreateSchemaRequest {
            registry_name: "shops".to_owned(),
            name: name.clone(),
            r#type: SchemaType::JsonSchema202012.into(),
            content: usual_schema(number),
            ..Default::default()
        };
        let schema = client.session().schemas().create_schema(schema).await?.into_inner().schema.unwrap_or_default();
        let (account, _) = schema.arn.split_once(":schema/").unwrap_or_default();
        let validator = CreateValidatorRequest {
            name: name.clone(),
            event_bus_arn: format!("{}:event-bus/default", account.replace(":schemas:", ":events:")),
            source: name,
            schema_arn: schema.arn.clone(),
            mode: ValidationMode::Reject.into(),
            ..Default::default()
        };
        client.session().validators().create_validator(validator).await?;
    }
    Ok(())
}

/// A daemon under test and its measurements.
struct Subject {
    clients: Vec<Arc<Client>>,
    daemon: Daemon,
    rounds: Vec<Measurement>,
}

impl Subject {
    async fn start(home: &Path, is_enforcing: bool) -> Outcome<Self> {
        let mut options = Options::default().home(home);
        // Raise the rate limits, since all load comes from one principal.
        let limits = ["limits.principal_calls_per_second=1000000", "limits.bus_events_per_second=10000000"];
        options.settings.extend(limits.map(str::to_owned));
        let daemon = Daemon::start(&options)?;
        let mut clients = Vec::new();
        for _ in 0..CONNECTIONS {
            clients.push(Arc::new(Client::operator(&daemon).await?));
        }
        if is_enforcing {
            enforce(&clients[0]).await?;
        }
        let queue = clients[0].queue("orders").await?;
        clients[0].rule("", "all", r#"{"detail-type":["Placed"]}"#).await?;
        clients[0].targets("", "all", vec![target("queue", &queue)]).await?;
        puts(&clients).await?;
        let invalid = clients[0].put_one(entry("shop-99", "Placed", "{}")).await;
        ensure!(invalid.is_err() == is_enforcing, "an invalid event gave {invalid:?}");
        Ok(Self { clients, daemon, rounds: Vec::new() })
    }
}

async fn rates(folder: &Path, out: &mut impl Write) -> Outcome {
    let mut subjects =
        [Subject::start(&folder.join("none"), false).await?, Subject::start(&folder.join("all"), true).await?];
    for round in 0..ROUNDS {
        // The order changes, because a daemon still flushes while the next one is measured.
        for which in [round % 2, 1 - round % 2] {
            let measured = puts(&subjects[which].clients).await?;
            subjects[which].rounds.push(measured);
        }
    }
    writeln!(out, "\nschemas  events a second (range)   p99 µs of a put (range)")?;
    for (which, subject) in subjects.iter().enumerate() {
        let rate = shown(over(&subject.rounds, |one| one.rate * BATCH as f64));
        let p99 = shown(over(&subject.rounds, |one| one.at(0.99)));
        writeln!(out, "{:<8} {rate:<25} {p99}", which * SCHEMAS)?;
    }
    let [none, all] = subjects.each_ref().map(|subject| subject.rounds.iter().map(|one| one.rate).sum::<f64>());
    writeln!(out, "over all rounds, puts keep {:.0} % of their rate; the goal is 80 %", 100.0 * all / none)?;
    subjects.into_iter().try_for_each(|subject| subject.daemon.end())
}

fn main() -> Outcome {
    let mut out = io::stdout().lock();
    validation(&mut out)?;
    // Use the build folder, because the temporary folder may be in memory.
    let folder = tempfile::Builder::new().prefix("bench-").tempdir_in(std::env::current_exe()?.with_file_name(""))?;
    tokio::runtime::Builder::new_multi_thread().enable_all().build()?.block_on(rates(folder.path(), &mut out))
}
