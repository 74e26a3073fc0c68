//! Checks the peer port, the node certificate, and the peers' reachability and clocks.

use crate::doctor::checks::port::port;
use crate::doctor::finding::{Check, CheckResult};
use crate::doctor::readings::{LockHolder, PeerProbe, PeerReadings, ProbeResponse};
use crate::limits::{CLOCK_OFF_FAIL_MS, CLOCK_OFF_WARN_MS};

/// Runs all peer checks.
pub fn all(peers: &PeerReadings, holder: Option<LockHolder>, is_ready: bool) -> [CheckResult; 4] {
    [listener(peers, holder), certificate(peers), reachability(peers, holder, is_ready), clocks(peers)]
}

fn listener(peers: &PeerReadings, holder: Option<LockHolder>) -> CheckResult {
    const CHECK: Check = Check::PeerPort;
    match &peers.port {
        Some(tried) => port(CHECK, tried, holder),
        None => CheckResult::ok(CHECK, "no peer listener: `listen.peer` is not set"),
    }
}

fn certificate(peers: &PeerReadings) -> CheckResult {
    const CHECK: Check = Check::PeerCertificate;
    match &peers.certificate {
        Ok(Ok(node)) => CheckResult::ok(CHECK, format!("the certificate is valid for node {node}")),
        Ok(Err(why)) => {
            let advice = "reissue the certificate with `basculed renew --config FILE`: docs/troubleshooting.md#certificate-expired";
            CheckResult::fail(CHECK, why, advice)
        }
        Err(why) => CheckResult::skipped(CHECK, why),
    }
}

fn reachability(peers: &PeerReadings, holder: Option<LockHolder>, is_ready: bool) -> CheckResult {
    const CHECK: Check = Check::Peers;
    let seeds = match &peers.seeds {
        Ok(seeds) if seeds.is_empty() => {
            return CheckResult::skipped(CHECK, "this node knows of no other nodes");
        }
        Ok(seeds) => seeds,
        Err(why) => return CheckResult::skipped(CHECK, why),
    };
    let away = |seed: &PeerProbe| {
        let why = seed.answer.as_ref().err()?;
        Some(format!("node {} at `{}`: {why}", seed.node, seed.address))
    };
    let away: Vec<String> = seeds.iter().filter_map(away).collect();
    if !away.is_empty() {
        let advice = "check that these nodes are running, that `peers.seeds` is correct, and that no firewall blocks the \
             peer port; this node can start without them, but needs a majority to serve requests";
        // Before a whole cluster is started, no peer responds.
        let is_running = holder.is_some_and(|holder| holder != LockHolder::Unlocked);
        // The addresses include nodes that do not vote, such as one that has yet to start. A ready node has a majority.
        if is_running && !is_ready && away.len() * 2 > seeds.len() {
            return CheckResult::fail(CHECK, format!("no majority responds: {}", away.join("; ")), advice);
        }
        return CheckResult::warn(CHECK, away.join("; "), advice);
    }
    let there = seeds.iter().filter_map(|seed| {
        let ProbeResponse { build, .. } = seed.answer.as_ref().ok()?;
        Some(format!("node {} ({build})", seed.node))
    });
    CheckResult::ok(CHECK, format!("responding: {}", there.collect::<Vec<_>>().join(", ")))
}

fn clocks(peers: &PeerReadings) -> CheckResult {
    const CHECK: Check = Check::PeerClocks;
    let seeds = peers.seeds.as_deref().unwrap_or_default();
    let heard = seeds.iter().filter_map(|seed| Some((seed.node, seed.answer.as_ref().ok()?.clock_ahead_ms)));
    let Some((node, ahead_ms)) = heard.clone().max_by_key(|(_, ahead_ms)| ahead_ms.unsigned_abs()) else {
        return CheckResult::skipped(CHECK, "no peer reported its time");
    };
    let seen = format!("largest difference: the clock of node {node} is ahead by {ahead_ms} ms");
    let is_far = |ms: i64| ms.unsigned_abs() > CLOCK_OFF_WARN_MS;
    let count_near =
        |clock: i64| heard.clone().map(|(_, ms)| ms).chain([0]).filter(|ms| !is_far(ms.saturating_sub(clock))).count();
    let majority = heard.clone().count().div_ceil(2) + 1;
    let advice = if count_near(0) >= majority {
        format!("most nodes agree with this one, so fix the time service of node {node} (chrony or systemd-timesyncd)")
    } else if heard.clone().any(|(_, ms)| count_near(ms) >= majority) {
        "most nodes agree with each other, so fix the time service of this node (chrony or systemd-timesyncd)"
            .to_owned()
    } else {
        "find out which clock is wrong and fix its time service (chrony or systemd-timesyncd)".to_owned()
    };
    match ahead_ms.unsigned_abs() {
        off if off > CLOCK_OFF_FAIL_MS => CheckResult::fail(CHECK, seen, advice),
        off if off > CLOCK_OFF_WARN_MS => CheckResult::warn(CHECK, seen, advice),
        _ if heard.clone().count() < seeds.len() => {
            CheckResult::skipped(CHECK, format!("not all peers answered; {seen}"))
        }
        _ => CheckResult::ok(CHECK, seen),
    }
}
