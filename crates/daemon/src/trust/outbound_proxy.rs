//! Gives the outbound proxy its login.

use std::sync::Arc;

use bascule_egress::Proxy;
use bascule_model::connection::Secret;
use bascule_providers::credentials::read_private;

use crate::config::Settings;
use crate::config::proxy::ProxyConfig;
use crate::process::error::Error;

/// Returns the proxy, if the node has one. Contacts nothing.
///
/// # Errors
/// Fails if `proxy.login_file` is unreadable, open to all users, or has no login.
pub fn load(settings: &Settings) -> Result<Option<Arc<Proxy>>, Error> {
    with_login(settings.proxy.clone())
}

/// Like [`load`], for these settings of the proxy.
///
/// # Errors
/// Fails like [`load`].
pub fn with_login(config: Option<ProxyConfig>) -> Result<Option<Arc<Proxy>>, Error> {
    let Some(ProxyConfig { proxy, login_file }) = config else { return Ok(None) };
    let Some(path) = login_file else { return Ok(Some(Arc::new(proxy))) };
    let refused = |why: String| Error::SuppliedSecret { name: "`proxy.login_file`", path: path.clone(), why };
    let login = read_private(&path).map_err(|error| refused(error.to_string()))?;
    let proxy = proxy.with_login(&login).map_err(|why| refused(why.to_owned()))?;
    let newest = move || read_private(&path).ok().map(|login| Secret::new(login.as_str().to_owned()));
    Ok(Some(Arc::new(proxy.with_newest_login(newest))))
}
