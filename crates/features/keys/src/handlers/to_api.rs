//! Converts keys for responses.

use bascule_api::status::Refusal;
use bascule_api::time::timestamp;
use bascule_api::v1;
use bascule_ingress::services::Services;
use bascule_model::time::Millis;
use bascule_routing::keys::usage;
use bascule_statemachine::codec::control::keys::{KIND, KeyState};
use bascule_view::{EncryptionKey, View};

/// Maximum number of resources that a response lists as users of a key.
const USED_BY_LIMIT_COUNT: usize = 1_000;

/// Converts a key for a listing.
pub(super) fn summary(view: &View, key: &EncryptionKey) -> Result<v1::EncryptionKey, Refusal> {
    let spec = &key.spec;
    let state = match spec.state() {
        KeyState::Enabled => v1::KeyState::Enabled,
        KeyState::Disabled => v1::KeyState::Disabled,
        KeyState::PendingDeletion => v1::KeyState::PendingDeletion,
        KeyState::Destroying => v1::KeyState::Destroying,
        KeyState::Destroyed => v1::KeyState::Destroyed,
    };
    let progress = spec.progress.clone().unwrap_or_default();
    let state_reason = if progress.error.is_empty() && !progress.unconfirmed.is_empty() {
        let nodes: Vec<String> = progress.unconfirmed.iter().map(|node| format!("node {node}")).collect();
        format!("not confirmed by {}; start each such node, or erase its disk and remove it", nodes.join(", "))
    } else {
        progress.error
    };
    let time = |ms: u64| (ms != 0).then(|| timestamp(Millis(ms)));
    Ok(v1::EncryptionKey {
        name: key.name.clone(),
        arn: key.arn(&Services::cluster(view)?.scope),
        state: state.into(),
        state_reason,
        unconfirmed_nodes: progress.unconfirmed,
        provider: spec.provider.clone(),
        version: key.version(),
        cache_seconds: spec.cache_s,
        description: spec.description.clone(),
        policy: String::new(),
        used_by: Vec::new(),
        creation_time: view.resource(KIND, key.account, &key.name).map(|resource| timestamp(resource.created)),
        last_rotation_time: time(spec.rotated_ms),
        deletion_time: time(spec.deletion_ms),
        rotation_period_in_days: spec.rotation_days,
        next_rotation_time: time(spec.next_rotation_ms).filter(|_| !spec.state().is_final()),
        rotations: Vec::new(),
        usage: None,
    })
}

/// Converts a key with its policy, its users and its rotations.
pub(super) fn details(view: &View, key: &EncryptionKey) -> Result<v1::EncryptionKey, Refusal> {
    let usage = key_usage(view, key)?;
    let owners = usage.dependents.iter().filter(|it| it.data_key_count > 0);
    let used_by = owners.map(|it| it.arn.clone()).collect();
    let rotations = key.spec.rotations.iter().map(|past| v1::KeyRotation {
        rotation_time: Some(timestamp(Millis(past.time_ms))),
        automatic: past.is_automatic,
    });
    Ok(v1::EncryptionKey {
        rotations: rotations.collect(),
        policy: view.resource(KIND, key.account, &key.name).map(|it| it.document.clone()).unwrap_or_default(),
        used_by,
        usage: Some(usage),
        ..summary(view, key)?
    })
}

/// Converts what needs a key.
pub(super) fn key_usage(view: &View, key: &EncryptionKey) -> Result<v1::KeyUsage, Refusal> {
    let found = usage::of(view, &Services::cluster(view)?.scope, key);
    let dependent_count = count(found.dependents.len());
    let dependents = found.dependents.into_iter().take(USED_BY_LIMIT_COUNT).map(|it| v1::KeyDependent {
        arn: it.arn,
        source_arn: it.source_arn,
        current_key: it.current_key,
        data_key_count: it.data_key_count,
    });
    Ok(v1::KeyUsage {
        data_key_count: found.data_key_count,
        dependents: dependents.collect(),
        dependent_count,
        deleted_resource_count: found.deleted_count,
    })
}

pub(super) fn count(length: usize) -> u32 {
    u32::try_from(length).unwrap_or(u32::MAX)
}
