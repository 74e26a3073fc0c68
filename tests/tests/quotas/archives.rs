//! Tests both kinds of size limit of an archive.

use anyhow::ensure;
use bascule_api::v1::{CreateArchiveRequest, UpdateArchiveRequest};
use bascule_tests::archives::everything;
use bascule_tests::client::{Client, entry};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::principals::{TestPrincipals, allow};
use bascule_tests::wait::{self, WAIT_TIMEOUT};
use bascule_tests::{Outcome, another_day};
use tonic::Status;

use super::{SHOP, ensure_refused, order, usage};
use crate::operator::shell::sh;
use crate::providers::setup::cli;

#[tokio::test(flavor = "multi_thread")]
async fn a_full_archive_refuses_only_the_events_that_it_would_keep() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    client.queued("inbox", r#"{"source":["shop","other"]}"#).await?;
    cli(&daemon, &format!("archive create orders --pattern {SHOP} --max-bytes 2KiB"))?;
    client.put_one(order(3_000)).await?;
    let limited = usage(&client).await?.limited_archives;
    ensure!(matches!(&limited[..], [it] if it.name == "orders" && it.size_bytes > 3_000 && it.max_bytes == 2_048));
    let shown = sh(&daemon, "bascule quota usage --output table", 0)?;
    ensure!(shown.lines().any(|line| line.contains("orders") && line.ends_with("of 2.0 KiB")), "{shown}");
    ensure_refused(&client, "LIMIT_EXCEEDED", "MaxBytes").await?;
    let results = client.try_put(vec![order(1), entry("other", "t", "{}"), order(1)]).await?.entries;
    ensure!(results.iter().map(|it| it.error_code.is_empty()).eq([false, true, false]), "{results:?}");
    ensure!(client.drain("inbox").await?.len() == 2 && client.archive_totals("orders").await?.0 == 1);

    let folder = daemon.home().join("export");
    cli(&daemon, &format!("export {}", folder.display()))?;
    cli(&daemon, "archive update orders --max-bytes 0")?;
    client.put_one(order(1)).await?;
    cli(&daemon, &format!("apply {}", folder.display()))?;
    ensure!(cli(&daemon, "archive describe orders")?["MaxBytes"] == 2_048);
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn only_who_may_update_a_bus_can_make_an_archive_refuse_its_puts() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let user = principals.user_by(principals.operator(), "keeper", &allow("events:*Archive", "*")).await?;
    let mut archives = Client::connect(&user).await?.session().archives();
    let is_denied = |error: Option<Status>| error.map(|it| it.message().contains("events:UpdateEventBus"));
    for (drop_oldest, expected) in [(false, Some(true)), (true, None)] {
        let request = CreateArchiveRequest { name: "own".into(), max_bytes: 1, drop_oldest, ..Default::default() };
        ensure!(is_denied(archives.create_archive(request).await.err()) == expected, "{drop_oldest}");
    }
    cli(&daemon, "archive create strict --max-bytes 1GiB")?;
    for (name, max_bytes, drop_oldest, retention_days, expected) in [
        ("own", None, Some(false), None, Some(true)),
        ("own", Some(2), None, None, None),
        ("strict", Some(1), None, None, Some(true)),
        ("strict", None, None, Some(900), Some(true)),
        ("strict", Some(0), None, None, None),
    ] {
        let request =
            UpdateArchiveRequest { name: name.into(), max_bytes, drop_oldest, retention_days, ..Default::default() };
        let result = archives.update_archive(request.clone()).await;
        ensure!(is_denied(result.err()) == expected, "{request:?}");
    }
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_archive_that_drops_its_oldest_events_keeps_the_newest_that_fit() -> Outcome {
    let (home, library, mut ids) = (tempfile::tempdir()?, tempfile::tempdir()?, Vec::new());
    for start in 0..3 {
        // An archive drops whole minutes.
        let daemon =
            Daemon::start(&another_day::shifted(Options::small().home(home.path()), library.path(), start * 120)?)?;
        let client = Client::operator(&daemon).await?;
        if start == 0 {
            cli(&daemon, "archive create orders --max-bytes 25000 --drop-oldest")?;
        }
        ids.push(client.put_one(order(10_000)).await?);
        if start == 2 {
            let fits = async || Ok((client.archive_totals("orders").await?.1 <= 25_000).then_some(()));
            wait::until("the archive fits", WAIT_TIMEOUT, fits).await?;
            let kept = client.archived(everything("orders")).await?;
            ensure!(kept.len() == 2 && kept.iter().zip(&ids[1..]).all(|(it, id)| it.event.contains(id)));
        }
        daemon.end()?;
    }
    Ok(())
}
