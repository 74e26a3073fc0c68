//! Polls for conditions with a timeout, instead of sleeping for a fixed time.

use std::time::{Duration, Instant};

use anyhow::bail;

use crate::Outcome;

/// The default timeout, long enough for a busy machine.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(30);

/// Polling interval.
const PAUSE: Duration = Duration::from_millis(20);

/// Polls `probe` until it returns a value.
///
/// # Errors
/// Fails on timeout, naming `what`, or if the probe fails.
pub async fn until<T>(what: &str, limit: Duration, mut probe: impl AsyncFnMut() -> Outcome<Option<T>>) -> Outcome<T> {
    let began = Instant::now();
    loop {
        if let Some(found) = probe().await? {
            return Ok(found);
        }
        if began.elapsed() > limit {
            bail!("{what}: not within {limit:?}");
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Checks that `probe` stays true for all of `span`. Use it to test that something does not happen.
///
/// # Errors
/// Fails if the probe returns false or an error.
pub async fn stays(what: &str, span: Duration, mut probe: impl AsyncFnMut() -> Outcome<bool>) -> Outcome {
    let began = Instant::now();
    while began.elapsed() < span {
        if !probe().await? {
            bail!("{what}: no longer so after {:?}", began.elapsed());
        }
        tokio::time::sleep(PAUSE).await;
    }
    Ok(())
}
