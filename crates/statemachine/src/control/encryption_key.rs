//! Applies the state changes of customer-managed keys, which are stored as generic resources and never deleted.
//! The record of a destroyed key stays, which tells permanent loss from an outage.

use bascule_model::cause::Cause;
use bascule_model::fault::{Fault, Kind};
use bascule_model::limits::RESOURCE_POLICY_LIMIT_CHARS;

use crate::codec;
use crate::codec::control::keys::{ChangeKey, DestructionProgress, KIND, KeyChange, KeySpec, KeyState, PastRotation};
use crate::codec::control::rows::ResourceRow;
use crate::control::command_context::{CommandAbort, CommandContext};
use crate::control::reply::CommandSuccess;
use crate::control::state::resource_key;
use crate::control::{Error, document};
use crate::level::Feature;

/// Maximum versions of a key. Each is a separate key at the provider.
const VERSIONS_LIMIT_COUNT: usize = 100;
const DAY_MS: u64 = 86_400_000;

pub(super) fn change(ctx: &mut CommandContext<'_, '_>, command: &ChangeKey) -> Result<CommandSuccess, CommandAbort> {
    let change = command.change.as_ref().ok_or(Error::NewerCommand)?;
    let name = format!("{KIND}/{}", command.name);
    let row: Option<ResourceRow> = ctx.get(&resource_key(ctx.account, KIND, &command.name))?;
    let mut row = row.ok_or_else(|| Fault::not_found(Kind::Resource, &name))?;
    let mut spec: KeySpec = codec::decode(&row.spec).map_err(|_| Fault::invalid("key", "it is malformed", &name))?;
    if let Some(advice) = obstacle(&spec, change, ctx.now_ms) {
        let reason = format!("is {}: {advice}", spec.state().word());
        let needs_key = matches!(change, KeyChange::Rotate(_) | KeyChange::RotateIfDue(_) | KeyChange::SetRotation(_));
        let cause = (needs_key && spec.state() == KeyState::Disabled).then_some(Cause::KeyDisabled);
        return Err(Fault::invalid_state(Kind::Resource, name, reason).because(cause).into());
    }
    let is_automatic = matches!(change, KeyChange::RotateIfDue(_));
    if is_automatic && !spec.is_rotation_due(ctx.now_ms) {
        return Err(Fault::ConcurrentModification { kind: Kind::Resource, name }.into());
    }
    apply(&mut spec, change, ctx.now_ms);
    if ctx.has(Feature::KeyRotation) && (is_automatic || matches!(change, KeyChange::Rotate(_))) {
        spec.rotations.push(PastRotation { time_ms: ctx.now_ms, is_automatic });
    }
    if spec.versions.len() > VERSIONS_LIMIT_COUNT {
        return Err(Fault::limit("versions of a key", spec.versions.len() as u64, VERSIONS_LIMIT_COUNT as u64).into());
    }
    if let KeyChange::Update(settings) = change
        && let Some(policy) = &settings.policy
    {
        if !policy.is_empty() {
            document::check_whole("Policy", policy, "characters of a resource policy", RESOURCE_POLICY_LIMIT_CHARS)?;
        }
        row.policy.clone_from(policy);
    }
    let uid = row.uid;
    ctx.put(ResourceRow { spec: codec::encode(&spec), changed_ms: ctx.now_ms, changed_at: ctx.index.0, ..row });
    Ok(CommandSuccess::for_uid(uid))
}

/// Explains why the key's state does not allow the change.
///
/// INVARIANT CO-15: once a key's destruction has started, it never becomes usable again and gains no version.
fn obstacle(spec: &KeySpec, change: &KeyChange, now_ms: u64) -> Option<&'static str> {
    use KeyChange::{
        CancelDeletion, Destroy, Progress, Rotate, RotateIfDue, ScheduleDeletion, SetEnabled, SetRotation, Update,
    };
    use KeyState::{Destroyed, Destroying, Disabled, Enabled, PendingDeletion};
    match (change, spec.state()) {
        (Update(_), _) | (Destroy(_), Destroying | Destroyed) | (Progress(_), Destroying) => None,
        (_, Destroying | Destroyed) => Some("this cannot be undone, so create a new key"),
        (Progress(_), _) => Some("its destruction has not started"),
        (Destroy(when), state) if when.only_if_due => {
            (state != PendingDeletion || now_ms < spec.deletion_ms).then_some("its deletion is not due")
        }
        (Destroy(_), Enabled) => Some("disable it first, and check that nothing needs it any more"),
        (Destroy(_), _) | (CancelDeletion(()), PendingDeletion) => None,
        (CancelDeletion(()), _) => Some("there is no deletion to cancel"),
        (_, PendingDeletion) => Some("cancel the deletion first"),
        (Rotate(_) | RotateIfDue(_) | SetRotation(_), Disabled) => Some("enable it first"),
        (Rotate(_) | RotateIfDue(_) | SetRotation(_) | SetEnabled(_) | ScheduleDeletion(_), _) => None,
    }
}

fn apply(spec: &mut KeySpec, change: &KeyChange, now_ms: u64) {
    match change {
        KeyChange::Update(settings) => {
            if let Some(description) = &settings.description {
                spec.description.clone_from(description);
            }
            spec.cache_s = settings.cache_s.unwrap_or(spec.cache_s);
        }
        KeyChange::Rotate(reference) => {
            spec.versions.push(reference.clone());
            spec.rotated_ms = now_ms;
        }
        KeyChange::RotateIfDue(reference) => {
            apply(spec, &KeyChange::Rotate(reference.clone()), now_ms);
            spec.next_rotation_ms = now_ms.saturating_add(u64::from(spec.rotation_days) * DAY_MS);
        }
        KeyChange::SetRotation(0) => (spec.rotation_days, spec.next_rotation_ms) = (0, 0),
        KeyChange::SetRotation(days) => {
            // A period that has begun keeps its start, so that repeating the call postpones nothing.
            let began_ms = match spec.rotation_days {
                0 => now_ms,
                old => spec.next_rotation_ms.saturating_sub(u64::from(old) * DAY_MS),
            };
            spec.rotation_days = *days;
            spec.next_rotation_ms = began_ms.saturating_add(u64::from(*days) * DAY_MS);
        }
        KeyChange::SetEnabled(true) => spec.set_state(KeyState::Enabled),
        KeyChange::SetEnabled(false) | KeyChange::CancelDeletion(()) => {
            spec.set_state(KeyState::Disabled);
            spec.deletion_ms = 0;
        }
        KeyChange::ScheduleDeletion(wait_ms) => {
            spec.set_state(KeyState::PendingDeletion);
            spec.deletion_ms = now_ms.saturating_add(*wait_ms);
        }
        KeyChange::Destroy(destroy) if spec.state().is_final() => spec.accept_missing |= destroy.accept_missing,
        KeyChange::Destroy(destroy) => {
            spec.accept_missing = destroy.accept_missing;
            spec.set_state(KeyState::Destroying);
            spec.deletion_ms = now_ms;
        }
        KeyChange::Progress(progress) if progress.unconfirmed.is_empty() && progress.error.is_empty() => {
            spec.set_state(KeyState::Destroyed);
            spec.progress = None;
        }
        KeyChange::Progress(progress) => {
            // A new leader may not have seen its predecessor's last report.
            let mut destroyed = spec.progress.take().unwrap_or_default().destroyed;
            destroyed.extend(&progress.destroyed);
            destroyed.sort_unstable();
            destroyed.dedup();
            spec.progress = Some(DestructionProgress { destroyed, ..progress.clone() });
        }
    }
}

/// Cancels a key's scheduled deletion in a restored cluster, because the original may have cancelled it since the
/// backup. Other resources are returned unchanged.
#[must_use]
pub fn restored(row: ResourceRow) -> ResourceRow {
    match codec::decode::<KeySpec>(&row.spec) {
        Ok(mut spec) if row.kind == KIND && spec.state() == KeyState::PendingDeletion => {
            apply(&mut spec, &KeyChange::CancelDeletion(()), 0);
            ResourceRow { spec: codec::encode(&spec), ..row }
        }
        _ => row,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::control::keys::{Destroy, KeySettings};

    #[test]
    fn each_state_allows_only_its_changes() {
        use KeyState::{Destroyed, Destroying, Disabled, Enabled, PendingDeletion};
        let states = [Enabled, Disabled, PendingDeletion, Destroying, Destroyed];
        let destroy = |only_if_due| KeyChange::Destroy(Destroy { only_if_due, accept_missing: false });
        let waiting = DestructionProgress { unconfirmed: vec![3], ..DestructionProgress::default() };
        // The position of the resulting state for each of `states`, or `-` for a refusal. Deletion is due at 10.
        for (change, now_ms, expected) in [
            (KeyChange::Update(KeySettings::default()), 0, "01234"),
            (KeyChange::Rotate("r".to_owned()), 0, "0----"),
            (KeyChange::SetRotation(90), 0, "0----"),
            (KeyChange::RotateIfDue("r".to_owned()), 0, "0----"),
            (KeyChange::SetEnabled(true), 0, "00---"),
            (KeyChange::SetEnabled(false), 0, "11---"),
            (KeyChange::ScheduleDeletion(5), 0, "22---"),
            (KeyChange::CancelDeletion(()), 0, "--1--"),
            (destroy(false), 0, "-3334"),
            (destroy(true), 9, "---34"),
            (destroy(true), 10, "--334"),
            (KeyChange::Progress(waiting), 0, "---3-"),
            (KeyChange::Progress(DestructionProgress::default()), 0, "---4-"),
        ] {
            let found = states.map(|state| {
                let mut spec = KeySpec { state: state.into(), deletion_ms: 10, ..KeySpec::default() };
                if obstacle(&spec, &change, now_ms).is_some() {
                    return "-".to_owned();
                }
                apply(&mut spec, &change, now_ms);
                states.iter().position(|state| *state == spec.state()).unwrap().to_string()
            });
            assert_eq!(found.concat(), expected, "{change:?}");
        }
    }

    #[test]
    fn only_an_automatic_rotation_starts_a_new_period() {
        let mut spec = KeySpec::default();
        for (day, change, next_day) in [
            (1, KeyChange::SetRotation(100), 101),
            (50, KeyChange::SetRotation(100), 101),
            (60, KeyChange::Rotate("a".to_owned()), 101),
            (70, KeyChange::SetRotation(90), 91),
            (300, KeyChange::RotateIfDue("b".to_owned()), 390),
            (301, KeyChange::SetRotation(0), 0),
        ] {
            apply(&mut spec, &change, day * DAY_MS);
            assert_eq!(spec.next_rotation_ms, next_day * DAY_MS, "{change:?} on day {day}");
        }
        assert_eq!(spec.versions, ["a", "b"]);
    }

    #[test]
    fn a_restore_cancels_a_scheduled_deletion_but_not_a_destruction() {
        let row = |state: KeyState| {
            let spec = codec::encode(&KeySpec { state: state.into(), ..KeySpec::default() });
            ResourceRow { kind: KIND.to_owned(), spec, ..ResourceRow::default() }
        };
        assert_eq!(restored(row(KeyState::PendingDeletion)), row(KeyState::Disabled));
        assert_eq!(restored(row(KeyState::Destroying)), row(KeyState::Destroying));
    }
}
