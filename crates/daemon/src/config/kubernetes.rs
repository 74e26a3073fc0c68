//! The `[kubernetes]` section.

use axum::http::uri::Authority;

use bascule_oidc::kubernetes::KubernetesApi;

use crate::config::reader::SettingsReader;

impl SettingsReader {
    pub(super) fn kubernetes(&mut self) -> Option<KubernetesApi> {
        let credentials = self.path("kubernetes.credentials");
        let url = self.checked("kubernetes.api_url", |url| {
            let url = url.trim_end_matches('/');
            let is_address = |host: &str| !host.contains('@') && host.parse::<Authority>().is_ok();
            let is_valid = url.strip_prefix("https://").is_some_and(is_address);
            is_valid.then(|| url.to_owned()).ok_or_else(|| "must be `https://HOST` or `https://HOST:PORT`".to_owned())
        })?;
        Some(KubernetesApi { url, credentials })
    }
}
