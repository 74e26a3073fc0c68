//! Chooses where role credentials come from, by the variables that the AWS SDKs read
//! (<https://docs.aws.amazon.com/sdkref/latest/guide/standardized-credentials.html>).
//!
//! `AWS_ACCESS_KEY_ID` and `~/.aws/config` are not read. Token files are read again for each renewal, and their mode is
//! not checked, because the platform chooses it. STS and container URLs must use HTTPS, unless they name loopback or
//! the agent of ECS or EKS. They are verified with the system's CAs and a provider's `ca_file`, or only with
//! `AWS_CA_BUNDLE` if that is set.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;

use http::Uri;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use bascule_model::connection::Secret;

use crate::aws::credentials::{Error, RoleCredentials};
use crate::aws::domain;

const IDENTITY_FILE: &str = "AWS_WEB_IDENTITY_TOKEN_FILE";
const ROLE_ARN: &str = "AWS_ROLE_ARN";
const RELATIVE_URI: &str = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI";
const FULL_URI: &str = "AWS_CONTAINER_CREDENTIALS_FULL_URI";
const AUTHORIZATION_FILE: &str = "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE";
const METADATA_ENDPOINT: &str = "AWS_EC2_METADATA_SERVICE_ENDPOINT";
const CA_BUNDLE: &str = "AWS_CA_BUNDLE";

const ECS_AGENT: &str = "169.254.170.2";
/// The agents of ECS and of EKS Pod Identity, which run on the same host and have no TLS.
const AGENTS: [&str; 3] = [ECS_AGENT, "169.254.170.23", "[fd00:ec2::23]"];

/// The `AWS_*` variables of the process. An empty one counts as unset.
#[derive(Debug, Clone, Default)]
pub struct Variables(BTreeMap<String, Secret>);

impl FromIterator<(String, String)> for Variables {
    fn from_iter<I: IntoIterator<Item = (String, String)>>(all: I) -> Self {
        let set = all.into_iter().filter(|(name, value)| name.starts_with("AWS_") && !value.is_empty());
        Self(set.map(|(name, value)| (name, Secret::new(value))).collect())
    }
}

impl Variables {
    /// The files that the variables name.
    #[must_use]
    pub fn files(&self) -> Vec<PathBuf> {
        [IDENTITY_FILE, AUTHORIZATION_FILE, CA_BUNDLE].into_iter().filter_map(|name| self.path(name)).collect()
    }

    /// The file with the CAs to trust instead of the system's.
    #[must_use]
    pub fn ca_bundle(&self) -> Option<PathBuf> {
        self.path(CA_BUNDLE)
    }

    fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(Secret::reveal)
    }

    fn path(&self, name: &str) -> Option<PathBuf> {
        self.get(name).map(PathBuf::from)
    }

    fn required(&self, name: &str) -> Result<&str, Error> {
        self.get(name).ok_or_else(|| Error(format!("the variable `{name}` is not set")))
    }
}

/// A kind of source.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SourceKind {
    /// STS, in exchange for the token in a file.
    WebIdentity,
    /// The agent of ECS or of EKS Pod Identity.
    Container,
    /// Version 2 of EC2's instance metadata service.
    Instance,
}

impl SourceKind {
    /// The first kind whose variables are set, in the order of the AWS SDKs.
    ///
    /// Unlike them, it does not assume the instance metadata service when none is set. A forgotten setting must not give
    /// a node the role of its host.
    #[must_use]
    pub fn detect(variables: &Variables) -> Option<Self> {
        let kinds = [
            (IDENTITY_FILE, Self::WebIdentity),
            (RELATIVE_URI, Self::Container),
            (FULL_URI, Self::Container),
            (METADATA_ENDPOINT, Self::Instance),
        ];
        kinds.into_iter().find_map(|(name, kind)| variables.get(name).map(|_| kind))
    }
}

/// A source with its settings. It has no `Debug`, because the path of its URL may be what grants the credentials.
pub struct Source(pub(super) Settings);

pub(super) enum Settings {
    WebIdentity { url: Uri, token_file: PathBuf, role_arn: String, session_name: String },
    Container { url: Uri, token_file: Option<PathBuf>, token: Option<Secret> },
    Instance { base_url: String },
    AssumedRole { url: Uri, region: String, form: String, signer: Arc<RoleCredentials> },
}

impl Source {
    /// A role that is assumed with the credentials of another. STS is called in `region`.
    ///
    /// # Errors
    /// Fails if a variable names an invalid endpoint.
    pub fn assumed_role(
        signer: &Arc<RoleCredentials>,
        role_arn: &str,
        session_name: &str,
        variables: &Variables,
        region: &str,
    ) -> Result<Self, Error> {
        let [role, session] = [role_arn, session_name].map(|text| utf8_percent_encode(text, NON_ALPHANUMERIC));
        let form = format!("Action=AssumeRole&Version=2011-06-15&RoleArn={role}&RoleSessionName={session}");
        let (url, signer) = (sts_url(variables, region)?, Arc::clone(signer));
        Ok(Self(Settings::AssumedRole { url, region: region.to_owned(), form, signer }))
    }

    /// Reads the settings of a source. STS is called in `region`.
    ///
    /// # Errors
    /// Fails if a variable is missing or invalid, or forbids this source.
    pub fn new(kind: SourceKind, variables: &Variables, region: &str) -> Result<Self, Error> {
        match kind {
            SourceKind::WebIdentity => web_identity(variables, region),
            SourceKind::Container => container(variables),
            SourceKind::Instance => instance(variables),
        }
        .map(Self)
    }
}

fn sts_url(variables: &Variables, region: &str) -> Result<Uri, Error> {
    let regional = format!("https://sts.{region}.{}/", domain(region));
    let names = ["AWS_ENDPOINT_URL_STS", "AWS_ENDPOINT_URL"];
    let configured = names.into_iter().find_map(|name| Some((name, variables.get(name)?)));
    let (name, url) = configured.unwrap_or(("region", regional.as_str()));
    protected_url(name, url, &[])
}

fn web_identity(variables: &Variables, region: &str) -> Result<Settings, Error> {
    Ok(Settings::WebIdentity {
        url: sts_url(variables, region)?,
        token_file: variables.required(IDENTITY_FILE)?.into(),
        role_arn: variables.required(ROLE_ARN)?.to_owned(),
        session_name: variables.get("AWS_ROLE_SESSION_NAME").unwrap_or("bascule").to_owned(),
    })
}

fn container(variables: &Variables) -> Result<Settings, Error> {
    let url = match (variables.get(RELATIVE_URI), variables.get(FULL_URI)) {
        (Some(path), _) if path.starts_with('/') => parse_url(RELATIVE_URI, &format!("http://{ECS_AGENT}{path}"))?,
        (Some(_), _) => return Err(Error(format!("`{RELATIVE_URI}` must start with `/`"))),
        (None, Some(url)) => protected_url(FULL_URI, url, &AGENTS)?,
        (None, None) => return Err(Error(format!("neither `{RELATIVE_URI}` nor `{FULL_URI}` is set"))),
    };
    let token = variables.0.get("AWS_CONTAINER_AUTHORIZATION_TOKEN").cloned();
    Ok(Settings::Container { url, token_file: variables.path(AUTHORIZATION_FILE), token })
}

fn instance(variables: &Variables) -> Result<Settings, Error> {
    if variables.get("AWS_EC2_METADATA_DISABLED").is_some_and(|value| value.eq_ignore_ascii_case("true")) {
        return Err(Error("`AWS_EC2_METADATA_DISABLED` forbids the instance metadata service".to_owned()));
    }
    let mode = variables.get("AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE").map(str::to_ascii_lowercase);
    let url = match (variables.get(METADATA_ENDPOINT), mode.as_deref()) {
        (Some(url), _) => url,
        (None, None | Some("ipv4")) => "http://169.254.169.254",
        (None, Some("ipv6")) => "http://[fd00:ec2::254]",
        (None, Some(_)) => return Err(Error(format!("`{METADATA_ENDPOINT}_MODE` must be `IPv4` or `IPv6`"))),
    };
    parse_url(METADATA_ENDPOINT, url)?;
    Ok(Settings::Instance { base_url: url.trim_end_matches('/').to_owned() })
}

/// Errors do not quote the URL, because its path may be what grants the credentials.
fn parse_url(name: &str, text: &str) -> Result<Uri, Error> {
    let is_valid = |url: &Uri| {
        matches!(url.scheme_str(), Some("http" | "https"))
            && url.authority().is_some_and(|authority| !authority.as_str().contains('@'))
    };
    let url = text.parse::<Uri>().ok().filter(is_valid);
    url.ok_or_else(|| Error(format!("`{name}` does not give a valid HTTP or HTTPS URL without a user name")))
}

/// Accepts a URL only if no secret would cross a network without TLS.
fn protected_url(name: &str, text: &str, agents: &[&str]) -> Result<Uri, Error> {
    let url = parse_url(name, text)?;
    let host = url.host().unwrap_or_default();
    let is_loopback = host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok_and(|address| address.is_loopback());
    if url.scheme_str() == Some("https") || is_loopback || host == "localhost" || agents.contains(&host) {
        Ok(url)
    } else {
        Err(Error(format!("`{name}` must use HTTPS, because `{host}` is another host")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the URL that would be called, or the error. Nothing is called.
    fn resolve(kind: Option<SourceKind>, line: &str, region: &str) -> String {
        let pairs = line.split(' ').filter_map(|pair| pair.split_once('='));
        let variables: Variables = pairs.map(|(name, value)| (format!("AWS_{name}"), value.to_owned())).collect();
        let Some(kind) = kind.or(SourceKind::detect(&variables)) else { return "none".to_owned() };
        match Source::new(kind, &variables, region) {
            Ok(Source(
                Settings::WebIdentity { url, .. } | Settings::Container { url, .. } | Settings::AssumedRole { url, .. },
            )) => url.to_string(),
            Ok(Source(Settings::Instance { base_url })) => base_url,
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn variables_choose_the_source_and_its_address() {
        let (identity, full) = ("WEB_IDENTITY_TOKEN_FILE=t ROLE_ARN=r", "CONTAINER_CREDENTIALS_FULL_URI");
        let (relative, endpoint) = ("CONTAINER_CREDENTIALS_RELATIVE_URI", "EC2_METADATA_SERVICE_ENDPOINT");
        for (line, expected) in [
            ("ACCESS_KEY_ID=a WEB_IDENTITY_TOKEN_FILE=".to_owned(), "none"),
            (format!("{identity} {relative}=/c"), "https://sts.eu-west-1.amazonaws.com/"),
            (format!("{identity} ENDPOINT_URL=https://a ENDPOINT_URL_STS=https://b"), "https://b/"),
            (format!("{identity} ENDPOINT_URL=http://sts.example"), "`AWS_ENDPOINT_URL` must use HTTPS"),
            ("WEB_IDENTITY_TOKEN_FILE=t".to_owned(), "`AWS_ROLE_ARN` is not set"),
            (format!("{relative}=/c {full}=https://a {endpoint}=http://b"), "http://169.254.170.2/c"),
            (format!("{relative}=.example/c"), "must start with `/`"),
            (format!("{full}=http://169.254.170.23/c"), "http://169.254.170.23/c"),
            (format!("{full}=http://[fd00:ec2::23]/c"), "http://[fd00:ec2::23]/c"),
            (format!("{full}=http://[::1]:9/c"), "http://[::1]:9/c"),
            (format!("{full}=https://agent.example/c"), "https://agent.example/c"),
            (format!("{full}=http://127.0.0.1.example/hunter2"), "must use HTTPS"),
            (format!("{full}=http://me:hunter2@127.0.0.1/c"), "without a user name"),
            (format!("{full}=/hunter2"), "valid HTTP or HTTPS URL"),
            (format!("{endpoint}=http://127.0.0.1:9/"), "http://127.0.0.1:9"),
            (format!("{endpoint}=http://127.0.0.1:9 EC2_METADATA_DISABLED=True"), "forbids"),
        ] {
            let found = resolve(None, &line, "eu-west-1");
            assert!(found.contains(expected) && !found.contains("hunter2"), "{line}: {found}");
        }
        assert_eq!(resolve(None, identity, "cn-north-1"), "https://sts.cn-north-1.amazonaws.com.cn/");
        assert_eq!(resolve(None, identity, "eusc-de-east-1"), "https://sts.eusc-de-east-1.amazonaws.eu/");
    }

    #[test]
    fn a_chosen_source_is_never_replaced_by_another() {
        for (kind, line, expected) in [
            (SourceKind::Instance, "WEB_IDENTITY_TOKEN_FILE=t ROLE_ARN=r", "http://169.254.169.254"),
            (SourceKind::Instance, "EC2_METADATA_SERVICE_ENDPOINT_MODE=IPv6", "http://[fd00:ec2::254]"),
            (SourceKind::Instance, "EC2_METADATA_SERVICE_ENDPOINT_MODE=6", "must be `IPv4` or `IPv6`"),
            (SourceKind::Instance, "EC2_METADATA_DISABLED=true", "forbids"),
            (SourceKind::Container, "WEB_IDENTITY_TOKEN_FILE=t ROLE_ARN=r", "neither"),
            (SourceKind::WebIdentity, "ROLE_ARN=r", "`AWS_WEB_IDENTITY_TOKEN_FILE` is not set"),
        ] {
            let found = resolve(Some(kind), line, "eu-west-1");
            assert!(found.contains(expected), "{line}: {found}");
        }
    }
}
