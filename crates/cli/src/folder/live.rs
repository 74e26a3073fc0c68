//! What a cluster holds, read by its lists.
//!
//! In: the lists and descriptions of a cluster, and what a folder has if they are read to be compared with it.
//! Out: the setup in its one form, with words in the place of the cluster's ids; what was left out, and why.
//! Never: a part that is left out without a word, or some of the users, roles or policies in the place of all.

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

/// A list of a cluster, whole: `listed!(link, queues.list_queues, ListQueuesRequest, queues)`.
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

/// A cluster as it is.
pub struct Live {
    /// What it holds, but for what services own. References of secrets have the names of an export.
    pub setup: Setup,
    /// The way to it, and its ids.
    pub cluster: Cluster,
    /// As whom it is read; none if nothing depends on that.
    pub caller: Option<Caller>,
    /// What an export lacks.
    pub left_out: Vec<LeftOut>,
}

/// Reads a cluster: to compare it with a folder just what the folder has parts of, else all that the caller may read.
///
/// # Errors
/// Why a list could not be read; [`Error::PartDenied`] for a part of the folder that the caller may not read.
pub async fn read(link: Link, folder: Option<&Setup>) -> Result<Live, Error> {
    let (setup, home) = account(&link).await?;
    let cluster = Cluster { link, home, ids: Ids::default(), planned: BTreeSet::new() };
    let live = Live { setup, cluster, caller: None, left_out: Vec::new() };
    parts::read(live, folder).await
}

/// Queues, connections, API destinations and buses, and where they are: partition, region and account.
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
/// Why they could not be read.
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

/// A secret that the cluster keeps to itself.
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
