//! `basculed issue`: writes a client certificate from the cluster CA, plus the files that the client needs to connect.

use std::path::PathBuf;

use bascule_keyring::seal::Seal;
use bascule_model::ambient::{Clock, Entropy};
use bascule_model::id::ClusterId;
use bascule_model::limits::PRINCIPAL_NAME_LIMIT_CHARS;
use bascule_model::time::Millis;
use bascule_pki::authority::{IssuedCert, Leaf};
use bascule_pki::inventory;
use bascule_pki::revoked::hex;
use bascule_pki::secret::write_private;
use bascule_pki::spiffe::SpiffeId;

use crate::config::Settings;
use crate::config::forms::endpoint;
use crate::disk::data_dir;
use crate::limits::LEAF_VALID_SECONDS;
use crate::process::error::Error;
use crate::trust::certificates::{
    AUTHORITY, CONTEXT, CertIssuer, context_of, operator, serial, server_authorities, validity,
};

const CERTIFICATE: &str = "client.pem";
const KEY: &str = "client.key";
/// The identity prefix reserved for nodes. Clients cannot use it.
const NODES: &str = "node";

/// The subject of a client certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ClientSubject {
    /// `spiffe://<cluster id>/<name>`.
    Name(String),
    /// A DNS name, without a URI.
    Dns(String),
    /// The first administrator.
    Operator,
}

/// A request for a client certificate.
#[derive(Debug, Clone)]
pub struct IssueRequest {
    /// The certificate's subject.
    pub subject: ClientSubject,
    /// The certificate's lifetime.
    pub valid_seconds: i64,
    /// The output directory.
    pub out: PathBuf,
    /// The endpoint for the context file, if it differs from the configured one.
    pub endpoint: Option<String>,
    /// The arguments that select this node, repeated in the printed `revoke` command.
    pub node_arguments: Vec<String>,
}

/// Issues the certificate and returns the next steps to print.
///
/// # Errors
/// Fails with [`Error::NotIssued`] if the name or lifetime is invalid, [`Error::PathsExist`] if an output file exists
/// (nothing is issued), [`Error::File`] or [`Error::Pki`].
pub fn issue(
    settings: &Settings,
    cluster: ClusterId,
    request: &IssueRequest,
    clock: &dyn Clock,
    entropy: &dyn Entropy,
) -> Result<String, Error> {
    let refused = |why: String| Error::NotIssued { why };
    let (leaf, identity) = match &request.subject {
        ClientSubject::Name(name) => {
            if name == NODES || name.starts_with(&format!("{NODES}/")) {
                return Err(refused(format!("the name `{name}` is reserved for nodes; choose another name")));
            }
            let id = SpiffeId::parse(&format!("spiffe://{cluster}/{name}")).map_err(|why| refused(why.to_string()))?;
            let identity = id.as_str().to_owned();
            (Leaf::Client(id), identity)
        }
        ClientSubject::Dns(name) => (Leaf::Named(name.clone()), format!("dns:{name}")),
        ClientSubject::Operator => {
            let id = operator(&settings.tls, cluster)?;
            (Leaf::Client(id.clone()), id.as_str().to_owned())
        }
    };
    if !(1..=LEAF_VALID_SECONDS).contains(&request.valid_seconds) {
        return Err(refused(format!("`--valid` must be between 1s and {}d", LEAF_VALID_SECONDS / 86_400)));
    }
    let issuer = CertIssuer::open(&settings.tls, clock, entropy)?;
    let span = validity(clock, request.valid_seconds);
    let authority = inventory::parse_pem(issuer.authority.certificate_pem())?;
    if authority.iter().any(|facts| facts.not_after_unix_s < span.not_after_unix_s) {
        return Err(refused("the certificate would expire after the cluster CA; use a shorter `--valid`".to_owned()));
    }
    let at = |name: &str| request.out.join(name);
    let files = [CERTIFICATE, KEY, AUTHORITY, CONTEXT].map(at);
    let present: Vec<_> = files.iter().filter(|path| path.symlink_metadata().is_ok()).cloned().collect();
    if !present.is_empty() {
        return Err(Error::PathsExist { present });
    }
    let issued = issuer.authority.issue(&leaf, span, serial(entropy)?);
    let IssuedCert { certificate_pem, key } = issued.map_err(|error| match error {
        named @ bascule_pki::Error::BadIdentity { .. } => refused(named.to_string()),
        other => Error::Pki(other),
    })?;
    let (authorities, note) = server_authorities(&settings.tls)?;
    super::notes::write(&settings.tls.folder, &certificate_pem)?;
    data_dir::create_dir(&request.out)?;
    write_private(&at(KEY), &key, &Seal::default())?;
    data_dir::write_new(&at(CERTIFICATE), 0o644, certificate_pem.as_bytes())?;
    data_dir::write_new(&at(AUTHORITY), 0o644, authorities.as_bytes())?;
    let host = settings.tls.names.first().map_or("localhost", String::as_str);
    let endpoint = request.endpoint.clone().unwrap_or_else(|| endpoint(host, settings.listen.grpc.port()));
    let context = context_of(&endpoint, AUTHORITY, CERTIFICATE, KEY);
    data_dir::write_new(&at(CONTEXT), 0o600, context.as_bytes())?;
    Ok(next_steps(&identity, &certificate_pem, span.not_after_unix_s, request) + note)
}

fn next_steps(identity: &str, certificate_pem: &str, until_unix_s: i64, request: &IssueRequest) -> String {
    let until = Millis(until_unix_s.unsigned_abs().saturating_mul(1_000));
    let facts = inventory::parse_pem(certificate_pem).unwrap_or_default();
    let serial = facts.first().map(|facts| hex(&facts.serial)).unwrap_or_default();
    let create_user = match &request.subject {
        ClientSubject::Operator => String::new(),
        ClientSubject::Name(name) | ClientSubject::Dns(name) => {
            let user: String =
                name.replace('/', "-").trim_start_matches('-').chars().take(PRINCIPAL_NAME_LIMIT_CHARS).collect();
            format!(
                "As an administrator, create its user. Add `--attach POLICY` to give it permissions:\n  \
                 bascule user create {user} --identity {identity}\n"
            )
        }
    };
    let context = request.out.join(CONTEXT);
    let context = std::path::absolute(&context).unwrap_or(context);
    let node: Vec<String> = request.node_arguments.iter().map(|argument| shell_word(argument)).collect();
    format!(
        "Issued a certificate for {identity}, valid until {until}, in {out}\n\
         {create_user}\
         To use the certificate:\n  \
         export BASCULE_CONTEXT={context}\n\
         If it is for another machine, move the folder there and leave no copy of {KEY} here.\n\
         To revoke it:\n  \
         basculed revoke --serial {serial} {node}\n",
        out = request.out.display(),
        context = shell_word(&context.to_string_lossy()),
        node = node.join(" "),
    )
}

/// Quotes the text for a POSIX shell if it needs quoting.
fn shell_word(text: &str) -> String {
    let is_plain = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-+=./:@,".contains(&byte));
    if is_plain { text.to_owned() } else { format!("'{}'", text.replace('\'', r"'\''")) }
}
