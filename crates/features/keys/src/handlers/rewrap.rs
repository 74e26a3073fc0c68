//! Handles RewrapDataKeys, which moves data keys from one customer-managed key to another.

use std::sync::Arc;

use bascule_api::status::Refusal;
use bascule_api::v1::{RewrapDataKeysRequest, RewrapDataKeysResponse};
use bascule_handlers::key_lookup::{find_key, resolve_key};
use bascule_handlers::request_fields;
use bascule_ingress::services::{Services, WriteOptions};
use bascule_ingress::stack::{Authorized, Validated};
use bascule_ingress::{errors, handlers};
use bascule_model::id;
use bascule_routing::keys::rewrap::Rewrap;
use bascule_statemachine::codec::control::Kind;
use bascule_statemachine::codec::control::keys::RewrapDataKeys;
use bascule_statemachine::level::Feature;
use bascule_view::View;

use crate::Handlers;
use crate::handlers::changes::about_key;
use crate::handlers::to_api::{count, key_usage};

fn check_rewrap(
    _: &Authorized,
    request: RewrapDataKeysRequest,
) -> Result<(RewrapDataKeysRequest, WriteOptions), Refusal> {
    let write_options = request_fields::write_options(request.request_id.clone(), request.validate_only)?;
    Ok((request, write_options))
}

handlers! {
    RewrapDataKeysRequest: check_rewrap => handle_rewrap_data_keys;
}

impl Handlers {
    async fn handle_rewrap_data_keys(
        &self,
        validated: Validated<(RewrapDataKeysRequest, WriteOptions)>,
    ) -> Result<RewrapDataKeysResponse, Refusal> {
        let (permit, (request, write_options)) = validated.into_parts();
        let view = self.services.view(false).await?;
        Services::require_feature(&view, Feature::Rewrapping)?;
        let from = find_key(&view, permit.account(), "Name", &request.name)?;
        // Under the root key, the data would be open to everyone who has the cluster's files.
        let to = resolve_key(&view, &permit, "DestinationKey", &request.destination_key)?;
        let to = to.filter(|to| to.uid != from.uid).ok_or_else(|| {
            errors::field("DestinationKey", "it must be another customer-managed key", &request.destination_key)
        })?;
        let rewrap = Rewrap { from, to, includes_keyless: request.include_keyless };
        let batch = rewrap.next_batch(self.services.crypto.customer_keys(), &view, &*self.services.clock);
        let batch = Box::pin(batch).await.map_err(|error| errors::crypto_error(&error))?;
        let after = self.store_rewrapped(&permit, write_options, &view, batch).await;
        let after = after.map_err(|refusal| about_key(refusal, &from.name))?;
        let remaining = rewrap.due(&after).len();
        Ok(RewrapDataKeysResponse {
            rewrapped_count: count(rewrap.due(&view).len().saturating_sub(remaining)),
            remaining_count: count(remaining),
            usage: Some(key_usage(&after, from)?),
            control_index: after.index.0,
        })
    }

    /// Proposes a batch that was built from `view`, unless it is empty. Returns a view that includes it.
    pub(super) async fn store_rewrapped(
        &self,
        permit: &Authorized,
        write_options: WriteOptions,
        view: &Arc<View>,
        batch: RewrapDataKeys,
    ) -> Result<Arc<View>, Refusal> {
        if batch.data_keys.is_empty() {
            return Ok(Arc::clone(view));
        }
        let content = id::hash("content", &[batch.from.as_bytes(), b"/".as_slice(), batch.to.as_bytes()]);
        let changed = self.services.change(permit, write_options, content, Kind::RewrapDataKeys(batch)).await?;
        if changed.view.index < changed.index {
            return Err(errors::stale());
        }
        Ok(changed.view)
    }
}
