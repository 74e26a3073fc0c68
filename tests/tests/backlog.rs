//! Tests that a backlog larger than the memory for rows survives a crash and a restart.

use bascule_tests::{Outcome, backlog, is_long};

#[tokio::test(flavor = "multi_thread")]
async fn backlog_beyond_the_memory_limit_is_delivered_after_restarts() -> Outcome {
    // `./x bench backlog` makes the same checks with 5 million events.
    let (events, limit_mib) = if is_long() { (200_000, 16) } else { (2_000, 1) };
    let folder = tempfile::tempdir()?;
    let figures = backlog::run(folder.path(), events, limit_mib).await?;
    println!("{figures}");
    assert!(figures.rows_mib > 0.0);
    Ok(())
}
