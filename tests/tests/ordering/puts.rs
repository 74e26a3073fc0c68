//! Tests tokens, attempts and the refusals of entries with a key.

use std::fs;
use std::path::Path;

use bascule_api::v1::{PutEventsRequest, PutEventsRequestEntry};
use bascule_tests::Outcome;
use bascule_tests::client::{Client, entry};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::receiver::Receiver;

use super::{ALL, keyed, on, ordered_hook};
use crate::providers::setup::cli;

fn with_token(token: &str, entry: PutEventsRequestEntry) -> PutEventsRequestEntry {
    PutEventsRequestEntry { client_token: token.to_owned(), ..entry }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeat_gets_the_first_id_in_one_call_and_after_a_crash() -> Outcome {
    let mut daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    client.queued("all", ALL).await?;
    cli(&daemon, "bus create unmatched --client-token-path $.detail.id")?;
    let entries = [
        with_token("t", keyed("a", 0)),
        with_token("t", entry("shop", "Order", "{}")),
        on("unmatched", entry("shop", "Order", r#"{"id":"t"}"#)),
    ];
    let ids = client.put([entries.clone(), entries.clone()].concat()).await?;
    assert_eq!(ids[..3], ids[3..]);
    daemon.kill9()?;
    daemon.start_again()?;
    let client = Client::operator(&daemon).await?;
    for (again, id) in client.try_put(entries.into()).await?.entries.iter().zip(&ids) {
        assert!(again.deduplicated && again.event_id == *id, "{again:?}");
    }
    assert_eq!(client.drain_at_least("all", 2).await?.len(), 2);
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_entry_fails_the_later_entries_of_its_key_only() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    client.queued("all", ALL).await?;
    let rows = [
        (with_token("t", keyed("a", 0)), "", ""),
        (with_token("t", keyed("a", 1)), "ENTRY_TOKEN_REUSED", "300"),
        (keyed("a", 2), "ENTRY_PREDECESSOR_FAILED", "key"),
        (PutEventsRequestEntry { detail: "{".into(), ..keyed("b", 0) }, "ENTRY_DETAIL_MALFORMED", ""),
        (keyed("b", 1), "ENTRY_PREDECESSOR_FAILED", "key"),
        (keyed(&"k".repeat(300), 0), "ENTRY_INVALID", "300"),
        (with_token(&"t".repeat(300), keyed("d", 0)), "ENTRY_INVALID", "ClientToken"),
        (keyed("c", 0), "", ""),
    ];
    let response = client.try_put(rows.iter().map(|row| row.0.clone()).collect()).await?;
    for (result, (_, code, part)) in response.entries.iter().zip(rows) {
        assert!(result.error_code == code && result.error_message.contains(part), "{code}: {result:?}");
    }
    assert_eq!(client.drain_at_least("all", 2).await?.len(), 2);
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn resolving_an_attempt_returns_what_it_stored_and_closes_it() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    client.queued("all", ALL).await?;
    let ids_of = async |attempt: &str, resolve: bool| -> Outcome<Vec<String>> {
        let entries = vec![keyed("a", 0), entry("shop", "Order", "{}"), keyed("b", 0)];
        let attempt_id = format!("{attempt}1111111-1111-4111-8111-111111111111");
        let request = PutEventsRequest { entries, attempt_id, resolve, validate_only: resolve, ..Default::default() };
        let response = client.session().events().put_events(request).await?.into_inner();
        assert_eq!(response.resolved, resolve);
        Ok(response.entries.into_iter().map(|it| it.event_id).collect())
    };
    let ids = ids_of("a", false).await?;
    assert_eq!(ids_of("a", true).await?, ids);
    assert_eq!(ids_of("a", true).await?, ids);
    assert_eq!(ids_of("b", true).await?, ["", "", ""]);
    assert_eq!(ids_of("b", false).await?, ["", "", ""], "a late attempt was stored");
    assert_eq!(client.drain_at_least("all", 3).await?.len(), 3);
    daemon.end()
}

/// Returns how many files it has read.
fn assert_no_canary(path: &Path) -> Outcome<usize> {
    if path.is_dir() {
        return fs::read_dir(path)?.map(|entry| assert_no_canary(&entry?.path())).sum();
    }
    assert!(!path.is_file() || !fs::read(path)?.windows(6).any(|bytes| bytes == b"canary"), "{}", path.display());
    Ok(1)
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_and_tokens_are_not_plain_on_disk_or_in_the_log() -> Outcome {
    let mut daemon = Daemon::start(&Options::small())?;
    let (client, receiver) = (Client::operator(&daemon).await?, Receiver::start(&daemon)?);
    ordered_hook(&client, "", &receiver).await?;
    cli(&daemon, "target pause --rule hook --id hook")?;
    client.queued("all.fifo", ALL).await?;
    client.put(vec![with_token("canary-token", keyed("canary-key", 0)), keyed("canary-key", 1)]).await?;
    cli(&daemon, "queue send all.fifo --body x --message-group-id canary-group --message-deduplication-id canary-id")?;
    client.drain_at_least("all.fifo", 3).await?;
    daemon.kill9()?;
    assert!(assert_no_canary(&daemon.data())? + assert_no_canary(&daemon.log_path())? > 5);
    Ok(())
}
