//! Describes and updates the cluster's quotas.

use bascule_api::admin::v1::{
    DescribeQuotasRequest, DescribeQuotasResponse, QuotaValues, UpdateQuotasRequest, UpdateQuotasResponse,
};
use bascule_api::status::Refusal;
use bascule_handlers::request_fields;
use bascule_ingress::services::{Services, WriteOptions};
use bascule_ingress::stack::{Authorized, Validated};
use bascule_ingress::{errors, handlers};
use bascule_model::limits;
use bascule_statemachine::codec::control::{self, Kind};
use bascule_statemachine::control::updated;

use crate::Handlers;

/// A validated UpdateQuotas request.
struct UpdateQuotasInput {
    quotas: control::UpdateQuotas,
    write_options: WriteOptions,
}

fn check_update(_: &Authorized, request: UpdateQuotasRequest) -> Result<UpdateQuotasInput, Refusal> {
    let quotas = control::UpdateQuotas {
        account_buses: request.event_buses_per_account,
        bus_rules: request.rules_per_event_bus,
        rule_targets: request.targets_per_rule,
        account_connections: request.connections_per_account,
        account_destinations: request.api_destinations_per_account,
        account_queues: request.queues_per_account,
        pattern_chars: request.event_pattern_characters,
    };
    updated(limits::Quotas::default(), &quotas).check().map_err(errors::fault)?;
    Ok(UpdateQuotasInput {
        quotas,
        write_options: request_fields::write_options(request.request_id, request.validate_only)?,
    })
}

fn to_api(quotas: &limits::Quotas) -> QuotaValues {
    QuotaValues {
        event_buses_per_account: quotas.account_buses,
        rules_per_event_bus: quotas.bus_rules,
        targets_per_rule: quotas.rule_targets,
        connections_per_account: quotas.account_connections,
        api_destinations_per_account: quotas.account_destinations,
        queues_per_account: quotas.account_queues,
        event_pattern_characters: quotas.pattern_chars,
    }
}

impl Handlers {
    async fn handle_describe_quotas(&self, validated: Validated<bool>) -> Result<DescribeQuotasResponse, Refusal> {
        let (_, allow_stale) = validated.into_parts();
        let view = self.services.view(allow_stale).await?;
        let quotas = Some(to_api(&Services::cluster(&view)?.quotas));
        Ok(DescribeQuotasResponse { quotas, defaults: Some(to_api(&limits::Quotas::default())) })
    }

    async fn handle_update_quotas(
        &self,
        validated: Validated<UpdateQuotasInput>,
    ) -> Result<UpdateQuotasResponse, Refusal> {
        let (permit, UpdateQuotasInput { quotas, write_options }) = validated.into_parts();
        let tried = write_options.validate_only;
        let changed = self.services.change(&permit, write_options, [0; 16], Kind::UpdateQuotas(quotas)).await?;
        let now = Services::cluster(&changed.view)?.quotas;
        let now = if tried { updated(now, &quotas) } else { now };
        Ok(UpdateQuotasResponse { quotas: Some(to_api(&now)), control_index: changed.index.0 })
    }
}

handlers! {
    DescribeQuotasRequest: |_, request| Ok(request.allow_stale) => handle_describe_quotas;
    UpdateQuotasRequest: check_update => handle_update_quotas;
}
