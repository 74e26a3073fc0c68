//! The handlers of this feature.
//!
//! In: validated requests.
//! Out: responses from the view or from a proposal's result.
//! Never: handling a request that has bypassed the request stack.

mod api_destinations;
mod connections;
mod role_tokens;
mod service_destinations;

use bascule_api::status::Refusal;
use bascule_ingress::errors;
use bascule_ingress::services::Services;
use bascule_model::name::AccountId;
use bascule_statemachine::level::Feature;
use bascule_view::View;

/// Refuses an `http://` URL that this node, or an older one, could not call.
fn check_plain_http(
    services: &Services,
    view: &View,
    account: AccountId,
    (field, url): (&str, &str),
) -> Result<(), Refusal> {
    match services.plain_http.check(field, url, (account, view.isolates(account))).map_err(errors::fault)? {
        true => Services::require_feature(view, Feature::PlainHttp),
        false => Ok(()),
    }
}
