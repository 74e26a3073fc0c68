//! Links and acceptances in the files of `plan`, `apply` and `export`. Files hold settings, never a pairing or a pause.

use bascule_api::json;
use bascule_api::v1::{
    CreateRegionAcceptanceRequest, CreateRegionLinkRequest, DeleteRegionAcceptanceRequest, DeleteRegionLinkRequest,
    ListRegionAcceptancesRequest, ListRegionLinksRequest, UpdateRegionAcceptanceRequest, UpdateRegionLinkRequest,
    Warning,
};
use bascule_model::arn::Scope;

use crate::client::{ApiClient, list_all, send_change};
use crate::error::Error;
use crate::folder::generic::{Definition, Definitions, Presence, ResourceType, with_json_texts};
use crate::folder::plan::StepAction;
use crate::inputs::Problem;
use crate::inputs::yaml::Node;
use crate::verbs::WriteArgs;
use crate::verbs::region::Direction;
use crate::verbs::region::show::pairing_step;
use crate::verbs::resource::without_default;

/// The port of an endpoint that names none.
const DEFAULT_PORT: u16 = 6474;
/// How long events wait for a link by default.
pub const DEFAULT_AGE_SECONDS: u32 = 14 * 86_400;
/// Stands for all accounts or all buses.
pub const ALL: &str = "*";

/// The description of links for `plan`, `apply` and `export`.
pub static LINK: ResourceType = ResourceType {
    noun: "region link",
    plural: "region links",
    title: "region link",
    section: "RegionLinks",
    arn_type: "region-link",
    is_optional: true,
    fields: &[
        ("name", Presence::Required),
        ("description", Presence::Optional),
        ("endpoints", Presence::Required),
        ("accounts", Presence::Optional),
        ("buses", Presence::Optional),
        ("max_events_per_second", Presence::Optional),
        ("max_event_age_seconds", Presence::Optional),
    ],
    key: json::member_name::<CreateRegionLinkRequest>,
    parse: parse_link,
    list: |client| Box::pin(list_links(client)),
    write: |client, action, link, writing| Box::pin(write_link(client, action, link, writing)),
};

/// The description of acceptances for `plan`, `apply` and `export`.
pub static ACCEPTANCE: ResourceType = ResourceType {
    noun: "region acceptance",
    plural: "region acceptances",
    title: "region acceptance",
    section: "RegionAcceptances",
    arn_type: "region-acceptance",
    is_optional: true,
    fields: &[
        ("name", Presence::Required),
        ("description", Presence::Optional),
        ("accounts", Presence::Required),
        ("buses", Presence::Required),
        ("event_pattern", Presence::Optional),
        ("max_events_per_second", Presence::Optional),
    ],
    key: json::member_name::<CreateRegionAcceptanceRequest>,
    parse: parse_acceptance,
    list: |client| Box::pin(list_acceptances(client)),
    write: |client, action, acceptance, writing| Box::pin(write_acceptance(client, action, acceptance, writing)),
};

fn parse_link(node: &Node) -> Result<Definition, Problem> {
    refuse_empty(node, &["Endpoints", "Accounts", "Buses"])?;
    Ok(link(json::decode(node).map_err(|error| error.source)?, None))
}

fn parse_acceptance(node: &Node) -> Result<Definition, Problem> {
    refuse_empty(node, &["Accounts", "Buses"])?;
    Ok(acceptance(json::decode(&with_json_texts(node)?).map_err(|error| error.source)?, None))
}

/// The API takes an empty list for "unchanged", "the default" or "all", but in a file it reads like "none".
fn refuse_empty(node: &Node, keys: &[&str]) -> Result<(), Problem> {
    match keys.iter().filter_map(|key| node.get(key)).find(|list| list.children().is_empty()) {
        Some(list) => Err(Problem::new(list.line, format!("`{}` must be a list with at least one entry", list.key))),
        None => Ok(()),
    }
}

/// Fills in what the cluster would, so that a bus's name and an omitted account do not count as changes.
pub fn complete(all: &mut Definitions, home: Option<&Scope>) {
    let links = all.of(&LINK).filter_map(|it| it.request().ok()).map(|it| link(it, home));
    let acceptances = all.of(&ACCEPTANCE).filter_map(|it| it.request().ok()).map(|it| acceptance(it, home));
    for it in links.chain(acceptances).collect::<Vec<_>>() {
        all.insert(it);
    }
}

fn link(mut it: CreateRegionLinkRequest, home: Option<&Scope>) -> Definition {
    for endpoint in it.endpoints.iter_mut().filter(|it| it.ends_with(']') || !it.contains(':')) {
        *endpoint = format!("{endpoint}:{DEFAULT_PORT}");
    }
    if it.accounts.is_empty() {
        it.accounts.extend(home.map(|home| home.account().to_string()));
    }
    if it.buses == [ALL] {
        it.buses.clear();
    }
    (it.accounts, it.buses) = (sorted(it.accounts), bus_arns(it.buses, home));
    it.max_event_age_seconds = without_default(it.max_event_age_seconds, DEFAULT_AGE_SECONDS);
    LINK.definition(&it.name, &it)
}

fn acceptance(mut it: CreateRegionAcceptanceRequest, home: Option<&Scope>) -> Definition {
    (it.accounts, it.buses) = (sorted(it.accounts), bus_arns(it.buses, home));
    ACCEPTANCE.definition(&it.name, &it)
}

fn bus_arns(buses: Vec<String>, home: Option<&Scope>) -> Vec<String> {
    let arn = |bus: String| match home.filter(|_| !bus.starts_with("arn:") && bus != ALL) {
        Some(home) => format!("arn:{}:events:{}:{}:event-bus/{bus}", home.partition(), home.region(), home.account()),
        None => bus,
    };
    sorted(buses.into_iter().map(arn).collect())
}

fn sorted(mut all: Vec<String>) -> Vec<String> {
    all.sort();
    all.dedup();
    all
}

async fn list_links(client: &ApiClient) -> Result<Vec<Definition>, Error> {
    let all =
        list_all!(*client, ListRegionLinksRequest { name_prefix: String::new(), allow_stale: false }, region_links);
    let requests = all.into_iter().map(|it| CreateRegionLinkRequest {
        name: it.name,
        description: it.description,
        endpoints: it.endpoints,
        accounts: it.accounts,
        buses: it.buses,
        max_events_per_second: it.max_events_per_second,
        max_event_age_seconds: it.max_event_age_seconds,
        ..CreateRegionLinkRequest::default()
    });
    Ok(requests.map(|it| link(it, None)).collect())
}

async fn list_acceptances(client: &ApiClient) -> Result<Vec<Definition>, Error> {
    let all = list_all!(
        *client,
        ListRegionAcceptancesRequest { name_prefix: String::new(), allow_stale: false },
        region_acceptances
    );
    let requests = all.into_iter().map(|it| CreateRegionAcceptanceRequest {
        name: it.name,
        description: it.description,
        accounts: it.accounts,
        buses: it.buses,
        max_events_per_second: it.max_events_per_second,
        event_pattern: it.event_pattern,
        ..CreateRegionAcceptanceRequest::default()
    });
    Ok(requests.map(|it| acceptance(it, None)).collect())
}

async fn write_link(
    client: &ApiClient,
    action: StepAction,
    link: &Definition,
    writing: &WriteArgs,
) -> Result<Vec<Warning>, Error> {
    let it: CreateRegionLinkRequest = link.request()?;
    Ok(match action {
        StepAction::Create => {
            let (request_id, validate_only) = (client.request_id(None)?, writing.validate_only);
            let response = client.write(CreateRegionLinkRequest { request_id, validate_only, ..it }).await?;
            with_unpaired(response.warnings, Direction::Outgoing, &link.name)
        }
        StepAction::Update => {
            let response = send_change!(
                *client,
                *writing,
                UpdateRegionLinkRequest {
                    name: it.name,
                    description: Some(it.description),
                    endpoints: it.endpoints,
                    accounts: it.accounts,
                    buses: if it.buses.is_empty() { vec![ALL.to_owned()] } else { it.buses },
                    max_events_per_second: Some(it.max_events_per_second),
                    max_event_age_seconds: Some(it.max_event_age_seconds),
                }
            );
            response.warnings
        }
        StepAction::Delete => send_change!(*client, *writing, DeleteRegionLinkRequest { name: it.name }).warnings,
    })
}

async fn write_acceptance(
    client: &ApiClient,
    action: StepAction,
    acceptance: &Definition,
    writing: &WriteArgs,
) -> Result<Vec<Warning>, Error> {
    let it: CreateRegionAcceptanceRequest = acceptance.request()?;
    Ok(match action {
        StepAction::Create => {
            let (request_id, validate_only) = (client.request_id(None)?, writing.validate_only);
            let response = client.write(CreateRegionAcceptanceRequest { request_id, validate_only, ..it }).await?;
            with_unpaired(response.warnings, Direction::Incoming, &acceptance.name)
        }
        StepAction::Update => {
            let response = send_change!(
                *client,
                *writing,
                UpdateRegionAcceptanceRequest {
                    name: it.name,
                    description: Some(it.description),
                    accounts: it.accounts,
                    buses: it.buses,
                    max_events_per_second: Some(it.max_events_per_second),
                    event_pattern: Some(it.event_pattern),
                }
            );
            response.warnings
        }
        StepAction::Delete => {
            send_change!(*client, *writing, DeleteRegionAcceptanceRequest { name: it.name });
            Vec::new()
        }
    })
}

fn with_unpaired(mut warnings: Vec<Warning>, direction: Direction, region: &str) -> Vec<Warning> {
    warnings.push(Warning {
        warning_code: "REGION_LINK_UNPAIRED".to_owned(),
        warning_message: format!("it starts unpaired: {}", pairing_step(direction, region)),
        ..Warning::default()
    });
    warnings
}
