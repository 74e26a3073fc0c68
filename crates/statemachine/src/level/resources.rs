//! Lists every kind of generic resource with the form of its ARN, its feature, and the feature of each of its stored settings.

use bytes::Bytes;
use prost::Message;

use crate::codec::control::{
    PutResource, alarms, findings, keys, move_tasks, partners, regions, schedules, schemas, token_keys,
};
use crate::codec::{self, replay};
use crate::control::{archive, destination};
pub use crate::level::log_resources::{LOG_DELIVERY, LOG_DELIVERY_DESTINATION, LOG_DELIVERY_SOURCE, LOG_POLICY};
pub use crate::level::pipes::PIPE;
use crate::level::{Feature, NeedsLevel};
pub use crate::resource_arn::{ArnForm, NameForm};

/// A kind whose settings are stored as its API create request.
#[derive(Debug)]
pub struct ResourceLevels {
    /// The kind, as in its ARN.
    pub kind: &'static str,
    /// The form of its ARN.
    pub arn: ArnForm,
    /// The feature that brought the kind.
    pub feature: Feature,
    /// The full protobuf name of the create request.
    pub request: &'static str,
    /// The request's stored fields, by feature. A nested field is `outer.inner`, and an enum value is `field=VALUE`.
    pub settings: &'static [(Feature, &'static [&'static str])],
}

impl ResourceLevels {
    /// Returns the feature of a field or enum value.
    #[must_use]
    pub fn feature_of(&self, setting: &str) -> Feature {
        let listed = self.settings.iter().find(|(_, settings)| settings.contains(&setting));
        listed.map_or(Feature::Unassigned, |(feature, _)| *feature)
    }
}

/// API destinations.
pub const API_DESTINATION: ResourceLevels = ResourceLevels {
    kind: destination::KIND,
    arn: ArnForm::EVENTS,
    feature: Feature::Base,
    request: "bascule.v1.CreateApiDestinationRequest",
    settings: &[
        (
            Feature::Base,
            &[
                "name",
                "description",
                "connection_arn",
                "invocation_endpoint",
                "invocation_rate_limit_per_second",
                "http_method",
                "http_method=HTTP_METHOD_UNSPECIFIED",
                "http_method=HTTP_METHOD_POST",
                "http_method=HTTP_METHOD_GET",
                "http_method=HTTP_METHOD_HEAD",
                "http_method=HTTP_METHOD_OPTIONS",
                "http_method=HTTP_METHOD_PUT",
                "http_method=HTTP_METHOD_PATCH",
                "http_method=HTTP_METHOD_DELETE",
            ],
        ),
        (
            Feature::CloudEvents,
            &[
                "cloud_events",
                "cloud_events=CLOUD_EVENTS_MODE_UNSPECIFIED",
                "cloud_events=CLOUD_EVENTS_MODE_STRUCTURED",
                "cloud_events=CLOUD_EVENTS_MODE_BINARY",
            ],
        ),
    ],
};

/// Archives.
pub const ARCHIVE: ResourceLevels = ResourceLevels {
    kind: archive::KIND,
    arn: ArnForm::EVENTS,
    feature: Feature::Archives,
    request: "bascule.v1.CreateArchiveRequest",
    settings: &[
        (
            Feature::Archives,
            &[
                "name",
                "description",
                "event_bus_arn",
                "event_pattern",
                "retention_days",
                "kms_key_identifier",
                "policy",
                "tags",
            ],
        ),
        (Feature::AccountQuotas, &["max_bytes", "drop_oldest"]),
    ],
};

/// Log groups.
pub const LOG_GROUP: ResourceLevels = ResourceLevels {
    kind: crate::control::log_group::KIND,
    arn: ArnForm { names: NameForm::LogGroup, ..ArnForm::of("logs") },
    feature: Feature::LogGroups,
    request: "bascule.v1.CreateLogGroupRequest",
    settings: &[(
        Feature::LogGroups,
        &[
            "name",
            "description",
            "log_group_class",
            "retention_days",
            "kms_key_identifier",
            "deletion_protection_enabled",
            "tags",
        ],
    )],
};

/// Webhook sources.
pub const WEBHOOK_SOURCE: ResourceLevels = ResourceLevels {
    kind: "webhook-source",
    arn: ArnForm::EVENTS,
    feature: Feature::WebhookSources,
    request: "bascule.v1.CreateWebhookSourceRequest",
    settings: &[
        (
            Feature::WebhookSources,
            &[
                "name",
                "description",
                "event_bus_arn",
                "source",
                "detail_type_from",
                "detail_type",
                "copied_headers",
                "paused",
                "max_requests_per_second",
                "max_body_bytes",
                "tolerance_seconds",
                "deduplication_seconds",
                "signature_header",
                "signature_prefix",
                "signature_delimiter",
                "signed_text",
                "timestamp_header",
                "timestamp_prefix",
                "id_from",
                "secret",
                "secret.value",
                "tags",
                "preset",
                "preset=WEBHOOK_PRESET_UNSPECIFIED",
                "preset=WEBHOOK_PRESET_STANDARD",
                "preset=WEBHOOK_PRESET_GITHUB",
                "preset=WEBHOOK_PRESET_STRIPE",
                "preset=WEBHOOK_PRESET_SLACK",
                "preset=WEBHOOK_PRESET_SHOPIFY",
                "algorithm",
                "algorithm=WEBHOOK_ALGORITHM_UNSPECIFIED",
                "algorithm=WEBHOOK_ALGORITHM_SHA256",
                "algorithm=WEBHOOK_ALGORITHM_SHA512",
                "algorithm=WEBHOOK_ALGORITHM_SHA1",
                "signature_encoding",
                "signature_encoding=WEBHOOK_ENCODING_UNSPECIFIED",
                "signature_encoding=WEBHOOK_ENCODING_HEX",
                "signature_encoding=WEBHOOK_ENCODING_BASE64",
                "secret_encoding",
                "secret_encoding=WEBHOOK_ENCODING_UNSPECIFIED",
                "secret_encoding=WEBHOOK_ENCODING_HEX",
                "secret_encoding=WEBHOOK_ENCODING_BASE64",
            ],
        ),
        (Feature::WebhookDeliveryIds, &["strict_deduplication"]),
    ],
};

/// Discoverers of schemas.
pub const DISCOVERER: ResourceLevels = ResourceLevels {
    kind: "discoverer",
    arn: ArnForm::of("schemas"),
    feature: Feature::Schemas,
    request: "bascule.v1.CreateDiscovererRequest",
    settings: &[(
        Feature::Schemas,
        &[
            "name",
            "description",
            "event_bus_arn",
            "skip_other_accounts",
            "tags",
            "state",
            "state=DISCOVERER_STATE_UNSPECIFIED",
            "state=DISCOVERER_STATE_STARTED",
            "state=DISCOVERER_STATE_STOPPED",
        ],
    )],
};

/// Validators.
pub const VALIDATOR: ResourceLevels = ResourceLevels {
    kind: "validator",
    arn: ArnForm::EVENTS,
    feature: Feature::EventValidation,
    request: "bascule.v1.CreateValidatorRequest",
    settings: &[
        (
            Feature::EventValidation,
            &[
                "name",
                "description",
                "event_bus_arn",
                "source",
                "detail_type",
                "schema_arn",
                "schema_version",
                "tags",
                "mode",
                "mode=VALIDATION_MODE_UNSPECIFIED",
                "mode=VALIDATION_MODE_OFF",
                "mode=VALIDATION_MODE_WARN",
                "mode=VALIDATION_MODE_REJECT",
                "mode=VALIDATION_MODE_QUARANTINE",
            ],
        ),
        (Feature::EnforcedFormats, &["enforce_formats"]),
    ],
};

/// Detectors of security findings.
pub const DETECTOR: ResourceLevels = ResourceLevels {
    kind: findings::KIND,
    arn: ArnForm::EVENTS,
    feature: Feature::Findings,
    request: "bascule.v1.CreateDetectorRequest",
    settings: &[(Feature::Findings, &["name", "description", "denial_threshold", "denial_window_seconds", "tags"])],
};

/// Aliases of encryption keys.
pub const KEY_ALIAS: ResourceLevels = ResourceLevels {
    kind: "key-alias",
    arn: ArnForm { label: Some("alias"), names: NameForm::Path, ..ArnForm::of("kms") },
    feature: Feature::KeyAliases,
    request: "bascule.v1.CreateKeyAliasRequest",
    settings: &[(Feature::KeyAliases, &["name", "description", "target_key_id"])],
};

/// OIDC providers.
pub const OIDC_PROVIDER: ResourceLevels = ResourceLevels {
    kind: "oidc-provider",
    arn: ArnForm { is_regional: false, names: NameForm::Path, ..ArnForm::of("iam") },
    feature: Feature::OidcProviders,
    request: "bascule.iam.v1.CreateOidcProviderRequest",
    settings: &[
        (Feature::OidcProviders, &["name", "description", "client_ids", "jwks"]),
        (Feature::OidcSettings, &["thumbprints", "tags"]),
    ],
};

/// Service destinations.
pub const SERVICE_DESTINATION: ResourceLevels = ResourceLevels {
    kind: "service-destination",
    arn: ArnForm { label: Some("target"), names: NameForm::Pair, ..ArnForm::of("bascule") },
    feature: Feature::ServiceDestinations,
    request: "bascule.v1.CreateServiceDestinationRequest",
    settings: &[
        (Feature::KafkaLogins, &["sasl_extensions"]),
        (
            Feature::ServiceDestinations,
            &[
                "name",
                "description",
                "connection_arn",
                "addresses",
                "plaintext",
                "topic",
                "key",
                "sasl_mechanism",
                "sasl_mechanism=KAFKA_SASL_MECHANISM_UNSPECIFIED",
                "sasl_mechanism=KAFKA_SASL_MECHANISM_PLAIN",
                "sasl_mechanism=KAFKA_SASL_MECHANISM_SCRAM_SHA_256",
                "sasl_mechanism=KAFKA_SASL_MECHANISM_SCRAM_SHA_512",
                "subject",
                "stream",
                "tls_first",
                "virtual_host",
                "exchange",
                "routing_key",
            ],
        ),
    ],
};

/// The kind, and also the name, of the state of scheduled backups.
pub const BACKUP_RECORD_KIND: &str = "backup-record";
/// The kind of the acknowledgements of lost audit records.
pub const AUDIT_ACKNOWLEDGEMENT_KIND: &str = "audit-acknowledgement";

/// Links to other regions.
pub const REGION_LINK: ResourceLevels = ResourceLevels {
    kind: regions::LINK_KIND,
    arn: ArnForm::CLUSTER,
    feature: Feature::Regions,
    request: "bascule.v1.CreateRegionLinkRequest",
    settings: &[(
        Feature::Regions,
        &["name", "description", "endpoints", "accounts", "buses", "max_events_per_second", "max_event_age_seconds"],
    )],
};

/// Acceptances of events from other regions.
pub const REGION_ACCEPTANCE: ResourceLevels = ResourceLevels {
    kind: regions::ACCEPTANCE_KIND,
    arn: ArnForm::CLUSTER,
    feature: Feature::Regions,
    request: "bascule.v1.CreateRegionAcceptanceRequest",
    settings: &[(
        Feature::Regions,
        &["name", "description", "accounts", "buses", "max_events_per_second", "event_pattern"],
    )],
};

/// Partners.
pub const PARTNER: ResourceLevels = ResourceLevels {
    kind: partners::PARTNER_KIND,
    arn: ArnForm::CLUSTER,
    feature: Feature::Partners,
    request: "bascule.v1.CreatePartnerRequest",
    settings: &[(
        Feature::Partners,
        &["name", "description", "account", "signing_keys", "suspended", "offer_lifetime_seconds", "tags"],
    )],
};

/// Alarms.
pub const ALARM: ResourceLevels = ResourceLevels {
    kind: alarms::KIND,
    arn: ArnForm::EVENTS,
    feature: Feature::Alarms,
    request: "bascule.v1.CreateAlarmRequest",
    settings: &[
        (
            Feature::Alarms,
            &[
                "name",
                "description",
                "metric_name",
                "event_bus_name",
                "rule",
                "period_seconds",
                "evaluation_periods",
                "datapoints_to_alarm",
                "threshold",
                "band_width",
                "history_periods",
                "tags",
                "statistic",
                "statistic=STATISTIC_UNSPECIFIED",
                "statistic=STATISTIC_SUM",
                "statistic=STATISTIC_AVERAGE",
                "statistic=STATISTIC_MINIMUM",
                "statistic=STATISTIC_MAXIMUM",
                "statistic=STATISTIC_SAMPLE_COUNT",
                "comparison_operator",
                "comparison_operator=COMPARISON_OPERATOR_UNSPECIFIED",
                "comparison_operator=COMPARISON_OPERATOR_GREATER_THAN_THRESHOLD",
                "comparison_operator=COMPARISON_OPERATOR_GREATER_THAN_OR_EQUAL_TO_THRESHOLD",
                "comparison_operator=COMPARISON_OPERATOR_LESS_THAN_THRESHOLD",
                "comparison_operator=COMPARISON_OPERATOR_LESS_THAN_OR_EQUAL_TO_THRESHOLD",
                "comparison_operator=COMPARISON_OPERATOR_GREATER_THAN_UPPER_THRESHOLD",
                "comparison_operator=COMPARISON_OPERATOR_LESS_THAN_LOWER_THRESHOLD",
                "comparison_operator=COMPARISON_OPERATOR_LESS_THAN_LOWER_OR_GREATER_THAN_UPPER_THRESHOLD",
                "treat_missing_data",
                "treat_missing_data=TREAT_MISSING_DATA_UNSPECIFIED",
                "treat_missing_data=TREAT_MISSING_DATA_MISSING",
                "treat_missing_data=TREAT_MISSING_DATA_IGNORE",
                "treat_missing_data=TREAT_MISSING_DATA_BREACHING",
                "treat_missing_data=TREAT_MISSING_DATA_NOT_BREACHING",
            ],
        ),
        (Feature::QueueAlarms, &["queue_name"]),
        (Feature::HandlerErrors, &["statistic=STATISTIC_P50", "statistic=STATISTIC_P99"]),
    ],
};

/// Groups of schedules.
pub const SCHEDULE_GROUP: ResourceLevels = ResourceLevels {
    kind: schedules::GROUP_KIND,
    arn: ArnForm::of("scheduler"),
    feature: Feature::Scheduler,
    request: "bascule.v1.CreateScheduleGroupRequest",
    settings: &[(Feature::Scheduler, &["name", "description", "tags"])],
};

/// The ARNs of schedules. They are not in [`API_KINDS`], because their stored form is a `ScheduleSpec`.
pub const SCHEDULE: ResourceLevels = ResourceLevels {
    kind: schedules::SCHEDULE_KIND,
    arn: ArnForm::child_of(&SCHEDULE_GROUP),
    settings: &[],
    ..SCHEDULE_GROUP
};

/// Schema registries.
pub const REGISTRY: ResourceLevels = ResourceLevels {
    kind: schemas::REGISTRY_KIND,
    arn: ArnForm::of("schemas"),
    feature: Feature::Schemas,
    request: "bascule.v1.CreateRegistryRequest",
    settings: &[(Feature::Schemas, &["name", "description", "policy", "tags"])],
};

/// Schemas. `type` and `content` are stored in their versions.
pub const SCHEMA: ResourceLevels = ResourceLevels {
    kind: schemas::SCHEMA_KIND,
    arn: ArnForm::child_of(&REGISTRY),
    feature: Feature::Schemas,
    request: "bascule.v1.CreateSchemaRequest",
    settings: &[(
        Feature::Schemas,
        &[
            "registry_name",
            "name",
            "description",
            "content",
            "tags",
            "type",
            "type=SCHEMA_TYPE_UNSPECIFIED",
            "type=SCHEMA_TYPE_JSON_SCHEMA_DRAFT4",
            "type=SCHEMA_TYPE_JSON_SCHEMA_2020_12",
            "type=SCHEMA_TYPE_OPEN_API3",
            "compatibility",
            "compatibility=SCHEMA_COMPATIBILITY_UNSPECIFIED",
            "compatibility=SCHEMA_COMPATIBILITY_NONE",
            "compatibility=SCHEMA_COMPATIBILITY_BACKWARD",
            "compatibility=SCHEMA_COMPATIBILITY_FORWARD",
            "compatibility=SCHEMA_COMPATIBILITY_FULL",
        ],
    )],
};

/// All kinds whose settings are an API request. A kind that is missing here cannot be stored.
pub const API_KINDS: &[ResourceLevels] = &[
    API_DESTINATION,
    ARCHIVE,
    LOG_GROUP,
    DISCOVERER,
    LOG_POLICY,
    LOG_DELIVERY_SOURCE,
    LOG_DELIVERY_DESTINATION,
    LOG_DELIVERY,
    VALIDATOR,
    WEBHOOK_SOURCE,
    OIDC_PROVIDER,
    KEY_ALIAS,
    SERVICE_DESTINATION,
    REGION_LINK,
    REGION_ACCEPTANCE,
    PARTNER,
    DETECTOR,
    ALARM,
    SCHEDULE_GROUP,
    REGISTRY,
    SCHEMA,
    PIPE,
];

/// The hidden resource that ends a session of the console. Its name is the session's id.
pub const LOGOUT_KIND: &str = "console-logout";

/// The level of a resource's kind. `handlers` checks settings that are an API request, since it has their descriptors.
pub(super) fn put_level(put: &PutResource) -> u32 {
    match put.kind.as_str() {
        keys::KIND => spec_level::<keys::KeySpec>(&put.spec),
        AUDIT_ACKNOWLEDGEMENT_KIND => Feature::AuditAcknowledgements.level(),
        BACKUP_RECORD_KIND => Feature::ScheduledBackups.level(),
        LOGOUT_KIND => Feature::StoredLogouts.level(),
        token_keys::KIND => spec_level::<token_keys::TokenKeys>(&put.spec),
        regions::LINK_PAIRING_KIND | regions::ACCEPTANCE_PAIRING_KIND => spec_level::<regions::Pairing>(&put.spec),
        alarms::RECORD_KIND => spec_level::<alarms::AlarmRecord>(&put.spec),
        alarms::ROUND_KIND => spec_level::<alarms::AlarmRound>(&put.spec),
        partners::SOURCE_KIND => spec_level::<partners::Offer>(&put.spec),
        findings::RECORD_KIND => spec_level::<findings::DetectorRecord>(&put.spec),
        crate::control::log_group::STREAM_KIND => Feature::LogGroups.level(),
        replay::KIND => spec_level::<replay::ReplayRecord>(&put.spec),
        schedules::SCHEDULE_KIND => spec_level::<schedules::ScheduleSpec>(&put.spec),
        move_tasks::KIND => spec_level::<move_tasks::MoveTasks>(&put.spec),
        schemas::SCHEMA_KIND if !put.version.is_empty() => spec_level::<schemas::SchemaSpec>(&put.version),
        kind => ResourceLevels::of_kind(kind).map_or(Feature::Unassigned, |it| it.feature).level(),
    }
}

fn spec_level<M: Message + Default + NeedsLevel>(spec: &Bytes) -> u32 {
    codec::decode::<M>(spec).map_or(Feature::Unassigned.level(), |spec| spec.needs_level())
}
