//! Describes events that are missing from archives.

use crate::admin::v1::{DescribeClusterResponse, IncompleteArchive};
use crate::time::millis;
use crate::v1::ArchiveGap;

/// Says how many events a gap has, and from when.
#[must_use]
pub fn describe(gap: &ArchiveGap) -> String {
    let [first, last] = [gap.first_event_time, gap.last_event_time]
        .map(|time| time.as_ref().and_then(millis).unwrap_or_default().rfc3339_seconds());
    let noun = if gap.event_count == 1 { "event" } else { "events" };
    format!("{} {noun} with a time from {first} to {last}", gap.event_count)
}

fn nodes(ids: &[u64]) -> String {
    let noun = if ids.len() == 1 { "node" } else { "nodes" };
    format!("{noun} {}", ids.iter().map(u64::to_string).collect::<Vec<_>>().join(", "))
}

/// Describes an archive that lacks events, as a problem of the cluster.
#[must_use]
pub fn problem(archive: &IncompleteArchive) -> String {
    let missing = archive.missing.as_ref().map(describe).unwrap_or_default();
    let outlook = match archive.lost_event_count {
        0 => "another replica has them".to_owned(),
        lost => format!("no checked replica has {lost} of them, so reads and replays skip those"),
    };
    format!(
        "archive `{}` lacks {missing} on {}: {outlook}. See docs/guides/archives.md#gaps",
        archive.archive_arn,
        nodes(&archive.node_ids)
    )
}

/// Names the nodes whose archives the status says nothing about, if there are any.
#[must_use]
pub fn unchecked(status: &DescribeClusterResponse) -> Option<String> {
    let ids = &status.unchecked_archive_node_ids;
    (!ids.is_empty()).then(|| format!("archives are not yet fully checked for gaps on {}", nodes(ids)))
}
