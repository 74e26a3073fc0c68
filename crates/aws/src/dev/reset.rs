//! The emulator's reset call, which deletes the resources of all accounts and regions, and replaces the default buses.

use std::sync::Arc;

use futures_util::future::join_all;
use http::Method;

use bascule_api::admin::v1 as admin;
use bascule_api::iam::v1 as iam;
use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::v1;
use bascule_ingress::signed::{SignedApi, SignedCaller};
use bascule_ingress::stack::ClientInfo;
use bascule_model::policy::PolicyKind;
use bascule_oidc::PROVIDER_KIND;
use bascule_view::{Bus, View};

use crate::dev::nodes::EmulatorNode;
use crate::dev::{ACCOUNT_ROLE, DEADLINE};
use crate::dispatch::Endpoint;
use crate::errors::AwsError;
use crate::service::{Request, Response, respond};

pub(crate) const PATH: &str = "/_bascule/reset";

/// Sends a request whose other fields have their defaults, and returns on an error.
macro_rules! call {
    ($caller:ident, $package:ident::$request:ident { $($field:ident: $value:expr),+ $(,)? }) => {
        $caller.call($package::$request { $($field: $value,)+ ..Default::default() }, DEADLINE).await?
    };
}

pub(crate) async fn handle(endpoint: &Endpoint, client: &ClientInfo, request: &Request) -> Result<Response, AwsError> {
    let Some(EmulatorNode { emulator, .. }) = endpoint.emulator_node() else {
        return Err(AwsError::new(
            404,
            "UnknownOperationException",
            "Reset is available only in `basculed dev --emulator`.",
        ));
    };
    if request.method != Method::POST {
        return Err(AwsError::new(403, "AccessDenied", "Reset must be a POST request."));
    }
    let _paused = emulator.pause().await;
    let endpoints = emulator.endpoints()?;
    // Nothing must copy a role that is about to be deleted.
    let _copying = join_all(endpoints.iter().map(|node| node.emulated.copied_iam.lock()).collect::<Vec<_>>()).await;
    let resets = endpoints.iter().map(|node| node.own_call(client, "Reset", Box::pin(reset_node(node, client))));
    join_all(resets.collect::<Vec<_>>()).await.into_iter().collect::<Result<(), _>>()?;
    endpoints.iter().filter_map(|node| node.api.recorder()).for_each(|recorder| recorder.clear());
    emulator.after_reset().await?;
    tracing::info!("emulator reset");
    Ok(respond("application/json", "{}\n"))
}

async fn reset_node(endpoint: &Endpoint, client: &ClientInfo) -> Result<(), Refusal> {
    let (Some(dev), Some(EmulatorNode { region, .. })) = (&endpoint.dev, endpoint.emulator_node()) else {
        return Ok(());
    };
    let api = &endpoint.api;
    let view = api.view()?;
    if !api.can_replace_default_bus() {
        // The folder is from an earlier release. Replacing a bus needs the feature level of this one.
        let administrator = dev.administrator_of(api, client, None).await?;
        administrator.call(admin::FinishUpgradeRequest::default(), DEADLINE).await?;
    }
    let open: Vec<_> = view.iam.accounts().filter(|account| !account.closed).map(|account| account.id).collect();
    let mut administrators = Vec::new();
    for account in open {
        administrators.push(dev.administrator_of(api, client, Some(account)).await?);
    }
    // A pipe would go on filling the queues and buses of any account.
    for caller in &administrators {
        for pipe in view.resources("pipe", caller.scope().account()).collect::<Vec<_>>() {
            call!(caller, v1::DeletePipeRequest { name: pipe.name.clone() });
        }
    }
    // Targets can refer to resources of other accounts, so all buses go first.
    for caller in &administrators {
        delete_schedules(caller, &view).await?;
        delete_replays(caller, &view).await?;
        delete_event_sources(caller).await?;
        delete_log_settings(caller, &view).await?;
        delete_users_of_buses(caller, &view).await?;
        for bus in view.buses(caller.scope().account()).collect::<Vec<_>>() {
            reset_bus(api, caller, bus).await?;
        }
    }
    let management = view.iam.organization().map(|organization| organization.management);
    for caller in &administrators {
        let kept_user = (management == Some(caller.scope().account())).then_some(dev.administrator);
        delete_destinations(caller, &view).await?;
        delete_log_groups(caller, &view).await?;
        delete_registries(caller, &view).await?;
        destroy_keys(caller).await?;
        delete_key_aliases(caller, &view).await?;
        delete_iam(caller, &view, kept_user).await?;
    }
    // A long poll of the last test must not keep the node from the next test's region.
    *endpoint.emulated.requests.lock() = Arc::default();
    region.move_to(&endpoint.views, &region.first).await
}

async fn delete_users_of_buses(caller: &SignedCaller, view: &View) -> Result<(), Refusal> {
    for alarm in view.resources("alarm", caller.scope().account()).collect::<Vec<_>>() {
        call!(caller, v1::DeleteAlarmRequest { name: alarm.name.clone() });
    }
    for validator in view.resources("validator", caller.scope().account()).collect::<Vec<_>>() {
        call!(caller, v1::DeleteValidatorRequest { name: validator.name.clone() });
    }
    for source in view.resources("webhook-source", caller.scope().account()).collect::<Vec<_>>() {
        call!(caller, v1::DeleteWebhookSourceRequest { name: source.name.clone() });
    }
    for detector in view.resources("detector", caller.scope().account()).collect::<Vec<_>>() {
        call!(caller, v1::DeleteDetectorRequest { name: detector.name.clone() });
    }
    for discoverer in view.resources("discoverer", caller.scope().account()).collect::<Vec<_>>() {
        call!(caller, v1::DeleteDiscovererRequest { name: discoverer.name.clone() });
    }
    for archive in view.resources("archive", caller.scope().account()).collect::<Vec<_>>() {
        call!(caller, v1::DeleteArchiveRequest { name: archive.name.clone() });
    }
    Ok(())
}

async fn delete_schedules(caller: &SignedCaller, view: &View) -> Result<(), Refusal> {
    for group in view.resources("schedule-group", caller.scope().account()).collect::<Vec<_>>() {
        if group.name != "default" {
            let delete = v1::DeleteScheduleGroupRequest { name: group.name.clone(), ..Default::default() };
            // Each call deletes a batch of its schedules.
            while is_found(caller.call(delete.clone(), DEADLINE).await)? {}
        } else if !group.tags.is_empty() {
            let found = call!(caller, v1::DescribeScheduleGroupRequest { name: group.name.clone() });
            let arn = found.schedule_group.unwrap_or_default().arn;
            call!(
                caller,
                v1::UntagResourceRequest { resource_arn: arn, tag_keys: group.tags.keys().cloned().collect() }
            );
        }
    }
    loop {
        let page = caller.call(v1::ListSchedulesRequest::default(), DEADLINE).await?;
        for v1::Schedule { name, group_name, .. } in page.schedules {
            // It may have deleted itself meanwhile.
            is_found(
                caller.call(v1::DeleteScheduleRequest { name, group_name, ..Default::default() }, DEADLINE).await,
            )?;
        }
        if page.next_page_token.is_empty() {
            return Ok(());
        }
    }
}

fn is_found<T>(result: Result<T, Refusal>) -> Result<bool, Refusal> {
    match result {
        Err(refusal) if refusal.reason == Reason::ResourceNotFound => Ok(false),
        result => result.map(|_| true),
    }
}

async fn delete_replays(caller: &SignedCaller, view: &View) -> Result<(), Refusal> {
    for replay in view.resources(bascule_view::replay::KIND, caller.scope().account()).collect::<Vec<_>>() {
        let cancel = v1::CancelReplayRequest { name: replay.name.clone(), ..Default::default() };
        if let Err(refusal) = caller.call(cancel, DEADLINE).await
            && refusal.reason != Reason::IllegalStatus
        {
            return Err(refusal);
        }
        call!(caller, v1::DeleteReplayRequest { name: replay.name.clone() });
    }
    Ok(())
}

async fn delete_log_settings(caller: &SignedCaller, view: &View) -> Result<(), Refusal> {
    let names = |kind| Vec::from_iter(view.resources(kind, caller.scope().account()).map(|it| it.name.clone()));
    for name in names("log-delivery") {
        call!(caller, v1::DeleteLogDeliveryRequest { name: name });
    }
    for name in names("delivery-source") {
        call!(caller, v1::DeleteLogDeliverySourceRequest { name: name });
    }
    for name in names("delivery-destination") {
        call!(caller, v1::DeleteLogDeliveryDestinationRequest { name: name });
    }
    for name in names("log-policy") {
        call!(caller, v1::DeleteLogPolicyRequest { name: name });
    }
    Ok(())
}

async fn delete_key_aliases(caller: &SignedCaller, view: &View) -> Result<(), Refusal> {
    for alias in view.resources("key-alias", caller.scope().account()).collect::<Vec<_>>() {
        call!(caller, v1::DeleteKeyAliasRequest { name: alias.name.clone() });
    }
    Ok(())
}

async fn delete_log_groups(caller: &SignedCaller, view: &View) -> Result<(), Refusal> {
    for group in view.resources("log-group", caller.scope().account()).collect::<Vec<_>>() {
        let name = || group.name.clone();
        if bascule_api::fields::decode::<v1::CreateLogGroupRequest>(&group.spec)
            .is_ok_and(|it| it.deletion_protection_enabled)
        {
            call!(caller, v1::UpdateLogGroupRequest { name: name(), deletion_protection_enabled: Some(false) });
        }
        call!(caller, v1::DeleteLogGroupRequest { name: name() });
    }
    Ok(())
}

async fn delete_event_sources(caller: &SignedCaller) -> Result<(), Refusal> {
    loop {
        let page = caller.call(v1::ListPartnerEventSourcesRequest::default(), DEADLINE).await?;
        for source in page.partner_event_sources {
            call!(caller, v1::DeletePartnerEventSourceRequest { name: source.name, account: source.account });
        }
        if page.next_page_token.is_empty() {
            return Ok(());
        }
    }
}

async fn reset_bus(api: &SignedApi, caller: &SignedCaller, bus: &Bus) -> Result<(), Refusal> {
    let name = || bus.name.to_string();
    // The policy goes first, because it may deny the other calls.
    if bus.policy.is_some() {
        call!(caller, v1::RemovePermissionRequest { event_bus_name: name(), remove_all_permissions: true });
    }
    for rule in bus.rules.values().collect::<Vec<_>>() {
        let rule_name = || rule.name.to_string();
        for id in rule.targets.keys() {
            call!(
                caller,
                v1::RemoveTargetsRequest { event_bus_name: name(), rule: rule_name(), ids: vec![id.clone()] }
            );
        }
        call!(caller, v1::DeleteRuleRequest { event_bus_name: name(), name: rule_name() });
    }
    if bus.name.is_default() {
        return api.replace_default_bus(bus.account).await;
    }
    call!(caller, v1::DeleteEventBusRequest { name: name() });
    Ok(())
}

async fn delete_destinations(caller: &SignedCaller, view: &View) -> Result<(), Refusal> {
    let account = caller.scope().account();
    for destination in view.resources("api-destination", account).collect::<Vec<_>>() {
        call!(caller, v1::DeleteApiDestinationRequest { name: destination.name.clone() });
    }
    for destination in view.resources("service-destination", account).collect::<Vec<_>>() {
        call!(caller, v1::DeleteServiceDestinationRequest { name: destination.name.clone() });
    }
    for partner in view.resources("partner", account).collect::<Vec<_>>() {
        call!(caller, v1::DeletePartnerRequest { name: partner.name.clone() });
    }
    for link in view.resources("region-link", account).collect::<Vec<_>>() {
        call!(caller, v1::DeleteRegionLinkRequest { name: link.name.clone() });
    }
    for acceptance in view.resources("region-acceptance", account).collect::<Vec<_>>() {
        call!(caller, v1::DeleteRegionAcceptanceRequest { name: acceptance.name.clone() });
    }
    for connection in view.connections(account).collect::<Vec<_>>() {
        call!(caller, v1::DeleteConnectionRequest { name: connection.name.to_string() });
    }
    for queue in view.queues(account).collect::<Vec<_>>() {
        if queue.policy.is_some() {
            call!(caller, v1::DeleteQueuePolicyRequest { queue_name: queue.settings.name.to_string() });
        }
        call!(caller, v1::DeleteQueueRequest { queue_name: queue.settings.name.to_string() });
    }
    Ok(())
}

async fn delete_registries(caller: &SignedCaller, view: &View) -> Result<(), Refusal> {
    let account = caller.scope().account();
    for registry in view.resources("registry", account).collect::<Vec<_>>() {
        let registry_name = || registry.name.clone();
        if registry.policy.is_some() {
            call!(caller, v1::DeleteRegistryPolicyRequest { name: registry_name() });
        }
        for schema in view.children("schema", account, &registry.name).collect::<Vec<_>>() {
            let name = schema.name.split_once('/').unwrap_or_default().1.to_owned();
            call!(caller, v1::DeleteSchemaRequest { registry_name: registry_name(), name: name });
        }
        call!(caller, v1::DeleteRegistryRequest { name: registry_name() });
    }
    Ok(())
}

async fn destroy_keys(caller: &SignedCaller) -> Result<(), Refusal> {
    let mut token = String::new();
    loop {
        let page = call!(caller, v1::ListEncryptionKeysRequest { page_token: token });
        for key in page.encryption_keys {
            if matches!(key.state(), v1::KeyState::Destroying | v1::KeyState::Destroyed) {
                continue;
            }
            call!(caller, v1::UpdateEncryptionKeyRequest { name: key.name.clone(), policy: Some(String::new()) });
            if key.state() == v1::KeyState::Enabled {
                call!(caller, v1::DisableEncryptionKeyRequest { name: key.name.clone() });
            }
            call!(caller, v1::DestroyEncryptionKeyRequest { name: key.name });
        }
        token = page.next_page_token;
        if token.is_empty() {
            return Ok(());
        }
    }
}

/// Keeps the account's administrator: `kept_user` in the management account, the account role elsewhere.
async fn delete_iam(caller: &SignedCaller, view: &View, kept_user: Option<&str>) -> Result<(), Refusal> {
    let account = caller.scope().account();
    for user in view.iam.users(account).collect::<Vec<_>>() {
        for key in &user.access_keys {
            call!(caller, iam::DeleteAccessKeyRequest { user_name: user.name.clone(), access_key_id: key.id.clone() });
        }
        if kept_user != Some(&user.name) {
            call!(caller, iam::DeleteUserRequest { user_name: user.name.clone() });
        }
    }
    for role in view.iam.roles(account).collect::<Vec<_>>() {
        if kept_user.is_some() || role.name != ACCOUNT_ROLE {
            call!(caller, iam::DeleteRoleRequest { role_name: role.name.clone() });
        }
    }
    for policy in view.iam.policies(account, PolicyKind::Identity).collect::<Vec<_>>() {
        call!(caller, iam::DeletePolicyRequest { policy_arn: policy.arn.to_string() });
    }
    for provider in view.resources(PROVIDER_KIND, account).collect::<Vec<_>>() {
        call!(caller, iam::DeleteOidcProviderRequest { name: provider.name.clone() });
    }
    Ok(())
}
