//! Sets up the issuer of role tokens, and serves its public documents on the admin listener.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::http::{StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};

use bascule_replication::groups::Groups;
use bascule_targets::role_tokens::rotation::KeyMaker;
use bascule_targets::role_tokens::{IssuerPorts, NO_ISSUER, TokenIssuer, documents};
use bascule_view::store::ViewStore;

use crate::config::Settings;
use crate::process::system::Env;
use crate::services::admin::Admin;
use crate::services::bootstrap::Bootstrap;

/// How long a request waits for the cluster's first key to be stored.
const FIRST_KEY_LIMIT: Duration = Duration::from_secs(5);

/// Creates the issuer, if the settings name one.
pub fn new(
    settings: &Settings,
    bootstrap: &Bootstrap,
    (groups, views): (&Arc<Groups>, &Arc<ViewStore>),
    env: &Env,
) -> Option<Arc<TokenIssuer>> {
    let ports = IssuerPorts {
        views: Arc::clone(views),
        keys: KeyMaker {
            root: Arc::clone(&bootstrap.keys.root),
            signers: Arc::new(settings.tls.signers.clone()),
            entropy: Arc::clone(&env.entropy),
        },
        propose: Arc::clone(groups) as _,
        clock: Arc::clone(&env.clock),
    };
    Some(Arc::new(TokenIssuer::new(settings.delivery.token_issuer.clone()?, ports)))
}

/// Responds with the discovery document or the key set.
pub async fn serve(State(admin): State<Admin>, uri: Uri) -> Response {
    let unavailable = |why: &str| (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")).into_response();
    let Some(issuer) = admin.readiness.token_issuer() else {
        return match admin.readiness.groups() {
            Some(_) => (StatusCode::NOT_FOUND, format!("{NO_ISSUER}\n")).into_response(),
            None => unavailable("the node is not serving"),
        };
    };
    let document = if uri.path() == documents::DISCOVERY_PATH {
        documents::discovery(issuer.url())
    } else {
        match tokio::time::timeout(FIRST_KEY_LIMIT, issuer.published()).await {
            Ok(Ok(keys)) => documents::key_set(&keys),
            // The caller is not authenticated, so it must not learn the state of the cluster.
            _ => return unavailable("the keys are not available; `bascule role-token describe` says why"),
        }
    };
    ([(header::CONTENT_TYPE, "application/json"), (header::CACHE_CONTROL, "max-age=60")], document).into_response()
}
