//! Checks over gRPC that each case in `$BASCULE_VECTORS/event-patterns.jsonl` gets the same result as in EventBridge.

use std::env;
use std::fs;
use std::path::Path;

use anyhow::{Context as _, ensure};
use bascule_api::status::Refusal;
use bascule_api::v1::TestEventPatternRequest;
use bascule_tests::client::Client;
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::{Outcome, skip};
use serde::Deserialize;

/// The folder of the vectors.
const VECTORS_ENV: &str = "BASCULE_VECTORS";
/// A file with fewer rows is incomplete.
const ROWS_LEAST: usize = 100;

/// Rows where we deliberately differ, with the reason. At most twelve are allowed.
const DEVIATIONS: [(&str, &str); 0] = [];

/// One row, in the format documented with the vectors.
#[derive(Debug, Deserialize)]
struct Row {
    name: String,
    pattern: String,
    event: String,
    expect: String,
    #[serde(default)]
    error_code: String,
    #[serde(default)]
    error_message: String,
}

/// A result: `match`, `nomatch`, or an error code with its reason.
#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    Match,
    NoMatch,
    Error(String, String),
}

/// Returns the first line after `Reason: `, or the first line of the text if it has no such marker.
fn deciding(message: &str) -> String {
    let text = message.split_once("Reason: ").map_or(message, |(_, reason)| reason);
    text.lines().next().unwrap_or_default().to_owned()
}

fn expected(row: &Row) -> Outcome<Verdict> {
    Ok(match row.expect.as_str() {
        "match" => Verdict::Match,
        "nomatch" => Verdict::NoMatch,
        "error" => Verdict::Error(row.error_code.clone(), deciding(&row.error_message)),
        other => anyhow::bail!("`{}` expects `{other}`", row.name),
    })
}

async fn verdict(client: &Client, row: &Row) -> Outcome<Verdict> {
    let request = TestEventPatternRequest { event_pattern: row.pattern.clone(), event: row.event.clone() };
    Ok(match client.session().rules().test_event_pattern(request).await {
        Ok(answer) if answer.get_ref().result => Verdict::Match,
        Ok(_) => Verdict::NoMatch,
        Err(status) => {
            let refusal = Refusal::from_status(&status)?;
            Verdict::Error(refusal.reason.aws_error().to_owned(), deciding(&refusal.message))
        }
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn every_vector_gives_the_recorded_result() -> Outcome {
    let Some(folder) = env::var_os(VECTORS_ENV) else {
        return Ok(skip("vectors::every_vector_gives_the_recorded_result", &format!("{VECTORS_ENV} is not set"))?);
    };
    let path = Path::new(&folder).join("event-patterns.jsonl");
    let text = fs::read_to_string(&path).with_context(|| path.display().to_string())?;
    let daemon = Daemon::start(&Options::default())?;
    let client = Client::operator(&daemon).await?;
    let (mut count, mut wrong) = (0, Vec::new());
    for line in text.lines() {
        let row: Row = serde_json::from_str(line)?;
        count += 1;
        let (expected, found) = (expected(&row)?, verdict(&client, &row).await?);
        let deviates = DEVIATIONS.iter().any(|(name, _)| *name == row.name);
        // Also fail if a listed deviation no longer occurs.
        if (expected == found) == deviates {
            wrong.push(format!("{}: expected {expected:?}, found {found:?}", row.name));
        }
    }
    ensure!(count >= ROWS_LEAST, "only {count} rows in {}", path.display());
    ensure!(wrong.is_empty(), "{} of {count} rows:\n{}", wrong.len(), wrong.join("\n"));
    Ok(())
}

#[test]
fn reason_text_is_extracted_from_messages() {
    for (message, expected) in [
        ("Event pattern is not valid. Reason: Why\n at [Source]", "Why"),
        ("Parameter Event is not valid.", "Parameter Event is not valid."),
        ("", ""),
    ] {
        assert_eq!(deciding(message), expected);
    }
    assert!(DEVIATIONS.len() <= 12 && DEVIATIONS.iter().all(|(_, reason)| !reason.is_empty()));
}
