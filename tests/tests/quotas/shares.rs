//! Lets one account take all it can of a node's disk, audit log and history, without any quota.

use anyhow::ensure;
use bascule_api::v1::{ExplainEventRequest, UpdateEventBusRequest};
use bascule_tests::chance::TestRng;
use bascule_tests::client::{Client, entry};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::principals::TestPrincipals;
use bascule_tests::wait::{self, WAIT_TIMEOUT};
use bascule_tests::{Outcome, audit, skip, small_disk};
use serde_json::json;

use super::{MEMBER, SHOP, ensure_refused, order, usage};
use crate::providers::setup::cli;

async fn is_in_history(client: &Client, id: &str) -> Outcome<bool> {
    let request =
        ExplainEventRequest { event_id: id.to_owned(), event_bus_name: "default".into(), ..Default::default() };
    Ok(!client.session().event_history().explain_event(request).await?.into_inner().arrivals.is_empty())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flood_displaces_only_its_own_audit_records_and_history() -> Outcome {
    let daemon = Daemon::start(&Options::small().set("audit.data_max_mib=2").set("history.max_mib=2"))?;
    let principals = TestPrincipals::of(&daemon).await?;
    let quiet = principals.operator();
    quiet.queued("inbox", SHOP).await?;
    let kept = quiet.put_one(order(1)).await?;
    cli(&daemon, "queue send inbox --body x")?;

    let busy = principals.account(MEMBER, "").await?;
    busy.queued("inbox", SHOP).await?;
    let lost = busy.put_one(order(1)).await?;
    busy.drain("inbox").await?;
    // The deliveries to the queues have records of `SendMessage` too.
    let count = async |name| {
        Outcome::Ok(audit::records(quiet.session(), &[("EventName", name), ("Username", "administrator")]).await?.len())
    };
    ensure!(count("DeleteMessage").await? == 1 && is_in_history(&busy, &lost).await?);
    let request = UpdateEventBusRequest { audit_full_events: Some(true), ..Default::default() };
    busy.session().event_buses().update_event_bus(request).await?;
    let mut random = TestRng::from_env("quotas");
    for _ in 0..30 {
        busy.put_one(entry("shop", "noise", &json!({"noise": hex::encode(random.bytes(100_000))}).to_string())).await?;
    }
    ensure!(count("DeleteMessage").await? == 0 && !is_in_history(&busy, &lost).await?, "the flood was too small");
    ensure!(count("SendMessage").await? == 1);
    ensure!(is_in_history(quiet, &kept).await?);
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_low_disk_refuses_only_the_account_that_fills_it() -> Outcome {
    if let Some(why) = small_disk::unavailable_reason() {
        return Ok(skip("a_low_disk_refuses_only_the_account_that_fills_it", &why)?);
    }
    let home = tempfile::tempdir()?;
    let options = small_disk::options(home.path(), 512)?.set("node.groups=1").set("storage.warn_free=170MiB");
    let daemon = Daemon::start(&options.set("storage.refuse_free=150MiB").set("storage.pause_free=1MiB"))?;
    let quiet = Client::operator(&daemon).await?;
    cli(&daemon, &format!("account create {MEMBER} --name busy"))?;
    let busy = quiet.assume(&format!("arn:aws:iam::{MEMBER}:role/OrganizationAccountAccessRole"), "busy").await?;
    quiet.queued("inbox", SHOP).await?;
    for number in 0..8 {
        busy.archive(&format!("all-{number}"), "default", "").await?;
    }
    for _ in 0..4 {
        busy.put_one(order(900_000)).await?;
    }
    ensure!(usage(&busy).await?.disk_share_bytes.is_none());
    // Flushes and deleted spare files change the free space, so each try sets it anew.
    wait::until("only the busy account is refused", 3 * WAIT_TIMEOUT, async || {
        if small_disk::free_bytes(&daemon)? < 152 << 20 {
            small_disk::free(&daemon)?;
        }
        small_disk::fill(&daemon, 156 << 20)?;
        usage(&busy).await?;
        let is_refused = ensure_refused(&busy, "STORAGE_FULL", "DiskShare").await.is_ok();
        Ok(quiet.put_one(order(1)).await.ok().filter(|_| is_refused))
    })
    .await?;
    small_disk::free(&daemon)?;
    wait::until("the share ends", WAIT_TIMEOUT, async || Ok(busy.put_one(order(1)).await.ok())).await?;
    daemon.end()
}
