//! Reads the current resources of a cluster.
//!
//! In: the cluster's list and describe responses, and optionally the folder to compare with.
//! Out: the normalized setup with placeholders for ids, and the omitted sections with their reasons.
//! Never: omits a section silently, or returns only some of the users, roles or policies.

use std::collections::{BTreeMap, BTreeSet};

use bascule_api::v1::{
    self, AuthorizationType, ConnectionParameterView, ConnectionState, ListConnectionsRequest, ListEventBusesRequest,
    ListQueuesRequest, ListRulesRequest, ListTagsForResourceRequest, ListTargetsByRuleRequest,
};
use bascule_cli_io::client::{ApiClient, all_pages};
use bascule_cli_io::error::Error;
use bascule_cli_io::limits::PAGE_MAX_COUNT;
use bascule_model::arn::{Arn, Scope};

use crate::Setup;
use crate::bus_log::LogDocument;
use crate::caller::ApplyIdentity;
use crate::catalog::RESOURCE_TYPES;
use crate::cluster::ApplyContext;
use crate::current::sections::Omission;
use crate::document::{
    ApiKey, AuthDocument, Basic, BusDeadLetterDocument, BusDocument, Client, ConnectionDocument, OAuth,
    ParameterDocument, QueueDocument, RedriveAllowDocument, RedriveDocument, RuleDocument,
};
use crate::ids::IdPlaceholders;
use crate::logins::{Aws, Nkey, RoleToken, Tls};
use crate::secret::{self, SecretReference};
use crate::values::{EnumName, PatternText};

pub mod generic;
mod iam;
mod organization;
pub mod sections;
pub mod unmanaged;

/// Fetches all pages of a list call.
macro_rules! list_all {
    ($link:expr, $request:ident { $($field:ident: $value:expr),* }, $items:ident) => {
        all_pages(|page_token| {
            let request = $request {
                $($field: $value,)*
                page_size: PAGE_MAX_COUNT,
                page_token,
                ..$request::default()
            };
            let page = $link.read(request);
            async move { page.await.map(|page| (page.$items, page.next_page_token)) }
        })
        .await
    };
}

/// The current state of a cluster.
pub struct CurrentSetup {
    /// The resources, except service-managed ones. Secret references are named as in an export.
    pub setup: Setup,
    /// The client and the cluster's ids.
    pub cluster: ApplyContext,
    /// The caller's identity, if it was needed.
    pub caller: Option<ApplyIdentity>,
    /// The items omitted from an export.
    pub left_out: Vec<Omission>,
}

/// Reads the sections that `folder` defines or, without a folder, everything that the caller may read.
///
/// # Errors
/// Fails if a call fails, or with [`Error::SectionDenied`] if the caller may not read a section that the folder defines.
pub async fn read(client: ApiClient, folder: Option<&Setup>) -> Result<CurrentSetup, Error> {
    let (setup, home) = account(&client).await?;
    let cluster = ApplyContext { client, home, ids: IdPlaceholders::default(), planned: BTreeSet::new() };
    let live = CurrentSetup { setup, cluster, caller: None, left_out: Vec::new() };
    sections::read(live, folder).await
}

/// Reads the account's queues, connections, API destinations and buses, and their scope (partition, region and
/// account).
async fn account(client: &ApiClient) -> Result<(Setup, Option<Scope>), Error> {
    let (mut setup, mut home) = (Setup::default(), None);
    for queue in list_all!(client, ListQueuesRequest {}, queues)? {
        setup.queues.insert(queue.name.clone(), self::queue(queue));
    }
    for connection in list_all!(client, ListConnectionsRequest {}, connections)? {
        setup.connections.insert(connection.name.clone(), self::connection(connection));
    }
    secret::assign_variable_names(&mut setup.connections);
    for kind in RESOURCE_TYPES.iter().filter(|kind| !kind.is_optional) {
        for definition in generic::list(kind, client, None).await? {
            setup.generic.insert(definition);
        }
    }
    for bus in list_all!(client, ListEventBusesRequest {}, event_buses)? {
        let rules = rules(client, &bus.name).await?;
        let tags = tags(client, bus.arn.clone()).await?;
        home = home.or_else(|| Arn::parse("Arn", &bus.arn).ok()?.scope());
        setup.buses.insert(bus.name.clone(), self::bus(bus, rules, tags));
    }
    Ok((setup, home))
}

/// The tags of a bus or rule.
///
/// # Errors
/// Fails if the API call fails.
pub async fn tags(client: &ApiClient, resource_arn: String) -> Result<BTreeMap<String, String>, Error> {
    let request = ListTagsForResourceRequest { resource_arn, allow_stale: false };
    Ok(client.read(request).await?.tags)
}

async fn rules(client: &ApiClient, bus: &str) -> Result<Vec<RuleDocument>, Error> {
    let found = list_all!(client, ListRulesRequest { event_bus_name: bus.to_owned() }, rules)?;
    let mut rules = Vec::new();
    for rule in found.into_iter().filter(|rule| rule.managed_by.is_empty()) {
        let targets = list_all!(
            client,
            ListTargetsByRuleRequest { event_bus_name: bus.to_owned(), rule: rule.name.clone() },
            targets
        )?;
        let state = rule.state();
        rules.push(RuleDocument {
            name: rule.name,
            description: rule.description,
            state: Some(EnumName(state)),
            event_pattern: Some(PatternText(rule.event_pattern)),
            schedule_expression: rule.schedule_expression,
            role_arn: rule.role_arn,
            tags: tags(client, rule.arn).await?,
            targets: targets.into_iter().map(Into::into).collect(),
        });
    }
    Ok(rules)
}

fn bus(bus: v1::EventBus, rules: Vec<RuleDocument>, tags: BTreeMap<String, String>) -> BusDocument {
    let bus = BusDocument {
        name: bus.name,
        reference_only: None,
        description: bus.description,
        kms_key_identifier: bus.kms_key_identifier,
        dead_letter_config: bus.dead_letter_config.map(|it| BusDeadLetterDocument { arn: it.arn }),
        log_config: bus.log_config.as_ref().map(LogDocument::of),
        audit_full_events: bus.audit_full_events,
        region_only: bus.region_only,
        store_uncompressed: bus.store_uncompressed,
        ordering_key_path: bus.ordering_key_path,
        client_token_path: bus.client_token_path,
        deduplication_seconds: Some(bus.deduplication_seconds),
        policy: None,
        tags,
        rules,
    };
    bus.normalized()
}

pub(super) fn queue(queue: v1::Queue) -> QueueDocument {
    let queue = QueueDocument {
        name: queue.name,
        visibility_timeout: Some(queue.visibility_timeout_seconds),
        message_retention_period: Some(queue.message_retention_seconds),
        redrive_policy: queue.redrive_policy.map(|it| RedriveDocument {
            dead_letter_target_arn: it.dead_letter_target_arn,
            max_receive_count: it.max_receive_count,
        }),
        redrive_allow_policy: queue.redrive_allow_policy.map(|it| RedriveAllowDocument {
            redrive_permission: it.redrive_permission,
            source_queue_arns: it.source_queue_arns,
        }),
        delay_seconds: Some(queue.delay_seconds),
        receive_message_wait_time_seconds: Some(queue.receive_wait_seconds),
        maximum_message_size: Some(queue.max_message_bytes),
        content_based_deduplication: queue.content_based_deduplication,
        deduplication_scope: Some(queue.deduplication_scope),
        fifo_throughput_limit: Some(queue.fifo_throughput_limit),
        max_messages: Some(queue.max_messages),
        max_bytes: Some(queue.max_bytes),
        kms_key_identifier: queue.kms_key_identifier,
        policy: None,
    };
    queue.normalized()
}

fn connection(it: v1::Connection) -> ConnectionDocument {
    let state = it.state();
    let connection = ConnectionDocument {
        name: it.name,
        description: it.description,
        kms_key_identifier: it.kms_key_identifier,
        state: Some(EnumName(state)).filter(|state| state.0 == ConnectionState::Deauthorized),
        auth_parameters: Box::new(it.authorization.map(auth).unwrap_or_default()),
        policy: (!it.policy.is_empty()).then_some(PatternText(it.policy)),
    };
    connection.normalized()
}

fn auth(view: v1::ConnectionAuthorizationView) -> AuthDocument {
    let mut auth = AuthDocument {
        invocation_http_parameters: view.invocation_parameters.iter().map(parameter).collect(),
        tls: view.tls.clone().map(Tls::from_api),
        ..AuthDocument::default()
    };
    match view.authorization_type() {
        AuthorizationType::ApiKey => {
            auth.api_key_auth_parameters =
                Some(ApiKey { api_key_name: view.api_key_name, api_key_value: SecretReference::blank() });
        }
        AuthorizationType::Basic => {
            auth.basic_auth_parameters = Some(Basic { username: view.username, password: SecretReference::blank() });
        }
        AuthorizationType::OauthClientCredentials => {
            auth.oauth_parameters = Some(OAuth {
                http_method: EnumName(view.http_method()),
                authorization_endpoint: view.authorization_endpoint,
                client_parameters: Client { client_id: view.client_id, client_secret: SecretReference::blank() },
                oauth_http_parameters: view.oauth_parameters.iter().map(parameter).collect(),
            });
        }
        AuthorizationType::SigningSecret => {
            auth.signing_secrets = (0..view.signing_secret_count).map(|_| SecretReference::blank()).collect();
        }
        AuthorizationType::Aws => auth.aws = view.aws.map(Aws::from_api),
        AuthorizationType::RoleToken => auth.role_token = Some(RoleToken { audience: view.audience }),
        AuthorizationType::Token => auth.token = Some(SecretReference::blank()),
        AuthorizationType::Nkey => {
            auth.nkey =
                Some(Nkey { seed: SecretReference::blank(), user_jwt: view.has_user_jwt.then(SecretReference::blank) });
        }
        AuthorizationType::None => auth.no_login = true,
        AuthorizationType::Unspecified => {}
    }
    auth
}

fn parameter(view: &ConnectionParameterView) -> ParameterDocument {
    ParameterDocument {
        place: EnumName(view.place()),
        key: view.key.clone(),
        value: (!view.is_value_secret).then(|| view.value.clone()),
        secret: view.is_value_secret.then(SecretReference::blank),
    }
}
