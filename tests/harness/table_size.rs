//! Fills a node with orders, and measures its tables on disk.

use std::fs;
use std::path::Path;

use crate::Outcome;
use crate::client::{Client, entry};
use crate::orders::order;

/// The pattern that matches what [`put_orders`] puts.
pub const ORDERS: &str = r#"{"source":["shop"]}"#;
/// The size of each order.
pub const ORDER_BYTES: usize = 4_000;

/// Puts `count` orders on the default bus, which must be a multiple of ten. The seed of each is its number.
///
/// # Errors
/// Fails if a put is refused.
pub async fn put_orders(client: &Client, count: u64) -> Outcome {
    for first in (0..count).step_by(10) {
        client
            .put((first..first + 10).map(|seed| entry("shop", "Placed", &order(seed, ORDER_BYTES))).collect())
            .await?;
    }
    Ok(())
}

/// Returns the size of the table files below `path`. A running node may have more rows in memory.
///
/// # Errors
/// Fails if a folder cannot be listed.
pub fn table_bytes(path: &Path) -> Outcome<u64> {
    if path.is_dir() {
        return fs::read_dir(path)?.map(|entry| table_bytes(&entry?.path())).sum();
    }
    // A compaction may have deleted the file since it was listed.
    let is_table = path.extension().is_some_and(|kind| kind == "sst");
    Ok(path.metadata().ok().filter(|_| is_table).map_or(0, |it| it.len()))
}
