//! Says in plain words why TLS with an outside service failed, and what to do.

use rustls::pki_types::UnixTime;
use rustls::{AlertDescription as Alert, CertificateError};

use bascule_model::time::Millis;

use super::verifier::SelfSigned;

/// The most names of a certificate that a message lists.
const NAMES_LIMIT_COUNT: usize = 3;
/// Where the messages tell the user to add a CA.
pub const TRUST: &str = "to the connection with `--tls-ca-file`, or to the node's trusted CAs";

/// Returns the cause, if this is an error of TLS.
#[must_use]
pub fn cause_of(error: &(dyn std::error::Error + 'static)) -> Option<String> {
    if let Some(own) = error.downcast_ref::<crate::Error>() {
        return Some(own.to_string());
    }
    Some(match error.downcast_ref::<rustls::Error>()? {
        rustls::Error::InvalidCertificate(why) => format!("the server's certificate {}", of_certificate(why)),
        rustls::Error::AlertReceived(alert) => of_alert(*alert).to_owned(),
        rustls::Error::InvalidMessage(_) => {
            "the server does not speak TLS on this port. Check the port, and whether it expects plain text".to_owned()
        }
        rustls::Error::PeerIncompatible(_) => of_alert(Alert::ProtocolVersion).to_owned(),
        other => {
            tracing::info!(error = %other, "TLS with an outside service failed");
            "the server broke the rules of TLS. The node's log has the details".to_owned()
        }
    })
}

fn of_certificate(why: &CertificateError) -> String {
    let time = |time: &UnixTime| Millis(time.as_secs().saturating_mul(1_000)).rfc3339_seconds();
    match why {
        CertificateError::Other(other) if other.0.is::<SelfSigned>() => {
            format!("is self-signed, and is not trusted. Add the certificate {TRUST}")
        }
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            format!("is from an unknown CA, or the server omits an intermediate certificate. Add the CA {TRUST}")
        }
        CertificateError::Expired => "has expired. Renew it".to_owned(),
        CertificateError::ExpiredContext { not_after, .. } => format!("has expired, at {}. Renew it", time(not_after)),
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "is not valid yet. Check the clocks of the server and of this node".to_owned()
        }
        CertificateError::NotValidForNameContext { expected, presented } => {
            // The library writes each as `DnsName("a")` or `IpAddress(::1)`.
            let names = presented.iter().filter_map(|it| Some(it.split_once('(')?.1.trim_matches(['"', ')'])));
            let names: Vec<_> = names.take(NAMES_LIMIT_COUNT).map(|name| format!("`{name:.80}`")).collect();
            let names = if names.is_empty() { "no host name".to_owned() } else { names.join(", ") };
            format!(
                "is not for `{}`, but for {names}. Correct the address, or set `--tls-server-name`",
                expected.to_str()
            )
        }
        CertificateError::NotValidForName => "is for another host name".to_owned(),
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            "is not meant for a server. Issue one with the extended key usage `serverAuth`".to_owned()
        }
        other => {
            tracing::info!(error = ?other, "the certificate of an outside service cannot be used");
            "is malformed, is that of a CA, or uses an unsupported algorithm. The node's log has the details".to_owned()
        }
    }
}

const fn of_alert(alert: Alert) -> &'static str {
    match alert {
        Alert::CertificateRequired => {
            "the server requires a client certificate. Give the connection one with `--tls-certificate-file`"
        }
        Alert::CertificateExpired => "the server says that the client certificate has expired. Renew it",
        Alert::UnknownCA
        | Alert::BadCertificate
        | Alert::CertificateUnknown
        | Alert::CertificateRevoked
        | Alert::UnsupportedCertificate
        | Alert::DecryptError
        | Alert::AccessDenied => "the server refused the client certificate. Check which CAs it trusts",
        Alert::ProtocolVersion | Alert::InsufficientSecurity => {
            "the server has no secure version of TLS. It must offer TLS 1.2 or 1.3"
        }
        Alert::UnrecognisedName => "the server has no certificate for this host name. Check the address",
        Alert::NoApplicationProtocol => "the server does not offer HTTP/2",
        _ => "the server ended the TLS handshake. It may need a client certificate, or another cipher; see its log",
    }
}
