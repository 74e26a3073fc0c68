//! Keeps the paths that the messages and alerts of released programs cite, as pages that point to the new place.

use crate::manual::pages::Files;

pub const TITLE: &str = "# This page has moved\n";

/// The new paths below `docs/`, with the cited headings. Each page was directly in `docs/`.
const CITED: [&str; 18] = [
    "guides/archives.md#gaps",
    "guides/aws-targets.md",
    "guides/log-groups.md",
    "guides/partners.md",
    "operate/alarms.md#if-a-state-is-unknown#prometheus-alerts",
    "operate/backup.md#repair",
    "operate/deploy.md#load-balancers#replace-a-node",
    "operate/history.md",
    "operate/recovery.md",
    "operate/regions.md#when-a-link-is-down",
    "operate/rotation.md#if-a-rotation-waits",
    "reference/compatibility.md",
    "reference/configuration.md",
    "security/audit-verification.md#anchors",
    "security/audit.md#copies",
    "security/findings.md",
    "security/key-providers.md",
    "security/responsibilities.md",
];

pub fn pages(current: &Files) -> Files {
    let pointer = |cited: &str| {
        let mut parts = cited.split('#');
        let path = parts.next().unwrap_or_default();
        let title = current.get(&format!("docs/{path}")).and_then(|page| page.lines().next()).unwrap_or_default();
        let mut page = format!("{TITLE}\nSee [{}]({path}).\n", title.trim_start_matches("# "));
        for anchor in parts {
            page += &format!("\n## {}\n\nSee [that section]({path}#{anchor}).\n", super::markdown::title(anchor));
        }
        (format!("docs/{}", path.rsplit('/').next().unwrap_or_default()), page)
    };
    CITED.into_iter().map(pointer).collect()
}
