//! The generic resource types.
//!
//! In: the API's requests.
//! Out: one description per type, for its commands and for `plan`, `apply` and `export`.
//! Never: defines a flag or makes a call.
//!
//! Buses, queues, connections and IAM have their own code, because their files differ from their create requests. A bus
//! holds its rules and targets, a connection has a `State`, and separate calls set the policies of a queue, user or
//! role.

use bascule_api::fields::Fields;
use bascule_api::iam::v1 as iam;
use bascule_api::v1;
use bascule_cli_io::client::operation::Operations;
use bascule_cli_io::inputs::Problem;
use bascule_cli_io::inputs::yaml::Node;
use bascule_model::arn::Scope;
use bascule_model::limits::{self, ALARM_BAND_DEFAULT_SPREADS, ALARM_HISTORY_DEFAULT_PERIODS, ALARM_PERIOD_DEFAULT_S};

use crate::generic::Definition;
use crate::plan::StepAction;
use crate::resource_type::{ResourceType, warning};

pub mod log_settings;
pub mod pipes;
pub mod regions;
pub mod schedules;
pub mod schemas;
#[cfg(test)]
mod tests;

/// The types in folders. `apply` creates them in this order, so list each type after those that it refers to.
pub static RESOURCE_TYPES: &[&ResourceType] = &[
    &DESTINATION,
    &SERVICE_DESTINATION,
    &ARCHIVE,
    &LOG_GROUP,
    &regions::LINK,
    &regions::ACCEPTANCE,
    &PARTNER,
    &ALARM,
    &DETECTOR,
    &schemas::REGISTRY,
    &schemas::SCHEMA,
    &VALIDATOR,
    &DISCOVERER,
    &WEBHOOK_SOURCE,
    &schedules::GROUP,
    &schedules::SCHEDULE,
    &log_settings::POLICY,
    &log_settings::SOURCE,
    &log_settings::DESTINATION,
    &log_settings::DELIVERY,
    &pipes::PIPE,
];

/// API destinations.
pub static DESTINATION: ResourceType = ResourceType {
    title: "API destination",
    is_optional: false,
    required: &["connection_arn", "invocation_endpoint", "http_method"],
    defaults: Some(|| {
        Fields::of(&v1::CreateApiDestinationRequest { invocation_rate_limit_per_second: 300, ..Default::default() })
    }),
    ..ResourceType::new(
        "destination",
        "destinations",
        "api-destination",
        Operations::of::<
            v1::CreateApiDestinationRequest,
            v1::DescribeApiDestinationRequest,
            v1::UpdateApiDestinationRequest,
            v1::DeleteApiDestinationRequest,
            v1::ListApiDestinationsRequest,
        >(),
    )
};

/// Brokers and gRPC services.
pub static SERVICE_DESTINATION: ResourceType = ResourceType {
    required: &["connection_arn", "addresses"],
    ..ResourceType::new(
        "service destination",
        "service destinations",
        "target",
        Operations::of::<
            v1::CreateServiceDestinationRequest,
            v1::DescribeServiceDestinationRequest,
            v1::UpdateServiceDestinationRequest,
            v1::DeleteServiceDestinationRequest,
            v1::ListServiceDestinationsRequest,
        >(),
    )
};

/// Webhook sources. Files hold no pause, so that `apply` cannot undo the response to a finding.
pub static WEBHOOK_SOURCE: ResourceType = ResourceType {
    limit: Some(("webhook sources per account", limits::ACCOUNT_WEBHOOK_SOURCES_LIMIT_COUNT)),
    required: &["event_bus_arn", "source", "secret"],
    not_in_files: &["paused"],
    ..ResourceType::new(
        "webhook source",
        "webhook sources",
        "webhook-source",
        Operations::of::<
            v1::CreateWebhookSourceRequest,
            v1::DescribeWebhookSourceRequest,
            v1::UpdateWebhookSourceRequest,
            v1::DeleteWebhookSourceRequest,
            v1::ListWebhookSourcesRequest,
        >(),
    )
};

/// Detectors of security findings.
pub static DETECTOR: ResourceType = ResourceType {
    limit: Some(("detectors per account", 1)),
    defaults: Some(|| {
        Fields::of(&v1::CreateDetectorRequest {
            denial_threshold: 20,
            denial_window_seconds: 300,
            ..Default::default()
        })
    }),
    ..ResourceType::new(
        "detector",
        "detectors",
        "detector",
        Operations::of::<
            v1::CreateDetectorRequest,
            v1::DescribeDetectorRequest,
            v1::UpdateDetectorRequest,
            v1::DeleteDetectorRequest,
            v1::ListDetectorsRequest,
        >(),
    )
};

/// Partners. Files do not hold a suspension, so that `apply` cannot end one.
pub static PARTNER: ResourceType = ResourceType {
    required: &["account", "signing_keys"],
    not_in_files: &["suspended"],
    defaults: Some(|| {
        Fields::of(&v1::CreatePartnerRequest { offer_lifetime_seconds: 14 * 86_400, ..Default::default() })
    }),
    ..ResourceType::new(
        "partner",
        "partners",
        "partner",
        Operations::of::<
            v1::CreatePartnerRequest,
            v1::DescribePartnerRequest,
            v1::UpdatePartnerRequest,
            v1::DeletePartnerRequest,
            v1::ListPartnersRequest,
        >(),
    )
};

/// Key aliases. Like their keys, they are not in folders.
pub static KEY_ALIAS: ResourceType = ResourceType::new(
    "key alias",
    "key aliases",
    "alias",
    Operations::of::<
        v1::CreateKeyAliasRequest,
        v1::DescribeKeyAliasRequest,
        v1::UpdateKeyAliasRequest,
        v1::DeleteKeyAliasRequest,
        v1::ListKeyAliasesRequest,
    >(),
);

/// OIDC providers, which are not in folders.
pub static OIDC_PROVIDER: ResourceType = ResourceType::new(
    "OIDC provider",
    "OIDC providers",
    "oidc-provider",
    Operations::of::<
        iam::CreateOidcProviderRequest,
        iam::DescribeOidcProviderRequest,
        iam::UpdateOidcProviderRequest,
        iam::DeleteOidcProviderRequest,
        iam::ListOidcProvidersRequest,
    >(),
);

/// Archives.
pub static ARCHIVE: ResourceType = ResourceType {
    limit: Some(("archives per account", limits::ACCOUNT_ARCHIVES_LIMIT_COUNT)),
    required: &["event_bus_arn"],
    needs_describe: true,
    check: check_archive,
    warning: lost_events,
    ..ResourceType::new(
        "archive",
        "archives",
        "archive",
        Operations::of::<
            v1::CreateArchiveRequest,
            v1::DescribeArchiveRequest,
            v1::UpdateArchiveRequest,
            v1::DeleteArchiveRequest,
            v1::ListArchivesRequest,
        >(),
    )
};

fn check_archive(archive: &Node) -> Result<(), Problem> {
    match archive.get("EventSourceArn") {
        Some(bus) if !bus.read::<String>()?.starts_with("arn:") => {
            Err(Problem::new(bus.line, "`EventSourceArn` must be an ARN")
                .with_hint("`bascule bus describe NAME` shows it"))
        }
        _ => Ok(()),
    }
}

/// Log groups.
pub static LOG_GROUP: ResourceType = ResourceType {
    limit: Some(("log groups per account", limits::ACCOUNT_LOG_GROUPS_LIMIT_COUNT)),
    defaults: Some(|| {
        Fields::of(&v1::CreateLogGroupRequest { log_group_class: "STANDARD".to_owned(), ..Default::default() })
    }),
    warning: lost_events,
    ..ResourceType::new(
        "log group",
        "log groups",
        "log-group",
        Operations::of::<
            v1::CreateLogGroupRequest,
            v1::DescribeLogGroupRequest,
            v1::UpdateLogGroupRequest,
            v1::DeleteLogGroupRequest,
            v1::ListLogGroupsRequest,
        >(),
    )
};

/// The retention period of an archive or a log group, which name it differently. Zero means for ever.
pub fn retention_days(it: &Definition) -> u64 {
    it.number("RetentionDays").max(it.number("RetentionInDays"))
}

/// Returns an archive's new size limit if the change can make it drop events that it would have kept.
pub fn lower_size_limit(old: &Definition, new: &Definition) -> Option<u64> {
    let kept_bytes = |it: &Definition| Some(it.number("MaxBytes")).filter(|bytes| *bytes > 0 && it.flag("DropOldest"));
    kept_bytes(new).filter(|after| kept_bytes(old).is_none_or(|before| *after < before))
}

fn lost_events(action: StepAction, old: Option<&Definition>, new: &Definition) -> Option<v1::Warning> {
    let days = retention_days(new);
    let is_shorter = old.map(retention_days).is_some_and(|old| days != 0 && (old == 0 || days < old));
    let which = match action {
        StepAction::Delete => "all its events",
        StepAction::Update if is_shorter => "the events older than its new retention period",
        StepAction::Update if lower_size_limit(old?, new).is_some() => "its oldest events beyond its new size limit",
        _ => return None,
    };
    let code = if *new.kind == LOG_GROUP { "LOG_EVENTS_DELETED" } else { "ARCHIVED_EVENTS_DELETED" };
    Some(warning(code, format!("{} `{}` loses {which}", new.kind.noun, new.name)))
}

/// Validators. Files must name their source and detail type, because the defaults depend on the schema.
pub static VALIDATOR: ResourceType = ResourceType {
    limit: Some(("validators per account", limits::ACCOUNT_VALIDATORS_LIMIT_COUNT)),
    required: &["event_bus_arn", "source", "detail_type"],
    unique: &["EventBusArn", "Source", "DetailType"],
    defaults: Some(|| {
        Fields::of(&v1::CreateValidatorRequest { mode: v1::ValidationMode::Reject.into(), ..Default::default() })
    }),
    ..ResourceType::new(
        "validator",
        "validators",
        "validator",
        Operations::of::<
            v1::CreateValidatorRequest,
            v1::DescribeValidatorRequest,
            v1::UpdateValidatorRequest,
            v1::DeleteValidatorRequest,
            v1::ListValidatorsRequest,
        >(),
    )
};

/// Discoverers of schemas. A stopped one stays stopped.
pub static DISCOVERER: ResourceType = ResourceType {
    required: &["event_bus_arn"],
    unique: &["EventBusArn"],
    not_in_files: &["state"],
    ..ResourceType::new(
        "discoverer",
        "discoverers",
        "discoverer",
        Operations::of::<
            v1::CreateDiscovererRequest,
            v1::DescribeDiscovererRequest,
            v1::UpdateDiscovererRequest,
            v1::DeleteDiscovererRequest,
            v1::ListDiscoverersRequest,
        >(),
    )
};

/// Alarms. Files hold their settings, never a state.
pub static ALARM: ResourceType = ResourceType {
    limit: Some(("alarms per account", limits::ACCOUNT_ALARMS_LIMIT_COUNT)),
    required: &["metric_name"],
    normalize: alarm_without_defaults,
    ..ResourceType::new(
        "alarm",
        "alarms",
        "alarm",
        Operations::of::<
            v1::CreateAlarmRequest,
            v1::DescribeAlarmRequest,
            v1::UpdateAlarmRequest,
            v1::DeleteAlarmRequest,
            v1::ListAlarmsRequest,
        >(),
    )
};

/// These are not the type's `defaults`, because a band must not be sent for an alarm with a threshold.
fn alarm_without_defaults(mut settings: Fields, _: Option<&Scope>) -> Fields {
    settings.clear_equal(&Fields::of(&v1::CreateAlarmRequest {
        period_seconds: ALARM_PERIOD_DEFAULT_S,
        evaluation_periods: 1,
        comparison_operator: v1::ComparisonOperator::GreaterThanThreshold.into(),
        band_width: ALARM_BAND_DEFAULT_SPREADS,
        history_periods: ALARM_HISTORY_DEFAULT_PERIODS,
        treat_missing_data: v1::TreatMissingData::Missing.into(),
        ..Default::default()
    }));
    settings
}
