//! Writes a pipe in the shapes of the responses.

use serde_json::{Value, json};

use bascule_api::v1::{Pipe, PipeState};
use bascule_model::arn::Scope;

use super::{sources, targets};
use crate::limits::STATE_REASON_LIMIT_CHARS;
use crate::rest::{compact, seconds};

/// Removes an object's members that are null or empty. Terraform takes an empty block for a change.
pub(super) fn present(object: Value) -> Value {
    let mut object = compact(object);
    if let Some(members) = object.as_object_mut() {
        members.retain(|_, value| *value != json!({}) && *value != json!([]));
    }
    object
}

pub(super) fn state_name(pipe: &Pipe) -> &'static str {
    if pipe.desired_state() == PipeState::Stopped { "STOPPED" } else { "RUNNING" }
}

/// The response to a change.
pub(super) fn state(pipe: &Pipe) -> Value {
    present(json!({
        "Arn": pipe.arn,
        "Name": pipe.name,
        "DesiredState": state_name(pipe),
        "CurrentState": state_name(pipe),
        "CreationTime": seconds(pipe.creation_time),
        "LastModifiedTime": seconds(pipe.last_modified_time),
    }))
}

/// The pipe is already gone, but AWS has no current state for that.
pub(super) fn deleted(scope: &Scope, name: &str) -> Value {
    let arn = format!("arn:{}:pipes:{}:{}:pipe/{name}", scope.partition(), scope.region(), scope.account());
    json!({ "Arn": arn, "Name": name, "DesiredState": "DELETED", "CurrentState": "DELETING" })
}

pub(super) fn summary(pipe: &Pipe) -> Value {
    let mut shown = state(pipe);
    shown["Source"] = json!(pipe.source);
    shown["Enrichment"] = json!(pipe.enrichment);
    shown["Target"] = json!(pipe.target);
    present(shown)
}

pub(super) fn described(pipe: &Pipe, problem: &str) -> Value {
    let mut shown = summary(pipe);
    shown["Description"] = json!(pipe.description);
    shown["StateReason"] = json!(String::from_iter(problem.chars().take(STATE_REASON_LIMIT_CHARS)));
    shown["RoleArn"] = json!(pipe.role_arn);
    shown["Tags"] = json!(pipe.tags);
    shown["SourceParameters"] = sources::shown(pipe);
    shown["EnrichmentParameters"] = targets::shown_enrichment(pipe);
    shown["TargetParameters"] = targets::shown_target(pipe);
    present(shown)
}
