//! Handles API destinations below feature level 1, where they have their own table and commands. Raising the level
//! converts them to generic resources; views always present them in that form.

use bytes::Bytes;
use prost::Message;

use bascule_model::fault::{Fault, Kind};

use crate::codec::control as wire;
use crate::codec::control::ResourceKey;
use crate::codec::control::rows::{ConnectionRow, DestinationRow, Reference, ResourceRow};
use crate::control::desk::{Desk, Stop, named, room};
use crate::control::reply::Done;
use crate::control::resource;
use crate::register::Table;

/// The generic resource kind of API destinations.
pub const KIND: &str = "api-destination";

/// HTTP methods, indexed by their number in the public API.
const METHODS: [&str; 8] = ["", "POST", "GET", "HEAD", "OPTIONS", "PUT", "PATCH", "DELETE"];

/// Mirrors the public API's request to create an API destination, with the same field numbers.
#[derive(Clone, PartialEq, Eq, Message)]
struct Spec {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "2")]
    description: String,
    #[prost(string, tag = "3")]
    connection_arn: String,
    #[prost(string, tag = "4")]
    invocation_endpoint: String,
    #[prost(int32, tag = "5")]
    http_method: i32,
    #[prost(uint32, tag = "6")]
    invocation_rate_limit_per_second: u32,
}

/// Converts the row to a generic resource, using the cluster's `partition` and `region`.
#[must_use]
pub fn as_resource(row: &DestinationRow, partition: &str, region: &str) -> ResourceRow {
    let destination = row.destination.clone().unwrap_or_default();
    let method = METHODS.iter().position(|method| *method == destination.method).unwrap_or_default();
    let connection = destination.connection;
    let spec = Spec {
        name: destination.name.clone(),
        description: destination.description,
        connection_arn: format!("arn:{partition}:events:{region}:{:012}:connection/{connection}", row.account),
        invocation_endpoint: destination.endpoint,
        http_method: i32::try_from(method).unwrap_or_default(),
        invocation_rate_limit_per_second: destination.rate_per_second,
    };
    let key = ResourceKey { kind: resource::CONNECTION.to_owned(), name: connection };
    ResourceRow {
        uid: row.uid,
        account: row.account,
        kind: KIND.to_owned(),
        name: destination.name,
        spec: Bytes::from(spec.encode_to_vec()),
        references: vec![Reference { key: Some(key), uid: row.connection_uid }],
        tags: Vec::new(),
        policy: String::new(),
        created_ms: row.created_ms,
        changed_ms: row.changed_ms,
        changed_at: row.changed_at,
    }
}

/// Returns the equivalent command for feature level 0, or `None` if there is none.
#[must_use]
pub fn before_level_1(kind: &wire::Kind) -> Option<wire::Kind> {
    match kind {
        wire::Kind::PutResource(put) if put.kind == KIND && put.tags.is_empty() && put.policy.is_empty() => {
            let spec = Spec::decode(put.spec.clone()).ok()?;
            let method = METHODS.get(usize::try_from(spec.http_method).ok()?)?;
            let connection = put.references.first()?.name.clone();
            let whole = wire::Destination {
                name: put.name.clone(),
                description: spec.description,
                connection,
                endpoint: spec.invocation_endpoint,
                method: (*method).to_owned(),
                rate_per_second: spec.invocation_rate_limit_per_second,
            };
            Some(if put.create {
                wire::Kind::CreateDestination(whole)
            } else {
                wire::Kind::UpdateDestination(all(whole))
            })
        }
        wire::Kind::DeleteResource(key) if key.kind == KIND => {
            Some(wire::Kind::DeleteDestination(wire::Named { name: key.name.clone() }))
        }
        _ => None,
    }
}

fn all(destination: wire::Destination) -> wire::UpdateDestination {
    wire::UpdateDestination {
        name: destination.name,
        description: Some(destination.description),
        connection: Some(destination.connection),
        endpoint: Some(destination.endpoint),
        method: Some(destination.method),
        rate_per_second: Some(destination.rate_per_second),
    }
}

/// Moves every API destination to the table of resources.
pub(super) fn move_all(desk: &mut Desk<'_, '_>) -> Result<(), Stop> {
    let account = desk.account;
    for row in desk.list::<DestinationRow>(Table::Destinations)? {
        let moved = as_resource(&row, &desk.meta.partition, &desk.meta.region);
        desk.delete(&row, Kind::Destination, row.uid);
        desk.put(moved);
        // The counters are selected by the context's account.
        desk.account = row.account;
        desk.counts().destinations -= 1;
        *resource::count(desk, KIND) += 1;
    }
    desk.account = account;
    Ok(())
}

/// Rejects a level 0 command that was committed after the level was raised. The caller retries it.
fn unless_moved(desk: &Desk<'_, '_>, name: &str) -> Result<(), Stop> {
    if desk.level() == 0 {
        return Ok(());
    }
    Err(Fault::ConcurrentModification { kind: Kind::Destination, name: name.to_owned() }.into())
}

pub(super) fn create(desk: &mut Desk<'_, '_>, destination: &wire::Destination) -> Result<Done, Stop> {
    unless_moved(desk, &destination.name)?;
    if desk.get::<DestinationRow>(&named(Table::Destinations, desk.account, &destination.name))?.is_some() {
        return Err(Fault::already_exists(Kind::Destination, &destination.name).into());
    }
    let connection: ConnectionRow = desk.need(Table::Connections, Kind::Connection, &destination.connection)?;
    let max = desk.quotas().account_destinations;
    room("api destinations per account", desk.counts().destinations, max)?;
    let uid = desk.mint()?;
    desk.counts().destinations += 1;
    desk.put(DestinationRow {
        uid,
        account: desk.account,
        destination: Some(destination.clone()),
        connection_uid: connection.uid,
        created_ms: desk.now_ms,
        changed_ms: desk.now_ms,
        changed_at: desk.index.0,
    });
    Ok(Done::about(uid))
}

pub(super) fn update(desk: &mut Desk<'_, '_>, update: &wire::UpdateDestination) -> Result<Done, Stop> {
    let mut row = need(desk, &update.name)?;
    let mut destination = row.destination.take().unwrap_or_default();
    if let Some(name) = &update.connection {
        let connection: ConnectionRow = desk.need(Table::Connections, Kind::Connection, name)?;
        row.connection_uid = connection.uid;
        destination.connection.clone_from(name);
    }
    if let Some(description) = &update.description {
        destination.description.clone_from(description);
    }
    if let Some(endpoint) = &update.endpoint {
        destination.endpoint.clone_from(endpoint);
    }
    if let Some(method) = &update.method {
        destination.method.clone_from(method);
    }
    if let Some(rate_per_second) = update.rate_per_second {
        destination.rate_per_second = rate_per_second;
    }
    row.destination = Some(destination);
    row.changed_ms = desk.now_ms;
    row.changed_at = desk.index.0;
    let uid = row.uid;
    desk.put(row);
    Ok(Done::about(uid))
}

pub(super) fn delete(desk: &mut Desk<'_, '_>, name: &str) -> Result<Done, Stop> {
    let row = need(desk, name)?;
    desk.delete(&row, Kind::Destination, row.uid);
    desk.counts().destinations -= 1;
    Ok(Done::about(row.uid))
}

fn need(desk: &Desk<'_, '_>, name: &str) -> Result<DestinationRow, Stop> {
    unless_moved(desk, name)?;
    let row: DestinationRow = desk.need(Table::Destinations, Kind::Destination, name)?;
    desk.unless_changed(Kind::Destination, name, row.changed_at)?;
    Ok(row)
}
