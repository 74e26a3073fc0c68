//! Tests of the settings of a pipe.

use bascule_api::v1::{PipeFilter, PipeFilterCriteria};

use super::*;

const QUEUE: &str = "arn:aws:sqs:us-east-1:000000000000:q";
const BUS: &str = "arn:aws:events:us-east-1:000000000000:event-bus/b";
const WEBHOOK: &str = "arn:aws:events:us-east-1:000000000000:api-destination/d";
const FUNCTION: &str = "arn:aws:lambda:us-east-1:000000000000:function:f";

fn pipe(source: &str, target: &str) -> Request {
    let connection_arn =
        if source.starts_with("arn:") { "" } else { "arn:aws:events:us-east-1:000000000000:connection/c" };
    Request {
        name: "p".into(),
        source: source.into(),
        target: target.into(),
        connection_arn: connection_arn.into(),
        ..Request::default()
    }
}

fn read(request: &Request) -> Result<Settings, String> {
    Settings::of(request, AccountId::default()).map_err(|refusal| refusal.message)
}

#[test]
fn sources_get_their_defaults() {
    for (request, address, kind) in [
        (pipe("postgres://db/shop", BUS), "db:5432", r#"database: "shop""#),
        (pipe("postgresql://[::1]:6/shop", BUS), "[::1]:6", "bascule_outbox"),
        (Request { topic: "t".into(), ..pipe("smk://k:1", BUS) }, "k:1", "bascule.000000000000.p"),
        (Request { queue: "a b".into(), ..pipe("amqp://r/", BUS) }, "r:5671", r#"virtual_host: "/""#),
        (Request { queue: "q".into(), plaintext: true, ..pipe("amqp://r", BUS) }, "r:5672", r#"queue: "q""#),
        (Request { stream: "S".into(), consumer: "c".into(), ..pipe("nats://n", BUS) }, "n:4222", r#"consumer: "c""#),
    ] {
        let source = read(&request).unwrap().source;
        assert_eq!(source.addresses[0].to_string(), address);
        assert!(format!("{:?}", source.kind).contains(kind), "{:?}", source.kind);
    }
}

#[test]
fn the_first_call_decides_the_batch_size() {
    let with_query = |value: &str| {
        let http =
            HttpParameters { query_string_parameters: [("id".into(), value.into())].into(), ..Default::default() };
        Request { batch_size: 5, http_parameters: Some(http), ..pipe(QUEUE, WEBHOOK) }
    };
    for (request, records, reads_answer) in [
        (with_query("7"), 5, true),
        (with_query("$.body.id"), 1, false),
        (pipe(QUEUE, WEBHOOK), 1, false),
        (Request { batch_size: 5, ..pipe(QUEUE, WEBHOOK) }, 5, true),
        (pipe(QUEUE, FUNCTION), 10, true),
        (pipe("postgres://db/shop", FUNCTION), 100, true),
        (Request { invocation_type: PipeInvocationType::FireAndForget.into(), ..pipe(QUEUE, FUNCTION) }, 10, false),
        (pipe(QUEUE, BUS), BUS_BATCH_RECORDS, false),
        (Request { enrichment: WEBHOOK.into(), ..pipe(QUEUE, BUS) }, 1, false),
    ] {
        let settings = read(&request).unwrap();
        assert_eq!((settings.pacing.job_records, settings.reads_answer), (records, reads_answer), "{}", request.target);
    }
}

#[test]
fn wrong_settings_are_named() {
    let filters = |patterns: &[&str]| Request {
        filter_criteria: Some(PipeFilterCriteria {
            filters: patterns.iter().map(|it| PipeFilter { pattern: (*it).into() }).collect(),
        }),
        ..pipe(QUEUE, BUS)
    };
    for (request, expected) in [
        (pipe("arn:aws:kinesis:us-east-1:000000000000:stream/s", BUS), "Kinesis streams are not supported"),
        (pipe("arn:aws:dynamodb:us-east-1:000000000000:table/t/stream/1", BUS), "DynamoDB streams are not supported"),
        (pipe("mysql://db/shop", BUS), "postgres://HOST:PORT/DATABASE"),
        (pipe("postgres://db", BUS), "postgres://HOST:PORT/DATABASE"),
        (pipe("postgres://me:hunter2@db/shop", BUS), "no login"),
        (pipe("host=db password=hunter2", BUS), "no login"),
        (Request { connection_arn: String::new(), ..pipe("postgres://db/shop", BUS) }, "needs a connection"),
        (Request { table: "a;b".into(), ..pipe("postgres://db/shop", BUS) }, "Table"),
        (Request { topic: "t".into(), ..pipe("postgres://db/shop", BUS) }, "only a pipe from Kafka"),
        (Request { plaintext: true, ..pipe(QUEUE, BUS) }, "a broker or a database"),
        (pipe("kafka://k", BUS), "Topic"),
        (pipe("amqp://r", BUS), "Queue"),
        (Request { stream: "S".into(), consumer: "a.>".into(), ..pipe("nats://n", BUS) }, "Consumer"),
        (Request { batch_size: 10_001, ..pipe(QUEUE, FUNCTION) }, "at most 10000"),
        (Request { desired_state: 9, ..pipe(QUEUE, BUS) }, "RUNNING or STOPPED"),
        (Request { detail_type: "x".into(), ..pipe(QUEUE, WEBHOOK) }, "needs a bus"),
        (Request { event_source: "aws.s3".into(), ..pipe(QUEUE, BUS) }, "must not begin with `aws.`"),
        (Request { dead_letter_queue_arn: QUEUE.into(), ..pipe(QUEUE, BUS) }, "own redrive policy"),
        (Request { enrichment: BUS.into(), ..pipe(QUEUE, BUS) }, "API destination or a Lambda function"),
        (filters(&["{\"a\":[1]}"; 6]), "at most 5"),
        (pipe(QUEUE, "arn:aws:states:us-east-1:000000000000:stateMachine:m"), "FIRE_AND_FORGET"),
        (filters(&[""]), "needs a pattern"),
        (filters(&["{\"a\":1}"]), "pattern"),
    ] {
        let found = read(&request).err().unwrap_or_default();
        assert!(found.contains(expected) && !found.contains("hunter2"), "{expected}: {found}");
    }
}
