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

use bascule_model::arn::{Arn, Scope};

use crate::error::Error;
use crate::folder::Setup;
use crate::folder::caller::Caller;
use crate::folder::cluster::Cluster;
use crate::folder::document::{
    ApiKey, Auth, Basic, Bus, Client, Connection, DeadLetter, Log, OAuth, Parameter, Queue, Redrive, Rule,
};
use crate::folder::ids::Ids;
use crate::folder::live::parts::LeftOut;
use crate::folder::secret::{self, Reference};
use crate::folder::words::{PatternText, Word};
use crate::limits::PAGE_MAX_COUNT;
use crate::link::{Link, ask, every};
use crate::verbs::RESOURCE_TYPES;

mod iam;
mod organization;
pub mod parts;

/// Fetches all pages of a list call.
macro_rules! listed {
    ($link:expr, $stub:ident.$function:ident, $request:ident { $($field:ident: $value:expr),* }, $items:ident) => {
        every(|page_token| {
            let request = $request {
                $($field: $value,)*
                page_size: PAGE_MAX_COUNT,
                page_token,
                ..$request::default()
            };
            let page = ask!($link, $stub.$function, request);
            async move { page.await.map(|page| (page.$items, page.next_page_token)) }
        })
        .await
    };
}

/// The current state of a cluster.
pub struct Live {
    /// The resources, except service-managed ones. Secret references are named as in an export.
    pub setup: Setup,
    /// The client and the cluster's ids.
    pub cluster: Cluster,
    /// The caller's identity, if it was needed.
    pub caller: Option<Caller>,
    /// The items omitted from an export.
    pub left_out: Vec<LeftOut>,
}

/// Reads the sections that `folder` defines or, without a folder, everything that the caller may read.
///
/// # Errors
/// Fails if a call fails, or with [`Error::PartDenied`] if the caller may not read a section that the folder defines.
pub async fn read(link: Link, folder: Option<&Setup>) -> Result<Live, Error> {
    let (setup, home) = account(&link).await?;
    let cluster = Cluster { link, home, ids: Ids::default(), planned: BTreeSet::new() };
    let live = Live { setup, cluster, caller: None, left_out: Vec::new() };
    parts::read(live, folder).await
}

/// Reads the account's queues, connections, API destinations and buses, and their scope (partition, region and
/// account).
async fn account(link: &Link) -> Result<(Setup, Option<Scope>), Error> {
    let (mut setup, mut home) = (Setup::default(), None);
    for queue in listed!(link, queues.list_queues, ListQueuesRequest {}, queues)? {
        setup.queues.insert(queue.name.clone(), self::queue(queue));
    }
    for connection in listed!(link, connections.list_connections, ListConnectionsRequest {}, connections)? {
        setup.connections.insert(connection.name.clone(), self::connection(connection));
    }
    secret::name(&mut setup.connections);
    for kind in RESOURCE_TYPES {
        for definition in (kind.list)(link).await? {
            setup.generic.insert(definition);
        }
    }
    for bus in listed!(link, event_buses.list_event_buses, ListEventBusesRequest {}, event_buses)? {
        let rules = rules(link, &bus.name).await?;
        let tags = tags(link, bus.arn.clone()).await?;
        home = home.or_else(|| Arn::parse("Arn", &bus.arn).ok()?.scope());
        setup.buses.insert(bus.name.clone(), self::bus(bus, rules, tags));
    }
    Ok((setup, home))
}

/// The tags of a bus or rule.
///
/// # Errors
/// Fails if the API call fails.
pub async fn tags(link: &Link, resource_arn: String) -> Result<BTreeMap<String, String>, Error> {
    let request = ListTagsForResourceRequest { resource_arn, allow_stale: false };
    Ok(ask!(link, tags.list_tags_for_resource, request).await?.tags)
}

async fn rules(link: &Link, bus: &str) -> Result<Vec<Rule>, Error> {
    let found = listed!(link, rules.list_rules, ListRulesRequest { event_bus_name: bus.to_owned() }, rules)?;
    let mut rules = Vec::new();
    for rule in found.into_iter().filter(|rule| rule.managed_by.is_empty()) {
        let targets = listed!(
            link,
            targets.list_targets_by_rule,
            ListTargetsByRuleRequest { event_bus_name: bus.to_owned(), rule: rule.name.clone() },
            targets
        )?;
        let state = rule.state();
        rules.push(Rule {
            name: rule.name,
            description: rule.description,
            state: Some(Word(state)),
            event_pattern: Some(PatternText(rule.event_pattern)),
            schedule_expression: rule.schedule_expression,
            role_arn: rule.role_arn,
            tags: tags(link, rule.arn).await?,
            targets: targets.into_iter().map(Into::into).collect(),
        });
    }
    Ok(rules)
}

fn bus(bus: v1::EventBus, rules: Vec<Rule>, tags: BTreeMap<String, String>) -> Bus {
    let log = bus.log_config.map(|log| Log {
        level: Word(log.level()),
        include_detail: Some(Word(log.include_detail())).filter(|word| word.0 != v1::LogDetail::Unspecified),
    });
    let bus = Bus {
        name: bus.name,
        description: bus.description,
        kms_key_identifier: bus.kms_key_identifier,
        dead_letter_config: bus.dead_letter_config.map(|it| DeadLetter { arn: it.arn }),
        log_config: log,
        policy: None,
        tags,
        rules,
    };
    bus.normal()
}

fn queue(queue: v1::Queue) -> Queue {
    let queue = Queue {
        name: queue.name,
        visibility_timeout: Some(queue.visibility_timeout_seconds),
        message_retention_period: Some(queue.message_retention_seconds),
        redrive_policy: queue.redrive_policy.map(|it| Redrive {
            dead_letter_target_arn: it.dead_letter_target_arn,
            max_receive_count: it.max_receive_count,
        }),
        max_messages: Some(queue.max_messages),
        max_bytes: Some(queue.max_bytes),
        kms_key_identifier: queue.kms_key_identifier,
        policy: None,
    };
    queue.normal()
}

fn connection(it: v1::Connection) -> Connection {
    let state = it.state();
    let connection = Connection {
        name: it.name,
        description: it.description,
        kms_key_identifier: it.kms_key_identifier,
        state: Some(Word(state)).filter(|state| state.0 == ConnectionState::Deauthorized),
        auth_parameters: it.authorization.map(auth).unwrap_or_default(),
    };
    connection.normal()
}

/// A blank reference for a secret, since the cluster never returns secrets.
fn kept() -> Reference {
    Reference::Env(String::new())
}

fn auth(view: v1::ConnectionAuthorizationView) -> Auth {
    let mut auth = Auth {
        invocation_http_parameters: view.invocation_parameters.iter().map(parameter).collect(),
        ..Auth::default()
    };
    match view.authorization_type() {
        AuthorizationType::ApiKey => {
            auth.api_key_auth_parameters = Some(ApiKey { api_key_name: view.api_key_name, api_key_value: kept() });
        }
        AuthorizationType::Basic => {
            auth.basic_auth_parameters = Some(Basic { username: view.username, password: kept() });
        }
        AuthorizationType::OauthClientCredentials => {
            auth.oauth_parameters = Some(OAuth {
                http_method: Word(view.http_method()),
                authorization_endpoint: view.authorization_endpoint,
                client_parameters: Client { client_id: view.client_id, client_secret: kept() },
                oauth_http_parameters: view.oauth_parameters.iter().map(parameter).collect(),
            });
        }
        AuthorizationType::SigningSecret => {
            auth.signing_secrets = (0..view.signing_secret_count).map(|_| kept()).collect();
        }
        AuthorizationType::Unspecified => {}
    }
    auth
}

fn parameter(view: &ConnectionParameterView) -> Parameter {
    Parameter {
        place: Word(view.place()),
        key: view.key.clone(),
        value: (!view.is_value_secret).then(|| view.value.clone()),
        secret: view.is_value_secret.then(kept),
    }
}
