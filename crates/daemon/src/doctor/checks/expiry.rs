//! Checks that no certificate or revocation list has expired, or soon will.

use std::cmp::Reverse;
use std::path::Path;

use bascule_model::time::Millis;

use crate::doctor::checks::CheckOptions;
use crate::doctor::finding::{Check, CheckResult, CheckStatus};
use crate::doctor::readings::{CLIENTS, CertFile, ListFile, OWN_AUTHORITY, TlsReadings};
use crate::limits::{AUTHORITY_ALARM_SECONDS, EXPIRY_WARN_SECONDS, LIST_ALARM_SECONDS};

const CHECK: Check = Check::CertificateExpiry;
const ADVICE: &str = "replace the files that you supplied. For the node's own, run `basculed renew --config FILE`, and \
                      rotate a cluster CA that ends: docs/troubleshooting.md#certificate-expired";

/// One certificate or revocation list.
struct Expiring {
    name: String,
    from_unix_s: i64,
    until_unix_s: i64,
    /// How long before its end to warn, by default.
    notice_seconds: i64,
    /// Whether calls fail once it has expired.
    is_needed: bool,
}

/// Passes only if every file was read.
pub fn evaluate(trust: &TlsReadings, now: Millis, options: CheckOptions) -> CheckResult {
    let now_unix_s = i64::try_from(now.0 / 1_000).unwrap_or(i64::MAX);
    let all = trust.files.iter().flat_map(|file| certificates(file, trust.external));
    let all = all.chain(trust.lists.iter().flat_map(lists));
    let mut all: Vec<_> = all.map(|it| (it.status(now_unix_s, options), it)).collect();
    all.sort_by_key(|(status, it)| (Reverse(*status), it.until_unix_s));
    let Some((worst, first)) = all.first() else {
        let why = trust.listener.as_ref().err().map_or("no certificates exist yet", String::as_str);
        return CheckResult::skipped(CHECK, why);
    };
    if *worst == CheckStatus::Ok {
        return match unreadable(trust) {
            Some((path, why)) => CheckResult::skipped(CHECK, format!("cannot read `{}`: {why}", path.display())),
            None => CheckResult::ok(CHECK, format!("{} checked; the first to expire is {}", all.len(), first.text())),
        };
    }
    let seen = all.iter().filter_map(|(status, it)| match status {
        CheckStatus::Fail => Some(format!("expired or not yet valid: {}", it.text())),
        CheckStatus::Warn => Some(format!("expires soon, or is ignored as out of date: {}", it.text())),
        CheckStatus::Ok | CheckStatus::Skipped => None,
    });
    CheckResult { check: CHECK, status: *worst, seen: seen.collect::<Vec<_>>().join("; "), advice: ADVICE.to_owned() }
}

fn unreadable(trust: &TlsReadings) -> Option<(&Path, &String)> {
    let files = trust.files.iter().map(|file| (file.path.as_path(), file.facts.as_ref().err()));
    let lists = trust.lists.iter().map(|file| (file.path.as_path(), file.periods.as_ref().err()));
    files.chain(lists).find_map(|(path, why)| Some((path, why?)))
}

fn certificates(file: &CertFile, has_external_clients: bool) -> Vec<Expiring> {
    // Replacing the cluster CA takes new certificates for all clients.
    let is_own_ca = file.purpose == OWN_AUTHORITY || (file.purpose == CLIENTS && !has_external_clients);
    let longest = if is_own_ca { AUTHORITY_ALARM_SECONDS } else { EXPIRY_WARN_SECONDS };
    let periods = file.facts.iter().flatten().map(|it| (it.not_before_unix_s, it.not_after_unix_s));
    let expiring = |(from_unix_s, until_unix_s): (i64, i64)| Expiring {
        name: format!("{} in `{}`", file.purpose, file.path.display()),
        from_unix_s,
        until_unix_s,
        notice_seconds: longest.min(until_unix_s.saturating_sub(from_unix_s) / 3),
        is_needed: !file.bundle,
    };
    periods.map(expiring).collect()
}

fn lists(file: &ListFile) -> Vec<Expiring> {
    let expiring = |&(from_unix_s, until_unix_s): &(i64, i64)| Expiring {
        name: format!("revocation list in `{}`", file.path.display()),
        // A list also works before the time of its issue.
        from_unix_s: i64::MIN,
        until_unix_s,
        notice_seconds: (until_unix_s.saturating_sub(from_unix_s) / 3).clamp(LIST_ALARM_SECONDS, EXPIRY_WARN_SECONDS),
        is_needed: !file.is_own,
    };
    file.periods.iter().flatten().map(expiring).collect()
}

impl Expiring {
    fn status(&self, now_unix_s: i64, options: CheckOptions) -> CheckStatus {
        let is_valid = (self.from_unix_s..=self.until_unix_s).contains(&now_unix_s);
        let notice_seconds = options.expiry_seconds.unwrap_or(self.notice_seconds);
        if !is_valid && self.is_needed {
            CheckStatus::Fail
        } else if !is_valid || self.until_unix_s.saturating_sub(now_unix_s) < notice_seconds {
            CheckStatus::Warn
        } else {
            CheckStatus::Ok
        }
    }

    fn text(&self) -> String {
        let until = Millis(u64::try_from(self.until_unix_s).unwrap_or_default().saturating_mul(1_000));
        format!("{}, valid until {}", self.name, until.rfc3339_seconds())
    }
}
