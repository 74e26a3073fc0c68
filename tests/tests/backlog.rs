//! Tests that a backlog larger than the memory for rows survives a crash and a restart.

use bascule_tests::{Outcome, backlog};

#[tokio::test(flavor = "multi_thread")]
async fn backlog_beyond_the_memory_limit_is_delivered_after_restarts() -> Outcome {
    let (events, limit_mib) = if std::env::var_os("BASCULE_LONG").is_some() { (5_000_000, 256) } else { (2_000, 1) };
    let folder = tempfile::tempdir()?;
    let figures = backlog::run(folder.path(), events, limit_mib).await?;
    println!("{figures}");
    assert!(figures.rows_mib > 0.0);
    Ok(())
}
