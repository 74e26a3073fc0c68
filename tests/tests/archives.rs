//! Tests archives with whole daemons.
//!
//! In: events that are put, scheduled and forwarded; commands and files of the CLI.
//! Out: proof that an archive holds exactly the expected events, and that only permitted callers read them.
//! Never: an assertion on speed.

#[path = "../../benches/archive_figures.rs"]
mod archive_figures;

mod cluster;
mod commands;
mod events;
mod gaps;
mod rights;

#[tokio::test(flavor = "multi_thread")]
async fn exactly_the_older_half_of_an_archive_expires() -> bascule_tests::Outcome {
    // `./x bench archive` makes the same checks at the full size.
    let events = if bascule_tests::is_long() { archive_figures::FULL_SIZE / 10 } else { 2_000 };
    Box::pin(archive_figures::measure(tempfile::tempdir()?.path(), events)).await
}
