//! Tests the quotas of accounts, the size limits of archives, and the shares of a node's disk and logs.
//!
//! In: the built programs.
//! Out: a failure for each limit that does not hold, and for each harm that one account does to another.
//! Never: an assertion on how soon a limit takes effect.

mod accounts;
mod archives;
mod changes;
mod deliveries;
mod shares;

use anyhow::{Context as _, ensure};
use bascule_api::admin::v1::{AccountUsage, DescribeQuotaUsageRequest};
use bascule_api::v1::PutEventsRequestEntry;
use bascule_tests::Outcome;
use bascule_tests::client::{Client, entry};
use bascule_tests::wait::{self, LONG_PAUSE, WAIT_TIMEOUT};
use serde_json::json;

const MEMBER: &str = "222222222222";
const SHOP: &str = r#"{"source":["shop"]}"#;

fn order(bytes: usize) -> PutEventsRequestEntry {
    entry("shop", "order", &json!({"note": "x".repeat(bytes)}).to_string())
}

/// Returns the caller's usage once all groups have answered. The node enforces it from then on.
pub async fn usage(client: &Client) -> Outcome<AccountUsage> {
    wait::until_every(LONG_PAUSE, "all groups report their usage", WAIT_TIMEOUT, async || {
        let answer = client.session().quotas().describe_quota_usage(DescribeQuotaUsageRequest::default()).await;
        let complete = answer.ok().map(tonic::Response::into_inner).filter(|it| it.incomplete_group_count == 0);
        let Some(mut answer) = complete else { return Ok(None) };
        ensure!(answer.accounts.len() == 1, "{answer:?}");
        Ok(answer.accounts.pop())
    })
    .await
}

async fn ensure_refused(client: &Client, code: &str, quota: &str) -> Outcome {
    let result = client.try_put(vec![order(1)]).await?.entries.pop().context("no result")?;
    ensure!(result.error_code == code && result.error_message.contains(&format!("`{quota}`")), "{result:?}");
    Ok(())
}
