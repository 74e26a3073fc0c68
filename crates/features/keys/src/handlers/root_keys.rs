//! Handles the calls that give up earlier root keys: first the rewrap, and then their destruction.

use bascule_api::admin::v1::{
    DestroyOldRootKeysRequest, DestroyOldRootKeysResponse, RewrapUnderRootKeyRequest, RewrapUnderRootKeyResponse,
};
use bascule_api::status::Refusal;
use bascule_handlers::request_fields;
use bascule_ingress::services::{Services, WriteOptions};
use bascule_ingress::stack::Validated;
use bascule_ingress::{errors, handlers};
use bascule_model::fault::{Fault, Kind as Noun};
use bascule_model::id;
use bascule_routing::keys::root_rewrap;
use bascule_statemachine::codec::control::Kind;
use bascule_statemachine::codec::control::rotation::{Rotate, RotationAction};
use bascule_statemachine::level::Feature;

use crate::Handlers;
use crate::handlers::to_api::count;

const ROTATING: &str = "is rotating its keys. Wait with `bascule cluster rotation status --wait 600`, and try again.";
const NO_BACKUP_LEFT: &str = "has no scheduled backup that opens without the earlier root keys. One starts by itself \
    after the rewrap: wait until `bascule cluster status` shows it, and try again.";

handlers! {
    RewrapUnderRootKeyRequest:
        |_, request| request_fields::write_options(request.request_id, request.validate_only)
        => handle_rewrap_under_root_key;
    DestroyOldRootKeysRequest:
        |_, request| request_fields::write_options(request.request_id, request.validate_only)
        => handle_destroy_old_root_keys;
}

impl Handlers {
    async fn handle_rewrap_under_root_key(
        &self,
        validated: Validated<WriteOptions>,
    ) -> Result<RewrapUnderRootKeyResponse, Refusal> {
        let (permit, write_options) = validated.into_parts();
        let (view, root) = (self.services.view(false).await?, &*self.services.root_keys);
        Services::require_feature(&view, Feature::Rewrapping)?;
        let cluster = Services::cluster(&view)?;
        // Even "nothing is left" would be wrong while the active key is about to change.
        if !cluster.rotation.is_root_key_settled() {
            return Err(errors::fault(Fault::invalid_state(Noun::Cluster, cluster.id.to_string(), ROTATING)));
        }
        let batch = root_rewrap::next_batch(&view, root).map_err(|error| errors::crypto_error(&error))?;
        let after = self.store_rewrapped(&permit, write_options, &view, batch).await?;
        let [before, remaining] = [&view, &after].map(|view| root_rewrap::due(view, root).count());
        let (obstacle, active) = (root_rewrap::obstacle(&after, root), root.id());
        Ok(RewrapUnderRootKeyResponse {
            rewrapped_count: count(before.saturating_sub(remaining)),
            remaining_count: count(remaining),
            obstacle: obstacle.map(|it| format!("the cluster {it}")).unwrap_or_default(),
            old_root_key_ids: root.ids().into_iter().filter(|id| *id != active).collect(),
            control_index: after.index.0,
        })
    }

    async fn handle_destroy_old_root_keys(
        &self,
        validated: Validated<WriteOptions>,
    ) -> Result<DestroyOldRootKeysResponse, Refusal> {
        let (permit, write_options) = validated.into_parts();
        let view = self.services.view(false).await?;
        Services::require_feature(&view, Feature::Rewrapping)?;
        let cluster = Services::cluster(&view)?;
        let backups = self.services.backups.under_old_root_keys().await;
        let obstacle = root_rewrap::obstacle(&view, &self.services.root_keys);
        let obstacle = obstacle.or_else(|| backups.leaves_none.then(|| NO_BACKUP_LEFT.to_owned()));
        // During a rotation the control group refuses the command, or recognizes a retry.
        if let Some(reason) = obstacle.filter(|_| cluster.rotation.step().is_none()) {
            return Err(errors::fault(Fault::invalid_state(Noun::Cluster, cluster.id.to_string(), reason)));
        }
        let kind = Kind::Rotate(Rotate { action: Some(RotationAction::DestroyRootKeys(cluster.rotation.step_at)) });
        let content = id::hash("content", &[b"destroy root keys".as_slice()]);
        let changed = self.services.change(&permit, write_options, content, kind).await?;
        Ok(DestroyOldRootKeysResponse {
            affected_backups: backups.files,
            backup_listing_error: backups.listing_error,
            control_index: changed.index.0,
        })
    }
}
