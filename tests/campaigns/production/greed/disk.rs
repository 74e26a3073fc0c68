//! The greedy account stores events on a low disk until it is refused.
//!
//! The nodes share the machine's disk. Their thresholds lie an eighth below its free space, and a file takes that eighth.

use std::fs::File;
use std::sync::LazyLock;

use anyhow::ensure;
use bascule_tests::Outcome;
use rustix::fs::{FallocateFlags, fallocate, statvfs};
use tokio::task::block_in_place;

use super::{Greedy, PAUSE, Turn, turn};

/// What is kept free above `storage.refuse_free`.
const ROOM_BYTES: u64 = 96 << 20;
/// Each stores the event again, so that the share is reached within a turn.
const ARCHIVES: usize = 3;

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
    let work = async {
        // It must go as soon as nothing adjusts it, because the nodes still compact what they have stored.
        let filler = tempfile::tempfile()?;
        tokio::select! {
            failed = keep_low(&filler) => failed,
            played = greedy.exceed("DiskShare", 4_000) => played,
        }
    };
    turn("the disk", Box::pin(work)).await
}
