//! Compares the settings of a running node with those that a reload has read.

use crate::config::Settings;

/// Returns the sections with changes that a reload does not apply.
#[must_use]
pub fn changed_sections(now: &Settings, next: &Settings) -> Vec<&'static str> {
    let timing = now.timing != next.timing || now.start_limit != next.start_limit;
    let pairs = [
        ("node", now.node != next.node),
        ("listen", now.listen != next.listen || now.admin_token_file != next.admin_token_file),
        ("console", now.console != next.console),
        ("peers", now.peers != next.peers),
        ("tls", now.tls.operators != next.tls.operators || now.tls.listeners().ne(next.tls.listeners())),
        (
            "keys",
            now.root_key != next.root_key
                || now.key_folder != next.key_folder
                || now.key_providers != next.key_providers
                || now.recovery_key != next.recovery_key,
        ),
        ("seal", now.sealing != next.sealing),
        ("storage", now.compression != next.compression || now.space != next.space || now.scrub != next.scrub),
        ("audit", now.audit != next.audit),
        ("backup", now.backup != next.backup),
        ("limits", now.limits != next.limits),
        ("delivery", now.delivery != next.delivery),
        ("proxy", now.proxy != next.proxy),
        ("kubernetes", now.kubernetes != next.kubernetes),
        ("sandbox", now.sandbox != next.sandbox),
        ("log", now.log.format != next.log.format),
        ("otlp", now.otlp != next.otlp),
        ("raft", timing),
    ];
    pairs.into_iter().filter(|(_, differs)| *differs).map(|(name, _)| name).collect()
}
