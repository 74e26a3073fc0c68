//! `bascule certificate`: revoke, list.

use std::path::Path;

use bascule_api::admin::v1::{ListRevokedCertificatesRequest, RevokeCertificateRequest};
use clap::{Args, Subcommand};

use crate::error::Error;
use crate::link::{change, listed};
use crate::output::record::Record;
use crate::output::{Part, certificate};
use crate::verbs::{Desk, Outcome, Reading, Writing, shown};

/// What is said at the end of the help.
pub const AFTER: &str = "These are certificates of the cluster's own authority: those of nodes, and those that `basculed issue` \
issues. Certificates of an authority of yours (tls.authorities) are revoked by its own revocation lists (tls.crls).";

/// What to do with certificates.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Revoke a certificate on all nodes, within seconds. This cannot be undone
    Revoke(Revoke),
    /// List revoked certificates
    List(Reading),
}

/// The certificate to revoke.
#[derive(Debug, Args)]
pub struct Revoke {
    /// Its serial number in hexadecimal, or a PEM file with it; `-` reads the standard input. A text with `.` or `/` is a file
    #[arg(value_name = "SERIAL|FILE")]
    certificate: String,
    /// The reason, shown in the list of revoked certificates
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    reason: String,
    #[command(flatten)]
    writing: Writing,
}

/// Does it.
///
/// # Errors
/// Why it could not.
pub async fn run(verb: Verb, desk: &mut Desk) -> Result<Outcome, Error> {
    match verb {
        Verb::Revoke(it) => revoke(it, desk).await,
        Verb::List(reading) => {
            let link = desk.dial.link().await?;
            let all = listed!(
                link,
                certificates
                    .list_revoked_certificates(ListRevokedCertificatesRequest { allow_stale: reading.allow_stale })
                    .revoked_certificates
            );
            Ok(Outcome::done(certificate::revoked(&all)))
        }
    }
}

/// Whether it is a file's name and no serial number, whatever files there are.
fn is_file(text: &str) -> bool {
    text == "-" || text.contains(['.', '/'])
}

/// The first certificate of a PEM text. The private key may stand beside it, and leaves this machine never.
fn certificate_alone(text: &str) -> Option<&str> {
    const END: &str = "-----END CERTIFICATE-----";
    let rest = text.get(text.find("-----BEGIN CERTIFICATE-----")?..)?;
    rest.get(..rest.find(END)? + END.len())
}

async fn revoke(it: Revoke, desk: &mut Desk) -> Result<Outcome, Error> {
    const FILE: &str = "FILE";
    let (serial_number, pem) = if is_file(&it.certificate) {
        let text = desk.inputs.pem(FILE, Path::new(&it.certificate))?;
        let problem = format!("`{}` holds no certificate", it.certificate);
        let none = || Error::Argument { flag: FILE, problem };
        (String::new(), certificate_alone(&text).ok_or_else(none)?.to_owned())
    } else {
        (it.certificate, String::new())
    };
    let link = desk.dial.link().await?;
    let answer = change!(
        link,
        it.writing,
        certificates.revoke_certificate(RevokeCertificateRequest {
            serial_number: serial_number,
            certificate: pem,
            reason: it.reason
        })
    );
    let json = answer.revoked_certificate.as_ref().map(Record::of);
    let json = shown(&it.writing, json, "RevokeCertificate", "revoked_certificate")?;
    let revoked = answer.revoked_certificate.unwrap_or_default();
    let text = match it.writing.validate_only {
        true => "the certificate would be revoked".to_owned(),
        false => format!("certificate {} is revoked: every node refuses it within seconds", revoked.serial_number),
    };
    let json = json.flag("CoversCallers", answer.covers_callers);
    let mut outcome = Outcome::changed(text, json, answer.control_index);
    if !answer.covers_callers {
        let warning = "warning: callers of this cluster have certificates of another authority (tls.authorities), and are not \
                       refused by this: revoke theirs by that authority's list (tls.crls)";
        outcome.view.add(Part::Line(warning.to_owned()));
    }
    Ok(outcome)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_serial_number_is_never_taken_for_a_file() {
        for (text, expected) in [
            ("4a01ff", false),
            ("4A:01:FF", false),
            ("client", false),
            ("client.pem", true),
            ("./4a01ff", true),
            ("certificates/4a01ff", true),
            ("-", true),
        ] {
            assert_eq!(is_file(text), expected, "{text}");
        }
    }

    #[test]
    fn a_private_key_beside_the_certificate_is_never_sent() {
        let block = |what: &str, body: &str| format!("-----BEGIN {what}-----\n{body}\n-----END {what}-----\n");
        let (key, first, second) =
            (block("PRIVATE KEY", "secret"), block("CERTIFICATE", "one"), block("CERTIFICATE", "two"));
        for text in [format!("{key}{first}{second}"), format!("{first}{key}"), first.clone()] {
            assert_eq!(certificate_alone(&text), Some(first.trim_end()));
        }
        for text in [&key, "", "-----BEGIN CERTIFICATE-----\nhalf"] {
            assert_eq!(certificate_alone(text), None, "{text}");
        }
    }
}
