//! The `[kubernetes]` section.

use bascule_oidc::kubernetes::KubernetesApi;

use crate::config::reader::SettingsReader;

impl SettingsReader {
    pub(super) fn kubernetes(&mut self) -> Option<KubernetesApi> {
        let credentials = self.path("kubernetes.credentials");
        let url = self.checked("kubernetes.api_url", |url| {
            let url = url.trim_end_matches('/');
            let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b".-:[]".contains(&byte);
            let is_valid = url.strip_prefix("https://").is_some_and(|host| host.bytes().all(is_plain));
            is_valid.then(|| url.to_owned()).ok_or_else(|| "must be `https://HOST` or `https://HOST:PORT`".to_owned())
        })?;
        Some(KubernetesApi { url, credentials })
    }
}
