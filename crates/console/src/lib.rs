//! The web console. It renders pages on the node, from the responses of the public API.
//!
//! In: requests of browsers.
//! Out: API calls with the credentials of the browser's login; HTML.
//! Never: a page or an action that bypasses the API, or loading anything from another site.
//!
//! `maud` checks the markup when it is compiled, and escapes by default. Plots are SVG. The scripts are in `assets`:
//! htmx (0BSD) repeats an action's dry run while the user types, `updates.js` keeps pages up to date, `plots.js` shows
//! values under the pointer, and `session.js` leads bookmarks into the session. Everything else works without scripts,
//! and nothing needs a JavaScript build.

mod actions;
mod addresses;
mod event_samples;
mod html;
mod limits;
mod login;
mod logouts;
mod oidc_login;
mod pace;
mod pages;
mod params;
mod responses;
mod rights;
mod session_path;
mod sessions;
mod site;
mod tickets;
mod updates;
mod visit;

use std::sync::Arc;

use tokio::sync::watch;

use bascule_egress::Http;
use bascule_ingress::listener::browsers;
use bascule_ingress::listener::grpc::ListenerOptions;
use bascule_ingress::logins::ConsoleLinks;
use bascule_model::ambient::Entropy;
use bascule_model::id::ClusterId;

pub use oidc_login::OidcLogin;

/// What the console needs in addition to its listener.
pub struct Options {
    /// The cluster's region, which every page shows.
    pub region: String,
    /// The cluster, whose nodes accept each other's sessions.
    pub cluster: ClusterId,
    /// The one-time links, and the console's URL.
    pub links: Arc<ConsoleLinks>,
    /// The login with OpenID Connect, if there is one.
    pub oidc: Option<OidcLogin>,
    /// Calls the OpenID Connect provider.
    pub http: Http,
    /// Makes tokens.
    pub entropy: Arc<dyn Entropy>,
}

/// Serves until `stop` is set, then returns when the requests in progress have finished.
pub async fn serve(listener: ListenerOptions, options: Options, stop: watch::Receiver<bool>) {
    let site = Arc::new(site::Console::new(&listener, options));
    tokio::select! {
        () = Box::pin(browsers::serve(listener, Arc::clone(&site) as _, stop)) => {}
        () = Box::pin(site.logouts.follow(&site.sessions)) => {}
    }
}
