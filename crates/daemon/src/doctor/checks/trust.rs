//! Checks that the certificates load, are renewed, and pass client verification.

use bascule_model::time::Millis;

use crate::doctor::checks::{CheckOptions, expiry};
use crate::doctor::finding::{Check, CheckResult};
use crate::doctor::readings::TlsReadings;

const RENEW: &str = "run `basculed renew --config FILE`: docs/troubleshooting.md#certificate-expired";
const RENEW_ELSEWHERE: &str = "get new certificates from your external CA: docs/troubleshooting.md#certificate-expired";
const RENEW_EITHER: &str = "replace the file if it is your own; otherwise run `basculed renew --config FILE`";

/// Runs all certificate checks.
pub fn all(trust: &TlsReadings, now: Millis, options: CheckOptions) -> [CheckResult; 5] {
    [listener(trust), expiry::evaluate(trust, now, options), renewal(trust), handshake(trust), targets(trust)]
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

fn renewal(trust: &TlsReadings) -> CheckResult {
    const CHECK: Check = Check::CertificateRenewal;
    match &trust.renewal {
        Ok(Ok(())) => CheckResult::ok(
            CHECK,
            "certificates from the cluster CA are renewed automatically, months before they expire",
        ),
        Ok(Err(why)) => {
            let advice = "give the daemon's user read access to authority.key and write access to the directory (systemd: \
                 ReadWritePaths=), or run `basculed renew` every few months. For a signer, see docs/security/signer.md";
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
