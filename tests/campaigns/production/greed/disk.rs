//! The greedy account stores events, or causes records in the management log, on a low disk until it is refused.
//!
//! The nodes share the machine's disk. Their thresholds lie an eighth below its free space, and a file takes that eighth.

use std::fs::File;
use std::sync::LazyLock;
use std::time::Instant;

use anyhow::{Context as _, ensure};
use bascule_api::iam::v1::SimulatePrincipalPolicyRequest;
use bascule_tests::Outcome;
use bascule_tests::chance::TestRng;
use bascule_tests::client::Client;
use bascule_tests::principals::document;
use rustix::fs::{FallocateFlags, fallocate, statvfs};
use tokio::task::block_in_place;
use tonic::Status;

use super::{GREEDY, Greedy, HOLD, OTHER, PAUSE, Turn, turn};

/// What is kept free above `storage.refuse_free`.
const ROOM_BYTES: u64 = 96 << 20;
/// Each stores the event again, so that the share is reached within a minute.
const ARCHIVES: usize = 5;
/// The random text in one record of the management log, and the calls after each pause.
const RECORD_BYTES: usize = 20_000;
const CALLS: usize = 8;
/// The most that one simulation takes.
const POLICIES: usize = 8;

static REFUSE_BELOW_BYTES: LazyLock<u64> = LazyLock::new(|| free_bytes().unwrap_or_default() / 8 * 7);

fn free_bytes() -> Outcome<u64> {
    let seen = statvfs(std::env::temp_dir())?;
    Ok(seen.f_bavail * seen.f_frsize)
}

pub(super) fn settings() -> Outcome<[String; 2]> {
    ensure!(free_bytes()? > 24 << 30, "the campaign needs 24 GiB of free space in the folder for temporary files");
    let (refuse, warn) = (*REFUSE_BELOW_BYTES >> 20, (*REFUSE_BELOW_BYTES + 2 * ROOM_BYTES) >> 20);
    Ok([format!("storage.refuse_free={refuse}MiB"), format!("storage.warn_free={warn}MiB")])
}

async fn keep_low(filler: &File) -> Outcome {
    loop {
        let bytes = (filler.metadata()?.len() + free_bytes()?).saturating_sub(*REFUSE_BELOW_BYTES + ROOM_BYTES);
        if bytes.abs_diff(filler.metadata()?.len()) > ROOM_BYTES / 16 {
            block_in_place(|| {
                filler.set_len(bytes).and_then(|()| Ok(fallocate(filler, FallocateFlags::empty(), 0, bytes)?))
            })?;
        }
        tokio::time::sleep(PAUSE).await;
    }
}

pub(super) async fn play(greedy: &Greedy<'_>) -> Outcome<Turn> {
    for number in 0..ARCHIVES {
        greedy.clients[0].archive(&format!("all-{number}"), "default", "").await?;
    }
    turn("the disk", Box::pin(on_low_disk(greedy.exceed("DiskShare", 4_000)))).await
}

async fn on_low_disk(work: impl Future<Output = Outcome>) -> Outcome {
    // It must go as soon as nothing adjusts it, because the nodes still compact what they have stored.
    let filler = tempfile::tempfile()?;
    tokio::select! {
        failed = keep_low(&filler) => failed,
        played = work => played,
    }
}

/// An account's share is at least a thousandth of the whole disk, so this takes longer on a larger one.
pub(super) async fn fill_management_log(greedy: &Greedy<'_>) -> Outcome<Turn> {
    let seen = statvfs(std::env::temp_dir())?;
    let most_calls = 2 * (seen.f_blocks * seen.f_frsize / 1_000 + ROOM_BYTES) / RECORD_BYTES as u64;
    let take_all = async {
        let (mut random, mut ticks) = (TestRng::from_env("greed"), tokio::time::interval(PAUSE));
        let (mut calls, mut refused) = (0, None::<Instant>);
        while refused.is_none_or(|at| at.elapsed() < HOLD) {
            ensure!(refused.is_some() || calls < most_calls, "{calls} calls did not use up the share");
            for _ in 0..CALLS {
                match simulate(&greedy.clients[0], large_read(&mut random, GREEDY)).await {
                    Err(refusal) if refusal.message().contains("`AuditLogShare`") => {
                        refused = refused.or(Some(Instant::now()));
                    }
                    result => result?,
                }
            }
            calls += CALLS as u64;
            ticks.tick().await;
        }
        // An account beyond its share could make only two of these.
        for _ in 0..20 {
            simulate(&greedy.other, large_read(&mut random, OTHER)).await.context("another account was refused")?;
        }
        Ok(())
    };
    turn("the audit log of management calls", Box::pin(on_low_disk(take_all))).await
}

/// A request that its audit record quotes, and that does not compress.
fn large_read(random: &mut TestRng, account: &str) -> SimulatePrincipalPolicyRequest {
    let mut queue = || format!("arn:aws:sqs:*:*:{}", hex::encode(random.bytes(RECORD_BYTES / POLICIES / 4)));
    let policy = |_| document(&[("Allow", "sqs:SendMessage", &queue()), ("Allow", "sqs:SendMessage", &queue())]);
    SimulatePrincipalPolicyRequest {
        policy_source_arn: format!("arn:aws:iam::{account}:user/app-{account}"),
        action_names: vec!["events:PutEvents".to_owned()],
        policy_input_list: (0..POLICIES).map(policy).collect(),
        ..Default::default()
    }
}

async fn simulate(client: &Client, request: SimulatePrincipalPolicyRequest) -> Result<(), Status> {
    client.session().authorization().simulate_principal_policy(request).await.map(drop)
}
