//! Finds log groups, their streams and their events.
//!
//! In: a view.
//! Out: resources, the shard group that holds all events of a log group, and the command for a new stream.
//! Never: a decision about permissions.

use std::sync::Arc;

use bascule_model::arn::Arn;
use bascule_model::uid::{GroupId, Uid};
use bascule_statemachine::codec;
use bascule_statemachine::codec::control::log_sources::{self, LogSource, LogSources};
use bascule_statemachine::codec::control::{PutResource, ResourceKey};
use bascule_statemachine::control::log_group::{KIND, STREAM_KIND};

use crate::group_selector::fixed_group;
use crate::limits::ACCOUNT_LOG_STREAMS_LIMIT_COUNT;
use crate::{Resource, View};

/// The stream that gets the events of log targets.
pub const TARGET_STREAM: &str = "events";
/// The stream that gets the records of delivery logs.
pub const DELIVERY_LOG_STREAM: &str = "delivery-log";
/// How far an event's time may be in the future. Readers rely on it to skip what was stored before their window.
pub const AHEAD_LIMIT_MS: u64 = 2 * 3_600_000;

/// Returns the log group that an ARN names, if it was created in this cluster.
#[must_use]
pub fn of_arn<'a>(view: &'a View, arn: &Arn) -> Option<&'a Arc<Resource>> {
    view.resource(KIND, view.account_here(arn)?, arn.log_group_name()?)
}

/// Returns what has written to a group, if that was created by its first write. An unreadable list gives a source
/// without an ARN, which denies every reader.
#[must_use]
pub fn sources(view: &View, group: &Resource) -> Option<Vec<LogSource>> {
    let list = view.resource(log_sources::KIND, group.account, &group.uid.0.to_string())?;
    Some(codec::decode::<LogSources>(&list.spec).map_or_else(|_| vec![LogSource::default()], |list| list.sources))
}

/// Returns the shard group that holds a log group's events. One order of all events lets readers page both ways.
#[must_use]
pub fn shard(view: &View, group: &Resource) -> Option<GroupId> {
    fixed_group(view.cluster.as_ref()?, group.account, group.uid, b"")
}

/// Returns a stream of a log group.
#[must_use]
pub fn stream<'a>(view: &'a View, group: &Resource, name: &str) -> Option<&'a Arc<Resource>> {
    view.resource(STREAM_KIND, group.account, &stream_key(group, name).name)
}

/// Returns the streams of a log group with their names, in order of name.
#[must_use]
pub fn streams<'a>(view: &'a View, group: &Resource) -> Vec<(&'a str, &'a Resource)> {
    let parent = group.uid.0.to_string();
    let all = view.children(STREAM_KIND, group.account, &parent);
    all.filter_map(|it| Some((it.name.split_once('/')?.1, &**it))).collect()
}

/// Returns the kind and name under which a stream is stored.
#[must_use]
pub fn stream_key(group: &Resource, name: &str) -> ResourceKey {
    ResourceKey { kind: STREAM_KIND.to_owned(), name: format!("{}/{name}", group.uid.0) }
}

/// Returns the command that creates a stream.
#[must_use]
pub fn new_stream(group: &Resource, name: &str) -> PutResource {
    let ResourceKey { kind, name } = stream_key(group, name);
    let references = vec![ResourceKey { kind: KIND.to_owned(), name: group.name.clone() }];
    PutResource {
        kind,
        name,
        references,
        create: true,
        limit: ACCOUNT_LOG_STREAMS_LIMIT_COUNT,
        ..PutResource::default()
    }
}

/// Returns what the events of a stream have in place of the hash of a match stamp. Their frames are bound to it.
#[must_use]
pub fn stream_tag(stream: Uid) -> [u8; 16] {
    u128::from(stream.0).to_be_bytes()
}
