//! Tests `bascule backup` against real daemons.
//!
//! In: clusters with and without load; `BASCULE_LONG=1` for the full sizes.
//! Out: what restored clusters hold, and how damaged backups and interrupted calls fail.
//! Never: takes a backup's own report as proof of what it holds.

mod checks;
mod customer_keys;
mod damage;
mod piped;
mod restored;
mod scheduled;
mod streaming;
mod under_load;

/// Matches every event of these tests.
const PATTERN: &str = r#"{"source":["test.backup"]}"#;

fn is_long() -> bool {
    std::env::var_os("BASCULE_LONG").is_some()
}

fn event(mark: &str, padding_bytes: usize) -> bascule_api::v1::PutEventsRequestEntry {
    let detail = format!(r#"{{"mark":"{mark}","padding":"{}"}}"#, bascule_tests::orders::padding(padding_bytes));
    bascule_tests::client::entry("test.backup", "t", &detail)
}
