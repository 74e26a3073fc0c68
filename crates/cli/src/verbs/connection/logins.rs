//! The arguments for the logins to AWS and to brokers, and for a connection's TLS settings.

use std::path::{Path, PathBuf};

use clap::{ArgGroup, Args};

use bascule_api::v1::aws_authorization::Credentials;
use bascule_api::v1::connection_authorization::Method;
use bascule_api::v1::{
    AwsAccessKey, AwsAuthorization, AwsNodeCredentials, AwsWebIdentity, ConnectionTls, NkeyAuthorization,
    NoAuthorization, RoleTokenAuthorization, Secret, TokenAuthorization,
};
use bascule_cli_io::error::Error;
use bascule_cli_io::inputs::Inputs;
use bascule_pki::pem;

use crate::verbs::connection::authorization::METHOD_ARGS;

const AWS: &str = "AWS";
const TLS: &str = "TLS";

/// The logins that only Bascule has.
#[derive(Debug, Args)]
#[command(
    group = ArgGroup::new("aws_credentials").args(["aws_access_key_id", "aws_role_arn", "aws_node_credentials"]),
    // clap does not require an argument that conflicts with a given one.
    group = ArgGroup::new("aws_settings").multiple(true)
        .args(["aws_region", "aws_services", "aws_endpoint"])
        .args(["aws_access_key_id", "aws_role_arn", "aws_node_credentials"])
        .conflicts_with_all(METHOD_ARGS.into_iter().filter(|name| *name != "aws_account")),
)]
pub struct Logins {
    /// File with a bearer token or the token of a NATS server, or `-` for stdin
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// Log in with a short-lived token of the rule's role, for this audience
    #[arg(long, value_name = "AUDIENCE")]
    role_token_audience: Option<String>,
    /// File with the NKey seed of a NATS user, or its `.creds` file, or `-` for stdin
    #[arg(long, value_name = "FILE")]
    nkey_file: Option<PathBuf>,
    /// Do not log in, or only with a client certificate
    #[arg(long)]
    no_login: bool,
    /// The AWS account that targets reach through this connection, 12 digits
    #[arg(long, value_name = "ID", help_heading = AWS, requires_all = ["aws_region", "aws_credentials"])]
    aws_account: Option<String>,
    /// Its region
    #[arg(long, value_name = "REGION", help_heading = AWS, requires = "aws_account")]
    aws_region: Option<String>,
    /// Only for this service: lambda, states, sns, sqs, kinesis, execute-api or events; may be repeated [default: all]
    #[arg(long = "aws-service", value_name = "SERVICE", value_delimiter = ',')]
    #[arg(help_heading = AWS, requires = "aws_account")]
    aws_services: Vec<String>,
    /// A compatible server instead of AWS: `https://HOST[:PORT]`, or `http://` for an allowed private address
    #[arg(long, value_name = "URL", help_heading = AWS, requires = "aws_account")]
    aws_endpoint: Option<String>,
    /// Id of an access key
    #[arg(long, value_name = "ID", help_heading = AWS, requires_all = ["aws_account", "aws_secret_access_key_file"])]
    aws_access_key_id: Option<String>,
    /// File with its secret, or `-` for stdin
    #[arg(long, value_name = "FILE", help_heading = AWS, requires = "aws_access_key_id")]
    aws_secret_access_key_file: Option<PathBuf>,
    /// File with the session token of a temporary access key, or `-` for stdin
    #[arg(long, value_name = "FILE", help_heading = AWS, requires = "aws_access_key_id")]
    aws_session_token_file: Option<PathBuf>,
    /// Assume this role in AWS with a token of the rule's role, so that no secret is stored
    #[arg(long, value_name = "ARN", help_heading = AWS, requires = "aws_account")]
    aws_role_arn: Option<String>,
    /// Audience of that token [default: the URL of `--aws-endpoint`, or else sts.amazonaws.com]
    #[arg(long, value_name = "AUDIENCE", help_heading = AWS, requires = "aws_role_arn")]
    aws_audience: Option<String>,
    /// Use the node's own AWS credentials, if the operator lends them to this account
    #[arg(long, help_heading = AWS, requires = "aws_account")]
    aws_node_credentials: bool,
    /// PEM file with the CAs to trust instead of the node's
    #[arg(long, value_name = "FILE", help_heading = TLS, requires = "authorization")]
    tls_ca_file: Option<PathBuf>,
    /// PEM file with a client certificate and its intermediate certificates
    #[arg(long, value_name = "FILE", help_heading = TLS, requires_all = ["authorization", "tls_key_file"])]
    tls_certificate_file: Option<PathBuf>,
    /// PEM file with the certificate's private key, or `-` for stdin
    #[arg(long, value_name = "FILE", help_heading = TLS, requires = "tls_certificate_file")]
    tls_key_file: Option<PathBuf>,
    /// The name that the server's certificate must have [default: the host]
    #[arg(long, value_name = "NAME", help_heading = TLS, requires = "authorization")]
    tls_server_name: Option<String>,
}

impl Logins {
    /// Reads the login, if one of these was chosen.
    pub(super) fn method(&self, inputs: &mut Inputs) -> Result<Option<Method>, Error> {
        Ok(Some(if let Some(file) = &self.token_file {
            Method::Token(TokenAuthorization { token: Some(inputs.credential("--token-file", file)?) })
        } else if let Some(audience) = self.role_token_audience.clone() {
            Method::RoleToken(RoleTokenAuthorization { audience })
        } else if let Some(file) = &self.nkey_file {
            Method::Nkey(nkey(&inputs.secret("--nkey-file", file)?.value)?)
        } else if let Some(account_id) = self.aws_account.clone() {
            Method::Aws(AwsAuthorization {
                account_id,
                region: self.aws_region.clone().unwrap_or_default(),
                services: self.aws_services.clone(),
                endpoint: self.aws_endpoint.clone().unwrap_or_default(),
                credentials: Some(self.aws_credentials(inputs)?),
            })
        } else if self.no_login {
            Method::None(NoAuthorization {})
        } else {
            return Ok(None);
        }))
    }

    fn aws_credentials(&self, inputs: &mut Inputs) -> Result<Credentials, Error> {
        let mut read = |flag, file: Option<&Path>| file.map(|file| inputs.credential(flag, file)).transpose();
        Ok(match (self.aws_access_key_id.clone(), self.aws_role_arn.clone()) {
            (Some(access_key_id), _) => Credentials::AccessKey(AwsAccessKey {
                access_key_id,
                secret_access_key: read("--aws-secret-access-key-file", self.aws_secret_access_key_file.as_deref())?,
                session_token: read("--aws-session-token-file", self.aws_session_token_file.as_deref())?,
            }),
            (None, Some(role_arn)) => Credentials::WebIdentity(AwsWebIdentity {
                role_arn,
                audience: self.aws_audience.clone().unwrap_or_default(),
            }),
            (None, None) => Credentials::Node(AwsNodeCredentials {}),
        })
    }

    /// Reads the TLS settings, if there are any.
    pub(super) fn tls(&self, inputs: &mut Inputs) -> Result<Option<ConnectionTls>, Error> {
        let mut read =
            |flag, file: Option<&Path>, label| file.map(|file| blocks(inputs, flag, file, label)).transpose();
        let tls = ConnectionTls {
            ca_certificates: read("--tls-ca-file", self.tls_ca_file.as_deref(), "CERTIFICATE")?.unwrap_or_default(),
            client_certificate: read("--tls-certificate-file", self.tls_certificate_file.as_deref(), "CERTIFICATE")?
                .unwrap_or_default(),
            client_key: read("--tls-key-file", self.tls_key_file.as_deref(), "PRIVATE KEY")?
                .map(|value| Secret { value }),
            server_name: self.tls_server_name.clone().unwrap_or_default(),
        };
        Ok((tls != ConnectionTls::default()).then_some(tls))
    }
}

/// Reads the PEM blocks whose label ends in `label`, so that one file can hold both a certificate and its key.
pub(crate) fn blocks(inputs: &mut Inputs, flag: &'static str, file: &Path, label: &str) -> Result<String, Error> {
    let (text, end) = (inputs.pem(flag, file)?, format!("{label}-----\n"));
    let found: String = pem::blocks(&text).into_iter().filter(|block| block.ends_with(&end)).collect();
    let problem = if found.is_empty() {
        format!("`{}` holds no {} in PEM form", file.display(), label.to_lowercase())
    } else if found.starts_with("-----BEGIN ENCRYPTED") {
        "the private key is protected by a passphrase; remove it with `openssl pkey`".to_owned()
    } else {
        return Ok(found);
    };
    Err(Error::Argument { flag, problem })
}

/// Finds the seed, and the JWT that a `.creds` file has before it. Both stand alone on their lines.
fn nkey(text: &str) -> Result<NkeyAuthorization, Error> {
    let line = |start: &str| {
        let found = text.lines().map(str::trim).find(|line| line.starts_with(start) && !line.contains(' '));
        found.map(|line| Secret { value: line.to_owned() })
    };
    let Some(seed) = line("SU") else {
        let problem = "the file has no seed of a NATS user, which is a line that begins with `SU`".to_owned();
        return Err(Error::Argument { flag: "--nkey-file", problem });
    };
    Ok(NkeyAuthorization { seed: Some(seed), user_jwt: line("eyJ") })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_nkey_is_read_from_a_seed_or_a_creds_file() {
        let creds = "-----BEGIN NATS USER JWT-----\r\neyJa.b.c\r\n------END NATS USER JWT------\r\n\r\nSUCH a seed is secret.\r\n\
                     -----BEGIN USER NKEY SEED-----\r\nSUAB\r\n------END USER NKEY SEED------\r\n";
        for (text, expected) in [("SUAB", Some(("SUAB", ""))), (creds, Some(("SUAB", "eyJa.b.c"))), ("UABC", None)] {
            let found = nkey(text).ok().map(|it| [it.seed, it.user_jwt].map(|it| it.unwrap_or_default().value));
            assert_eq!(found.as_ref().map(|[seed, jwt]| (seed.as_str(), jwt.as_str())), expected, "{text}");
        }
    }
}
