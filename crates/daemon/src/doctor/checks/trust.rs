//! Checks that the certificates load, are not close to expiry, and pass client verification.

use bascule_model::time::Millis;
use bascule_pki::inventory::CertInfo;

use crate::doctor::checks::CheckOptions;
use crate::doctor::finding::{Check, CheckResult, CheckStatus};
use crate::doctor::readings::{CLIENTS, OWN_AUTHORITY, TlsReadings};
use crate::limits::{AUTHORITY_ALARM_SECONDS, EXPIRY_WARN_SECONDS};

const RENEW: &str = "run `basculed renew --config FILE`: docs/troubleshooting.md#certificate-expired";
const RENEW_ELSEWHERE: &str = "get new certificates from your external CA: docs/troubleshooting.md#certificate-expired";
const RENEW_EITHER: &str = "replace the file if it is your own; otherwise run `basculed renew --config FILE`";

/// Runs all certificate checks.
pub fn all(trust: &TlsReadings, now: Millis, options: CheckOptions) -> [CheckResult; 5] {
    [listener(trust), expiry(trust, now, options), renewal(trust), handshake(trust), targets(trust)]
}

const fn renew(trust: &TlsReadings) -> &'static str {
    match (trust.external, trust.has_provided_keys) {
        (true, _) => RENEW_ELSEWHERE,
        (false, true) => RENEW_EITHER,
        (false, false) => RENEW,
    }
}

fn listener(trust: &TlsReadings) -> CheckResult {
    const CHECK: Check = Check::Certificates;
    match &trust.listener {
        Ok(Ok(())) => CheckResult::ok(CHECK, "the certificate chain, key, client CAs and revocation lists are usable"),
        Ok(Err(why)) => CheckResult::fail(CHECK, why, renew(trust)),
        Err(why) => CheckResult::skipped(CHECK, why),
    }
}

fn expiry(trust: &TlsReadings, now: Millis, options: CheckOptions) -> CheckResult {
    const CHECK: Check = Check::CertificateExpiry;
    let now_unix_s = i64::try_from(now.0 / 1_000).unwrap_or(i64::MAX);
    let certificates = trust.files.iter().flat_map(|file| {
        let name = format!("{} in `{}`", file.purpose, file.path.display());
        file.facts.iter().flatten().map(move |facts| ExpiryEntry {
            status: match expiry_status(facts, now_unix_s, options, warning_period(trust, file.purpose)) {
                // If a bundle has no valid certificate left, the listener or target trust check fails instead.
                CheckStatus::Fail if file.bundle => CheckStatus::Warn,
                status => status,
            },
            until_unix_s: facts.not_after_unix_s,
            name: name.clone(),
        })
    });
    let lists = trust.lists_until_unix_s.map(|until_unix_s| {
        let left = until_unix_s.saturating_sub(now_unix_s);
        // Revocation lists are short-lived, so warn only if `--cert-expiry` was given.
        let soon = options.expiry_seconds.is_some_and(|options| left < options);
        ExpiryEntry { status: status(left, soon), until_unix_s, name: "a revocation list".to_owned() }
    });
    let mut all: Vec<ExpiryEntry> = certificates.chain(lists).collect();
    all.sort_by_key(|ending| (std::cmp::Reverse(ending.status), ending.until_unix_s));
    let Some(worst) = all.first() else {
        return CheckResult::skipped(
            CHECK,
            trust.listener.as_ref().err().map_or("no certificates exist yet", String::as_str),
        );
    };
    if worst.status == CheckStatus::Ok {
        return CheckResult::ok(CHECK, format!("{} checked; the first to expire is {}", all.len(), worst.describe()));
    }
    let bad = all.iter().filter(|ending| ending.status != CheckStatus::Ok);
    let seen: Vec<String> = bad
        .map(|ending| match ending.status {
            CheckStatus::Fail => format!("expired or not yet valid: {}", ending.describe()),
            _ => format!("expires soon, or is ignored as out of date: {}", ending.describe()),
        })
        .collect();
    CheckResult { check: CHECK, status: worst.status, seen: seen.join("; "), advice: renew(trust).to_owned() }
}

/// The expiry time and status of one certificate or revocation list.
struct ExpiryEntry {
    status: CheckStatus,
    until_unix_s: i64,
    name: String,
}

impl ExpiryEntry {
    fn describe(&self) -> String {
        let until = Millis(u64::try_from(self.until_unix_s).unwrap_or_default().saturating_mul(1_000));
        format!("{}, valid until {}", self.name, until.rfc3339_seconds())
    }
}

/// Returns the default warning period before expiry. It is longer for the cluster CA, which takes time to replace.
fn warning_period(trust: &TlsReadings, purpose: &str) -> i64 {
    let own = purpose == OWN_AUTHORITY || (purpose == CLIENTS && !trust.external);
    if own { AUTHORITY_ALARM_SECONDS } else { EXPIRY_WARN_SECONDS }
}

fn expiry_status(facts: &CertInfo, now_unix_s: i64, options: CheckOptions, early_seconds: i64) -> CheckStatus {
    let life = facts.not_after_unix_s.saturating_sub(facts.not_before_unix_s);
    let early = options.expiry_seconds.unwrap_or_else(|| early_seconds.min(life / 3));
    let left = facts.not_after_unix_s.saturating_sub(now_unix_s);
    if facts.not_before_unix_s > now_unix_s { CheckStatus::Fail } else { status(left, left < early) }
}

const fn status(left_seconds: i64, soon: bool) -> CheckStatus {
    match (left_seconds < 0, soon) {
        (true, _) => CheckStatus::Fail,
        (false, true) => CheckStatus::Warn,
        (false, false) => CheckStatus::Ok,
    }
}

fn renewal(trust: &TlsReadings) -> CheckResult {
    const CHECK: Check = Check::CertificateRenewal;
    match &trust.renewal {
        Ok(Ok(())) => CheckResult::ok(
            CHECK,
            "certificates from the cluster CA are renewed automatically, months before they expire",
        ),
        Ok(Err(why)) => {
            let advice = "give the daemon's user read access to authority.key and write access to the directory (systemd: \
                 ReadWritePaths=), or run `basculed renew` every few months";
            CheckResult::warn(CHECK, why, advice)
        }
        Err(why) => CheckResult::skipped(CHECK, why),
    }
}

fn targets(trust: &TlsReadings) -> CheckResult {
    const CHECK: Check = Check::TargetTrust;
    match &trust.targets {
        Ok(()) => CheckResult::ok(CHECK, "the CA certificates for targets are usable"),
        Err(why) => {
            let advice = "install the system CA certificates (Debian: ca-certificates), and make sure that \
                 `delivery.roots` is a PEM file or unset";
            CheckResult::fail(CHECK, why, advice)
        }
    }
}

fn handshake(trust: &TlsReadings) -> CheckResult {
    const CHECK: Check = Check::Handshake;
    let done = match &trust.handshakes {
        Ok(done) => done,
        Err(why) => return CheckResult::skipped(CHECK, why),
    };
    let refused: Vec<String> = done
        .iter()
        .filter_map(|(name, outcome)| outcome.as_ref().err().map(|why| format!("for name `{name}`: {why}")))
        .collect();
    if refused.is_empty() {
        let names: Vec<&str> = done.iter().map(|(name, _)| name.as_str()).collect();
        return CheckResult::ok(CHECK, format!("succeeded with the operator certificate for {}", names.join(", ")));
    }
    let advice = format!("make sure that `tls.names` lists the names that clients connect to; {}", renew(trust));
    CheckResult::fail(CHECK, refused.join("; "), advice)
}
