//! Describes and updates the settings that are stored for the whole cluster.

use bascule_api::admin::v1::{
    self as admin, DescribeClusterSettingsRequest, DescribeClusterSettingsResponse, UpdateClusterSettingsRequest,
    UpdateClusterSettingsResponse,
};
use bascule_api::status::Refusal;
use bascule_handlers::request_fields;
use bascule_ingress::handlers;
use bascule_ingress::services::{Services, WriteOptions};
use bascule_ingress::stack::{Authorized, Validated};
use bascule_statemachine::codec::control::{ClusterSettings, Kind, UpdateClusterSettings};
use bascule_statemachine::level::Feature;

use crate::Handlers;

fn check_update(
    _: &Authorized,
    request: UpdateClusterSettingsRequest,
) -> Result<(UpdateClusterSettings, WriteOptions), Refusal> {
    let UpdateClusterSettingsRequest {
        require_read_access,
        require_target_roles,
        require_log_groups,
        isolate_accounts,
        reserve_sources,
        ..
    } = request;
    let update = UpdateClusterSettings {
        require_read_access,
        require_target_roles,
        require_log_groups,
        isolate_accounts,
        reserve_sources,
    };
    Ok((update, request_fields::write_options(request.request_id, request.validate_only)?))
}

const fn to_api(settings: ClusterSettings) -> admin::ClusterSettings {
    let ClusterSettings {
        require_read_access,
        require_target_roles,
        require_log_groups,
        isolate_accounts,
        reserve_sources,
    } = settings;
    admin::ClusterSettings {
        require_read_access,
        require_target_roles,
        require_log_groups,
        isolate_accounts,
        reserve_sources,
    }
}

impl Handlers {
    async fn handle_describe_cluster_settings(
        &self,
        validated: Validated<bool>,
    ) -> Result<DescribeClusterSettingsResponse, Refusal> {
        let (_, allow_stale) = validated.into_parts();
        let view = self.services.view(allow_stale).await?;
        Ok(DescribeClusterSettingsResponse { settings: Some(to_api(view.settings())) })
    }

    async fn handle_update_cluster_settings(
        &self,
        validated: Validated<(UpdateClusterSettings, WriteOptions)>,
    ) -> Result<UpdateClusterSettingsResponse, Refusal> {
        let (permit, (update, write_options)) = validated.into_parts();
        let view = self.services.view(false).await?;
        Services::require_feature(&view, Feature::ClusterSettings)?;
        let changed =
            self.services.change(&permit, write_options, [0; 16], Kind::UpdateClusterSettings(update)).await?;
        // The view of a dry run does not have the change.
        let settings = Some(to_api(changed.view.settings().updated(update)));
        Ok(UpdateClusterSettingsResponse { settings, control_index: changed.index.0 })
    }
}

handlers! {
    DescribeClusterSettingsRequest: |_, request| Ok(request.allow_stale) => handle_describe_cluster_settings;
    UpdateClusterSettingsRequest: check_update => handle_update_cluster_settings;
}
