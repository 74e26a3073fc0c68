//! `bascule certificate`: lists and revokes the certificates of the cluster's CA.

use std::path::Path;

use clap::Args;

use bascule_api::admin::v1::{
    CloseFirstUseWindowRequest, ListIssuedCertificatesRequest, ListRevokedCertificatesRequest, RevokeCertificateRequest,
};
use bascule_cli_io::client::send_change;
use bascule_cli_io::error::Error;
use bascule_cli_io::output::record::Record;
use bascule_cli_io::output::{OutputBlock, certificate};

use crate::verbs::resource::commands;
use crate::verbs::{CliContext, CliOutcome, WriteArgs, written_resource};

/// The text shown after the help.
pub const AFTER_HELP: &str = "These commands cover certificates issued by the cluster's own CA: node certificates and those from `basculed \
     issue`. To revoke a certificate issued by your own CA (tls.authorities), use that CA's revocation list \
     (tls.crls).";

commands! {
    ctx;
    /// Revoke a certificate on all nodes, within seconds. This cannot be undone
    Revoke(it: Revoke) => revoke(it, ctx).await;
    /// List revoked certificates
    List {} reading ListRevokedCertificatesRequest {} all revoked_certificates
    => certificate::revoked;
    /// List the unexpired certificates on record
    Issued {} reading ListIssuedCertificatesRequest {} all issued_certificates
    => certificate::issued;
    /// Stop recording certificates from before the upgrade at their first use. This cannot be undone
    CloseWindow(it: WriteArgs) => close_window(it, ctx).await;
}

/// The certificate to revoke.
#[derive(Debug, Args)]
pub struct Revoke {
    /// Hexadecimal serial number, PEM certificate file, or `-` for stdin. A value containing `.` or `/` is treated as a
    /// file
    #[arg(value_name = "SERIAL|FILE")]
    certificate: String,
    /// The reason, shown in the list of revoked certificates
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    reason: String,
    #[command(flatten)]
    writing: WriteArgs,
}

/// Whether `text` is a file name rather than a serial number. Does not check the file system.
fn is_file(text: &str) -> bool {
    text == "-" || text.contains(['.', '/'])
}

/// Extracts the first certificate from PEM text, so that a private key in the same file is never sent.
fn first_certificate(text: &str) -> Option<&str> {
    const END: &str = "-----END CERTIFICATE-----";
    let rest = text.get(text.find("-----BEGIN CERTIFICATE-----")?..)?;
    rest.get(..rest.find(END)? + END.len())
}

async fn revoke(it: Revoke, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    const FILE: &str = "FILE";
    let (serial_number, pem) = if is_file(&it.certificate) {
        let text = ctx.inputs.pem(FILE, Path::new(&it.certificate))?;
        let problem = format!("`{}` holds no certificate", it.certificate);
        let none = || Error::Argument { flag: FILE, problem };
        (String::new(), first_certificate(&text).ok_or_else(none)?.to_owned())
    } else {
        (it.certificate, String::new())
    };
    let client = ctx.connector.connect().await?;
    let response = send_change!(
        client,
        it.writing,
        RevokeCertificateRequest { serial_number: serial_number, certificate: pem, reason: it.reason }
    );
    let json = response.revoked_certificate.as_ref().map(Record::of);
    let json = written_resource(&it.writing, json, "RevokeCertificate", "revoked_certificate")?;
    let revoked = response.revoked_certificate.unwrap_or_default();
    let text = match it.writing.validate_only {
        true => "the certificate would be revoked".to_owned(),
        false => format!("certificate {} is revoked: every node refuses it within seconds", revoked.serial_number),
    };
    let json = json.flag("CoversCallers", response.covers_callers);
    let mut outcome = CliOutcome::changed(text, json, response.control_index);
    if !response.covers_callers {
        let warning = "warning: this does not affect clients, whose certificates come from another CA (tls.authorities); \
             revoke those with that CA's revocation list (tls.crls)";
        outcome.view.add(OutputBlock::Line(warning.to_owned()));
    }
    Ok(outcome)
}

async fn close_window(writing: WriteArgs, ctx: &CliContext) -> Result<CliOutcome, Error> {
    let client = ctx.connector.connect().await?;
    let response = send_change!(client, writing, CloseFirstUseWindowRequest {});
    let text = match writing.validate_only {
        true => "the window would be closed",
        false => "the window is closed: certificates are no longer recorded at their first use",
    };
    Ok(CliOutcome::changed(text.to_owned(), Record::new(), response.control_index))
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
            assert_eq!(first_certificate(&text), Some(first.trim_end()));
        }
        for text in [&key, "", "-----BEGIN CERTIFICATE-----\nhalf"] {
            assert_eq!(first_certificate(text), None, "{text}");
        }
    }
}
