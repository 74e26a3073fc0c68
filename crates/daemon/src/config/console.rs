//! The `[console]` section.

use std::net::SocketAddr;
use std::path::PathBuf;

use bascule_console::OidcLogin;
use bascule_model::arn::Arn;
use bascule_targets::role_tokens::documents::check_url;

use crate::config::ValueSource;
use crate::config::reader::SettingsReader;

/// The settings of the web console.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsoleConfig {
    /// Where browsers reach it, if that is not the listener's own address.
    pub url: Option<String>,
    /// The login with OpenID Connect, if there is one.
    pub oidc: Option<OidcLogin>,
}

impl ConsoleConfig {
    /// Where browsers reach the listener at `bound`. `names` are those of the server certificate.
    #[must_use]
    pub fn url(&self, bound: SocketAddr, names: &[String]) -> String {
        match (&self.url, names.first()) {
            (Some(url), _) => url.clone(),
            (None, _) if bound.ip().is_loopback() => format!("http://{bound}"),
            (None, Some(name)) => crate::config::forms::endpoint(name, bound.port()),
            (None, None) => format!("https://{bound}"),
        }
    }

    /// The file with the client secret.
    #[must_use]
    pub fn secret_file(&self) -> Option<&PathBuf> {
        self.oidc.as_ref()?.client_secret_file.as_ref()
    }
}

impl SettingsReader {
    pub(super) fn console(&mut self, listen: Option<SocketAddr>) -> ConsoleConfig {
        let has_tls = listen.is_some_and(|address| !address.ip().is_loopback());
        let url = self.checked("console.url", |text| {
            let url = text.strip_suffix('/').unwrap_or(text);
            let is_valid = check_url(url).is_ok() && url.matches('/').count() == 2;
            match is_valid && (url.starts_with("https://") || !has_tls) {
                true => Ok(url.to_owned()),
                false => Err(format!("must be `https://HOST[:PORT]`, without a path; found `{text}`")),
            }
        });
        ConsoleConfig { url, oidc: self.oidc_login() }
    }

    /// OAuth separates scopes by spaces, so an entry may hold several.
    fn oidc_scopes(&mut self) -> Vec<String> {
        let (texts, source) = self.texts("console.oidc_scopes");
        let scopes: Vec<String> = texts.iter().flat_map(|text| text.split_whitespace()).map(str::to_owned).collect();
        if let Some(wrong) = scopes.iter().find(|it| !it.is_ascii() || it.contains(['"', '\\', ','])) {
            self.values.problem(source, format!("`console.oidc_scopes`: `{wrong}` is not a scope such as `groups`"));
        }
        scopes
    }

    fn oidc_login(&mut self) -> Option<OidcLogin> {
        let provider = self.checked("console.oidc_issuer", |text| {
            let name = text.strip_prefix("https://").filter(|name| !name.is_empty());
            name.map(str::to_owned).ok_or_else(|| format!("must start with `https://`; found `{text}`"))
        });
        let client_id = self.checked("console.oidc_client_id", |text| Ok(text.to_owned()));
        let client_secret_file = self.maybe_path("console.oidc_client_secret_file");
        let scopes = self.oidc_scopes();
        let (texts, source) = self.texts("console.oidc_roles");
        let mut roles = Vec::new();
        for text in &texts {
            match Arn::parse("", text).ok().filter(|arn| arn.resource_of("iam", "role").is_some()) {
                Some(role) => roles.push(role),
                None => {
                    self.values.problem(source.clone(), format!("`console.oidc_roles`: `{text}` is not a role's ARN"))
                }
            }
        }
        match (provider, client_id, texts.is_empty()) {
            (Some(provider), Some(client_id), false) => {
                Some(OidcLogin { provider, client_id, client_secret_file, scopes, roles })
            }
            (None, None, true) if client_secret_file.is_none() => None,
            _ => {
                let text =
                    "`console.oidc_issuer`, `console.oidc_client_id` and `console.oidc_roles` must be set together";
                self.values.problem(ValueSource::Default, text.to_owned());
                None
            }
        }
    }
}
