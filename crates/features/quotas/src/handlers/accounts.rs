//! Sets the quotas of an account, and shows what accounts use.

use std::collections::BTreeMap;

use bascule_api::admin::v1::{
    self as admin, DescribeQuotaUsageRequest, DescribeQuotaUsageResponse, UpdateAccountQuotasRequest,
    UpdateAccountQuotasResponse,
};
use bascule_api::status::Refusal;
use bascule_handlers::request_fields;
use bascule_ingress::services::{Services, WriteOptions};
use bascule_ingress::stack::{Authorized, Validated};
use bascule_ingress::{errors, handlers};
use bascule_model::name::AccountId;
use bascule_routing::quotas::Usage;
use bascule_statemachine::codec::control::{AccountQuotas, Kind, UpdateAccountQuotas};
use bascule_statemachine::level::Feature;
use bascule_view::View;

use crate::Handlers;
use crate::limits::RATE_LIMIT_EVENTS;

type Update = (AccountId, UpdateAccountQuotas, WriteOptions);

fn check_update(_: &Authorized, request: UpdateAccountQuotasRequest) -> Result<Update, Refusal> {
    let UpdateAccountQuotasRequest { account_id, stored_bytes, events_per_second, request_id, validate_only } = request;
    let account = AccountId::parse(&account_id).map_err(errors::fault)?;
    if let Some(rate) = events_per_second.filter(|rate| *rate > RATE_LIMIT_EVENTS) {
        return Err(errors::field(
            "EventsPerSecond",
            format!("it must be 0 to {RATE_LIMIT_EVENTS}"),
            &rate.to_string(),
        ));
    }
    let update = UpdateAccountQuotas { number: account.number(), stored_bytes, events_per_second };
    Ok((account, update, request_fields::write_options(request_id, validate_only)?))
}

const fn quotas_to_api(AccountQuotas { stored_bytes, events_per_second }: AccountQuotas) -> admin::AccountQuotas {
    admin::AccountQuotas { stored_bytes, events_per_second }
}

type ArchivesByAccount = BTreeMap<AccountId, Vec<admin::LimitedArchive>>;

fn limited_archives(view: &View, usage: &Usage) -> ArchivesByAccount {
    let mut all = ArchivesByAccount::new();
    for (uid, size) in &usage.archives {
        let Some(archive) = view.archive_resource(*uid) else { continue };
        let one =
            admin::LimitedArchive { name: archive.name.clone(), size_bytes: size.bytes, max_bytes: size.max_bytes };
        let own = all.entry(archive.account).or_default();
        own.insert(own.partition_point(|other| other.name < one.name), one);
    }
    all
}

fn usage_to_api(
    usage: &Usage,
    account: AccountId,
    quotas: AccountQuotas,
    archives: &mut ArchivesByAccount,
) -> admin::AccountUsage {
    let own = usage.accounts.get(&account).cloned().unwrap_or_default();
    let [event_bus_bytes, queue_bytes, archive_bytes, log_group_bytes, deduplication_bytes] = own.bytes;
    admin::AccountUsage {
        account_id: account.to_string(),
        quotas: Some(quotas_to_api(quotas)),
        stored_bytes: own.counted_bytes(),
        event_bus_bytes: event_bus_bytes - own.for_others + own.elsewhere,
        definition_bytes: own.definitions,
        queue_bytes,
        archive_bytes,
        log_group_bytes,
        deduplication_bytes,
        events_per_second: own.events_per_second,
        disk_share_bytes: own.disk_share,
        limited_archives: archives.remove(&account).unwrap_or_default(),
    }
}

impl Handlers {
    async fn update_account_quotas(
        &self,
        validated: Validated<Update>,
    ) -> Result<UpdateAccountQuotasResponse, Refusal> {
        let (permit, (account, update, write_options)) = validated.into_parts();
        Services::require_feature(&*self.services.view(false).await?, Feature::AccountQuotas)?;
        let changed = self.services.change(&permit, write_options, [0; 16], Kind::UpdateAccountQuotas(update)).await?;
        // The view of a dry run does not have the change.
        let quotas = Some(quotas_to_api(changed.view.quotas_of(account).updated(update)));
        Ok(UpdateAccountQuotasResponse { quotas, control_index: changed.index.0 })
    }

    async fn describe_quota_usage(&self, validated: Validated<bool>) -> Result<DescribeQuotaUsageResponse, Refusal> {
        let (permit, all_accounts) = validated.into_parts();
        let view = self.services.view(false).await?;
        Services::require_feature(&view, Feature::AccountQuotas)?;
        let usage = self.services.put.quotas().fresh_usage().await;
        let wanted = view.iam.accounts().filter(|account| all_accounts || account.id == permit.caller_account());
        let mut archives = limited_archives(&view, &usage);
        Ok(DescribeQuotaUsageResponse {
            accounts: wanted.map(|account| usage_to_api(&usage, account.id, account.quotas, &mut archives)).collect(),
            incomplete_group_count: usage.incomplete_groups as u32,
        })
    }
}

handlers! {
    UpdateAccountQuotasRequest: check_update => update_account_quotas;
    DescribeQuotaUsageRequest: |_, request| Ok(request.all_accounts) => describe_quota_usage;
}
