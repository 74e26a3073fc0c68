//! Tests what the CLI reports and shows about workers: `queue consume`, `fail`, `peek` and `status`, and `event explain`.

use std::fs;
use std::process::Command;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};

use bascule_tests::Outcome;
use bascule_tests::binaries::Program;
use bascule_tests::client::{Client, entry};
use bascule_tests::command::{self, CliOutput};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::released::{Release, ReleasedBinaries};
use bascule_tests::wait::{LONG_PAUSE, WAIT_TIMEOUT, until_every};

/// A daemon whose events go to the queue `jobs`, which has the dead-letter queue `rejects`. A received message does not
/// come again by itself while a test runs.
async fn jobs() -> Outcome<(Daemon, Client)> {
    let daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    client.queued("jobs", r#"{"source":["shop"]}"#).await?;
    client.queue("rejects").await?;
    json_of(&daemon, "queue update jobs --visibility-timeout 3600 --redrive-arn rejects --max-receive-count 9")?;
    Ok((daemon, client))
}

fn json_of(daemon: &Daemon, line: &str) -> Outcome<Value> {
    command::run_json(daemon, &Vec::from_iter(line.split(' ')))
}

fn bascule(daemon: &Daemon, line: &str) -> Outcome<Command> {
    let mut command = Command::new(Program::Command.find()?);
    command.args(line.split(' ')).env("BASCULE_CONTEXT", daemon.context_path());
    Ok(command)
}

fn finish(command: &mut Command) -> Outcome<CliOutput> {
    let done = command.output()?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    Ok(CliOutput { code: done.status.code(), output: text(&done.stdout), errors: text(&done.stderr) })
}

fn consume(daemon: &Daemon, options: &str, script: &str) -> Outcome<CliOutput> {
    finish(bascule(daemon, &format!("queue consume jobs {options} -- sh -c"))?.arg(script))
}

/// Waits until the table of a command has all these texts, in this order.
async fn shows(daemon: &Daemon, line: &str, texts: &[&str]) -> Outcome {
    let mut last = String::new();
    let seen = until_every(LONG_PAUSE, line, WAIT_TIMEOUT, async || {
        let said = finish(&mut bascule(daemon, line)?)?;
        last = said.output + &said.errors;
        Ok(texts.iter().try_fold(last.as_str(), |rest, text| Some(rest.split_once(text)?.1)).map(drop))
    })
    .await;
    seen.with_context(|| format!("expected {texts:?} in:\n{last}"))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_job_is_seen_from_its_event_to_the_dead_letter_queue() -> Outcome {
    let (daemon, client) = jobs().await?;
    let id = client.put_one(entry("shop", "paid", r#"{"order":42}"#)).await?;
    let script = r#"case $BASCULE_RECEIVE_COUNT in
        1) printf 'no \033[1mstock\n' >&2; exit 3;;
        2) echo 'retry-after 0 the bank is closed' > "$BASCULE_RESULT_FILE"; exit 1;;
        *) echo "give-up no order for $BASCULE_EVENT_ID" > "$BASCULE_RESULT_FILE";;
    esac"#;
    let said = consume(&daemon, "--count 3 --backoff --report-stderr", script)?;
    ensure!(said.code == Some(1) && said.errors.contains("0 deleted, 3 failed"), "{said:?}");
    ensure!(said.errors.contains("no \u{1b}[1mstock\n"), "{said:?}");

    let reason = format!("no order for {id}");
    let peeked = json_of(&daemon, "queue peek rejects")?;
    assert_eq!(json!([peeked["Messages"][0]["EventId"], peeked["Messages"][0]["LastError"]]), json!([id, reason]));
    assert_eq!(json_of(&daemon, "queue peek rejects")?, peeked);
    let steps = [
        "DEAD_LETTERED",
        "stored in the queue",
        "received from `jobs` by ",
        "exit status: 3; stderr: no \\u{1b}[1mstock",
        "the bank is closed",
        &reason,
        "moved from `jobs` to its dead-letter queue, `rejects`",
        "received 3 times",
    ];
    shows(&daemon, &format!("event explain {id}"), &steps).await?;
    shows(&daemon, "event search --preview", &["DETAIL", &id, "DEAD_LETTERED", r#"{"order":42}"#]).await?;
    shows(&daemon, "queue list", &["CONSUMERS", "rejects", "DEAD_LETTERS", "queue `rejects`: "]).await?;
    // By its name, the queue would be beyond the limit.
    shows(&daemon, "top --count 1 --limit 1", &["queue `rejects`: ", "PROBLEM", "DEAD_LETTERS", "jobs"]).await?;
    shows(&daemon, "queue status rejects", &["(DEAD_LETTERS)", "do: ", ":jobs"]).await?;
    shows(&daemon, "queue status jobs", &["CONSUMER", "127.0.0.1", "bascule-rust/"]).await?;
    shows(&daemon, "metric get --queue jobs", &["ApproximateAgeOfOldestMessage", "NumberOfMessagesFailed"]).await?;
    shows(&daemon, "metric get IngestionToInvocationSuccessLatency --statistic p99", &["p99 per"]).await?;
    shows(&daemon, "queue receive rejects --visibility-timeout 0", &["LastError:", &reason]).await?;
    shows(&daemon, "queue subscribe rejects --count 1 --delete", &["LastError:", &reason]).await?;
    shows(&daemon, &format!("event explain {id}"), &["deleted from `rejects`"]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn fail_retries_or_gives_up_and_warns_if_it_cannot() -> Outcome {
    let (daemon, _client) = jobs().await?;
    json_of(&daemon, "queue send jobs --body job")?;
    let fail = |queue: &str, flags: &str| -> Outcome<Value> {
        let received = json_of(&daemon, &format!("queue receive {queue} --wait 20 --visibility-timeout 3600"))?;
        let handle = received["Messages"][0]["ReceiptHandle"].as_str().context("no message")?;
        json_of(&daemon, &format!("queue fail {queue} --receipt-handle {handle} {flags}"))
    };
    assert_eq!(fail("jobs", "--error first --retry-after 0")?["DeadLetterQueueArn"], Value::Null);
    assert_eq!(json_of(&daemon, "queue peek jobs")?["Messages"][0]["LastError"], "first");
    let moved = fail("jobs", "--error second --give-up")?;
    ensure!(moved["DeadLetterQueueArn"].as_str().is_some_and(|arn| arn.ends_with(":rejects")), "{moved}");
    let stayed = fail("rejects", "--error third --give-up")?;
    ensure!(stayed["DeadLetterQueueArn"].is_null() && stayed["Warnings"][0].is_object(), "{stayed}");
    let message = &json_of(&daemon, "queue peek rejects")?["Messages"][0];
    ensure!(message["LastError"] == "third" && message["HiddenUntilTime"].is_string(), "{message}");
    for (flags, code) in [("--retry-after 13h", 2), ("--retry-after 1 --give-up", 2), ("--give-up", 3)] {
        let said = finish(&mut bascule(&daemon, &format!("queue fail jobs --receipt-handle x --error e {flags}"))?)?;
        assert_eq!(said.code, Some(code), "{flags}: {said:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn consume_keeps_the_end_of_a_long_stderr_and_needs_no_temporary_folder() -> Outcome {
    let (daemon, _client) = jobs().await?;
    json_of(&daemon, "queue send jobs --body job")?;
    let said = consume(&daemon, "--count 1 --backoff 0", "echo token >&2; exit 8")?;
    ensure!(said.errors.starts_with("token\n"), "{said:?}");
    assert_eq!(json_of(&daemon, "queue peek jobs")?["Messages"][0]["LastError"], "exit status: 8");
    let mut limited = Command::new("sh");
    limited.args([
        "-c",
        r#"ulimit -n 256; exec "$0" queue consume jobs --concurrency 100 --count 1 --report-stderr -- false"#,
    ]);
    let said = finish(limited.arg(Program::Command.find()?).env("BASCULE_CONTEXT", daemon.context_path()))?;
    ensure!(said.code == Some(2) && said.errors.contains("ulimit -n 364"), "{said:?}");
    let said = consume(&daemon, "--count 1 --backoff 0 --report-stderr", "seq 100000 >&2; exit 9")?;
    assert_eq!(said.errors.lines().filter(|line| line.parse::<u32>().is_ok()).count(), 100_000);
    let peeked = json_of(&daemon, "queue peek jobs")?;
    let error = peeked["Messages"][0]["LastError"].as_str().unwrap_or_default();
    ensure!(error.starts_with("exit status: 9; stderr: …") && error.ends_with("\n100000"), "{peeked}");

    let folder = daemon.home().join("temporary");
    let in_folder = |script: &str| {
        finish(
            bascule(&daemon, "queue consume jobs --count 1 --backoff 0 -- sh -c")?.arg(script).env("TMPDIR", &folder),
        )
    };
    let said = in_folder(r#"echo retry-after 0 "$BASCULE_RESULT_FILE" > "$BASCULE_RESULT_FILE""#)?;
    let expected = if fs::exists("/dev/shm")? { "reported: /dev/shm/" } else { "set TMPDIR" };
    ensure!(said.errors.contains(expected) && said.errors.contains("0 deleted, 1 failed"), "{said:?}");
    fs::create_dir(&folder)?;
    let said = in_folder(r#"echo later > "$BASCULE_RESULT_FILE""#)?;
    ensure!(said.errors.contains("but holds `later`") && said.errors.contains("0 deleted, 1 failed"), "{said:?}");
    assert_eq!(in_folder("true")?.code, Some(0));
    assert_eq!(fs::read_dir(&folder)?.count(), 0);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn consume_neither_waits_for_nor_kills_a_process_that_a_command_leaves_behind() -> Outcome {
    let (daemon, _client) = jobs().await?;
    for _ in 0..2 {
        json_of(&daemon, "queue send jobs --body job")?;
    }
    // The first command's child writes only after the second command has begun, which in turn waits for that.
    let script = r#"await() { while ! test -e "$1" && kill -0 $PPID; do sleep 0.05; done; }
        if mkdir first 2> /dev/null; then (await second; seq 100000 >&2 && touch written) > /dev/null &
        else touch second; await written; fi"#;
    let said = finish(
        bascule(&daemon, "queue consume jobs --count 2 --report-stderr -- sh -c")?
            .arg(script)
            .current_dir(daemon.home()),
    )?;
    ensure!(said.code == Some(0) && said.errors.starts_with("1\n2\n"), "{:?}: {:.200}", said.code, said.errors);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_older_node_still_gets_delays_and_shows_no_status() -> Outcome {
    let name = "an_older_node_still_gets_delays_and_shows_no_status";
    let Some(released) = ReleasedBinaries::of(Release::V0_4, name)? else { return Ok(()) };
    let daemon = Daemon::start(&Options::small().binary(&released.basculed))?;
    json_of(&daemon, "queue create jobs --visibility-timeout 3600")?;
    json_of(&daemon, "queue send jobs --body job")?;
    let said = consume(&daemon, "--count 3 --backoff", "test $BASCULE_RECEIVE_COUNT = 3")?;
    ensure!(said.errors.contains("1 deleted, 2 failed"), "{said:?}");
    assert_eq!(said.errors.matches("errors are not recorded").count(), 1, "{said:?}");
    for line in ["queue list", "top --count 1", "metric get --queue jobs"] {
        let said = finish(&mut bascule(&daemon, line)?)?;
        ensure!(said.code == Some(0) && !said.output.contains("PROBLEM"), "{line}: {said:?}");
    }
    Ok(())
}
