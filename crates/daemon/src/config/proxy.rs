//! The `[proxy]` section.

use std::path::PathBuf;

use bascule_egress::Proxy;
use bascule_egress::host_list::{HostList, InvalidHost};

use crate::config::ValueSource;
use crate::config::reader::SettingsReader;

/// The settings of the outbound proxy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProxyConfig {
    /// The proxy, still without its login.
    pub proxy: Proxy,
    /// The file with the login.
    pub login_file: Option<PathBuf>,
}

impl SettingsReader {
    pub(super) fn proxy(&mut self) -> Option<ProxyConfig> {
        let has_url = self.values.get("proxy.url").is_some();
        let (bypass, names) =
            (self.hosts("proxy.bypass", HostList::parse), self.hosts("proxy.names", HostList::of_domains));
        let login_file = self.maybe_path("proxy.login_file");
        if !has_url && (login_file.is_some() || names != HostList::default()) {
            let text = "`proxy.login_file` and `proxy.names` have no effect without `proxy.url`";
            self.values.problem(ValueSource::Default, text.to_owned());
        }
        let proxy = self.checked("proxy.url", |url| Proxy::new(url, bypass, names).map_err(str::to_owned))?;
        Some(ProxyConfig { proxy, login_file })
    }

    fn hosts(&mut self, name: &'static str, parse: fn(&[String]) -> Result<HostList, InvalidHost>) -> HostList {
        let (entries, source) = self.texts(name);
        parse(&entries).unwrap_or_else(|error| {
            self.values.problem(source, format!("`{name}`: {error}"));
            HostList::default()
        })
    }
}
