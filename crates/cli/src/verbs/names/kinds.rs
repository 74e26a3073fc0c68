//! The kinds of things that have a name: how each is listed, and how its ARN is built.

use bascule_api::fields::Fields;
use bascule_api::iam::v1::{self as iam, ControlPolicyType, PolicyScope};
use bascule_api::v1;
use bascule_cli_io::client::operation::Operation;

use super::IAM;

/// How the ARN of a kind follows from a name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Form {
    pub service: &'static str,
    pub before_name: &'static str,
}

/// A kind of thing that a `list` command prints.
#[derive(Debug)]
pub struct Kind {
    /// The KIND of `KIND/NAME`.
    pub word: &'static str,
    /// Its name in messages.
    pub noun: &'static str,
    /// The command that has its `list`.
    pub command: &'static str,
    /// Without one, even `KIND/NAME` is looked up.
    pub form: Option<Form>,
    pub list: Operation,
    /// A list request that selects this kind, where several kinds share a list.
    filter: Option<fn() -> Fields>,
    /// The kind that contains it, and the field by which its list request names one of those.
    pub parent: Option<(&'static Kind, &'static str)>,
    /// Whether its ARN always names its parent, as in `REGISTRY/NAME`.
    needs_parent: bool,
    pub name_field: &'static str,
    /// The field that requests want in place of the name.
    pub value_field: &'static str,
}

impl Kind {
    /// A kind whose command is also its word.
    const fn new(command: &'static str, noun: &'static str, list: Operation) -> Self {
        Self {
            word: command,
            noun,
            command,
            form: None,
            list,
            filter: None,
            parent: None,
            needs_parent: false,
            name_field: "name",
            value_field: "arn",
        }
    }

    const fn built(self, service: &'static str, before_name: &'static str) -> Self {
        Self { form: Some(Form { service, before_name }), ..self }
    }

    const fn written(self, word: &'static str) -> Self {
        Self { word, ..self }
    }

    /// The form that gives the ARN for this name, if the name says all that the ARN does.
    pub fn form_of(&self, name: &str) -> Option<Form> {
        self.form.filter(|_| !self.needs_parent || name.contains('/'))
    }

    /// The request for a list that has at least the names that start with `prefix`.
    pub fn request(&self, prefix: &str) -> Fields {
        let mut request = self.filter.map_or_else(|| self.list.empty(), |filter| filter());
        request.set_text("name_prefix", prefix.to_owned());
        request
    }

    /// A short way to write one of this kind that cannot be mistaken for another.
    pub fn spelling(&self, name: &str, value: &str) -> String {
        let resource = value.splitn(6, ':').nth(5);
        match (self.form, resource) {
            (Some(form), Some(resource)) => match resource.strip_prefix(form.before_name) {
                Some(rest) => format!("{}/{rest}", self.word),
                None => value.to_owned(),
            },
            (None, Some(_)) => format!("{}/{name}", self.word),
            (_, None) => value.to_owned(),
        }
    }
}

pub const RULE_FORM: Form = Form { service: "events", before_name: "rule/" };

pub static QUEUE: Kind = Kind::new("queue", "queue", Operation::reading::<v1::ListQueuesRequest>()).built("sqs", "");
pub static BUS: Kind =
    Kind::new("bus", "bus", Operation::reading::<v1::ListEventBusesRequest>()).built("events", "event-bus/");
pub static RULE: Kind = Kind {
    form: Some(RULE_FORM),
    parent: Some((&BUS, "event_bus_name")),
    ..Kind::new("rule", "rule", Operation::reading::<v1::ListRulesRequest>())
};
pub static ARCHIVE: Kind =
    Kind::new("archive", "archive", Operation::reading::<v1::ListArchivesRequest>()).built("events", "archive/");
pub static REPLAY: Kind = Kind::new("replay", "replay", Operation::reading::<v1::ListReplaysRequest>());
pub static CONNECTION: Kind = Kind::new("connection", "connection", Operation::reading::<v1::ListConnectionsRequest>())
    .built("events", "connection/");
pub static DESTINATION: Kind =
    Kind::new("destination", "destination", Operation::reading::<v1::ListApiDestinationsRequest>())
        .built("events", "api-destination/");
pub static WEBHOOK: Kind =
    Kind::new("webhook", "webhook source", Operation::reading::<v1::ListWebhookSourcesRequest>());
pub static PIPE: Kind = Kind::new("pipe", "pipe", Operation::reading::<v1::ListPipesRequest>());
pub static SCHEDULE_GROUP: Kind =
    Kind::new("schedule-group", "schedule group", Operation::reading::<v1::ListScheduleGroupsRequest>())
        .built("scheduler", "schedule-group/");
pub static SCHEDULE: Kind = Kind {
    needs_parent: true,
    ..Kind::new("schedule", "schedule", Operation::reading::<v1::ListSchedulesRequest>())
        .built("scheduler", "schedule/")
};

/// The name of a service destination starts with its kind, so it is always written as `KIND/NAME`.
const fn service_destination(word: &'static str, before_name: &'static str) -> Kind {
    Kind::new("service-destination", "service destination", Operation::reading::<v1::ListServiceDestinationsRequest>())
        .written(word)
        .built("bascule", before_name)
}
pub static KAFKA: Kind = service_destination("kafka", "target/kafka/");
pub static NATS: Kind = service_destination("nats", "target/nats/");
pub static RABBITMQ: Kind = service_destination("rabbitmq", "target/rabbitmq/");
pub static GRPC: Kind = service_destination("grpc", "target/grpc/");

pub static REGISTRY: Kind = Kind::new("registry", "registry", Operation::reading::<v1::ListRegistriesRequest>());
pub static SCHEMA: Kind = Kind {
    parent: Some((&REGISTRY, "registry_name")),
    needs_parent: true,
    ..Kind::new("schema", "schema", Operation::reading::<v1::ListSchemasRequest>()).built("schemas", "schema/")
};
pub static VALIDATOR: Kind = Kind::new("validator", "validator", Operation::reading::<v1::ListValidatorsRequest>());
pub static DISCOVERER: Kind = Kind::new("discoverer", "discoverer", Operation::reading::<v1::ListDiscoverersRequest>());

pub static LOG_GROUP: Kind =
    Kind::new("log-group", "log group", Operation::reading::<v1::ListLogGroupsRequest>()).built("logs", "log-group:");
pub static LOG_POLICY: Kind = Kind::new("log-policy", "log policy", Operation::reading::<v1::ListLogPoliciesRequest>());
pub static LOG_DELIVERY: Kind =
    Kind::new("log-delivery", "log delivery", Operation::reading::<v1::ListLogDeliveriesRequest>());
pub static LOG_SOURCE: Kind =
    Kind::new("log-delivery source", "delivery source", Operation::reading::<v1::ListLogDeliverySourcesRequest>())
        .written("delivery-source")
        .built("logs", "delivery-source:");
pub static LOG_DESTINATION: Kind = Kind::new(
    "log-delivery destination",
    "delivery destination",
    Operation::reading::<v1::ListLogDeliveryDestinationsRequest>(),
)
.written("delivery-destination")
.built("logs", "delivery-destination:");
pub static ALARM: Kind = Kind::new("alarm", "alarm", Operation::reading::<v1::ListAlarmsRequest>());
pub static DETECTOR: Kind =
    Kind::new("finding detector", "detector", Operation::reading::<v1::ListDetectorsRequest>()).written("detector");

pub static KEY: Kind =
    Kind::new("encryption-key", "encryption key", Operation::reading::<v1::ListEncryptionKeysRequest>());
/// For the fields that take the name of a key as it is.
pub static KEY_BY_NAME: Kind = Kind {
    value_field: "name",
    ..Kind::new("encryption-key", "key", Operation::reading::<v1::ListEncryptionKeysRequest>())
};
pub static KEY_ALIAS: Kind = Kind::new("key-alias", "key alias", Operation::reading::<v1::ListKeyAliasesRequest>());

pub static USER: Kind = Kind {
    name_field: "user_name",
    ..Kind::new("user", "user", Operation::reading::<iam::ListUsersRequest>()).built(IAM, "user/")
};
pub static ROLE: Kind = Kind {
    name_field: "role_name",
    ..Kind::new("role", "role", Operation::reading::<iam::ListRolesRequest>()).built(IAM, "role/")
};
pub static OIDC_PROVIDER: Kind =
    Kind::new("oidc-provider", "OIDC provider", Operation::reading::<iam::ListOidcProvidersRequest>());

fn policies(scope: PolicyScope) -> Fields {
    Fields::of(&iam::ListPoliciesRequest { scope: scope.into(), ..Default::default() })
}
pub static POLICY: Kind = Kind {
    name_field: "policy_name",
    filter: Some(|| policies(PolicyScope::Own)),
    ..Kind::new("policy", "policy", Operation::reading::<iam::ListPoliciesRequest>()).built(IAM, "policy/")
};
pub static BUILT_IN_POLICY: Kind = Kind {
    name_field: "policy_name",
    filter: Some(|| policies(PolicyScope::Shipped)),
    ..Kind::new("policy", "built-in policy", Operation::reading::<iam::ListPoliciesRequest>())
        .written("built-in-policy")
};

fn control_policies(kind: ControlPolicyType) -> Fields {
    Fields::of(&iam::ListControlPoliciesRequest { r#type: kind.into(), ..Default::default() })
}
pub static SCP: Kind = Kind {
    filter: Some(|| control_policies(ControlPolicyType::ServiceControlPolicy)),
    ..Kind::new("org policy", "service control policy", Operation::reading::<iam::ListControlPoliciesRequest>())
        .written("scp")
};
pub static RCP: Kind = Kind {
    filter: Some(|| control_policies(ControlPolicyType::ResourceControlPolicy)),
    ..Kind::new("org policy", "resource control policy", Operation::reading::<iam::ListControlPoliciesRequest>())
        .written("rcp")
};
pub static ACCOUNT: Kind =
    Kind { value_field: "id", ..Kind::new("account", "account", Operation::reading::<iam::ListAccountsRequest>()) };
pub static UNIT: Kind = Kind {
    value_field: "id",
    ..Kind::new("org unit", "unit", Operation::reading::<iam::ListOrganizationalUnitsRequest>()).written("unit")
};

pub static EVENT_SOURCE: Kind =
    Kind::new("event-source", "event source", Operation::reading::<v1::ListEventSourcesRequest>());
pub static PARTNER: Kind = Kind::new("partner", "partner", Operation::reading::<v1::ListPartnersRequest>());
pub static REGION_LINK: Kind =
    Kind::new("region link", "region link", Operation::reading::<v1::ListRegionLinksRequest>()).written("region-link");
pub static REGION_ACCEPTANCE: Kind =
    Kind::new("region link", "region acceptance", Operation::reading::<v1::ListRegionAcceptancesRequest>())
        .written("region-acceptance");
