//! Output for the rotation of the cluster's keys.

use bascule_api::admin::v1::{AwaitedNode, DescribeRotationResponse, ExposedKeys, RotationStep};

use crate::output::record::Record;
use crate::output::{CommandOutput, OutputBlock, whole_rows};

/// The progress, the keys in use, and what the operator should do next.
pub fn status(status: &DescribeRotationResponse) -> CommandOutput {
    let columns = [("CA", "Subject"), ("ACTIVE", "Active"), ("EXPIRES", "ExpirationTime")];
    let mut parts = vec![OutputBlock::Block(progress(status)), whole_rows(&Record::all(&status.authorities), &columns)];
    let mut lines = vec![format!(
        "root key {}: your saved copy of `keys.root` must contain this id, unless you have a recovery key",
        status.root_key_id
    )];
    if status.signer.is_some() || status.authorities.iter().any(|it| it.signer.is_some()) {
        lines.extend(status.authorities.iter().map(|it| match it.signer.as_ref().zip(it.signer_key.as_ref()) {
            Some((signer, key)) => format!("the key of `{}` is at the signer `{signer}`: {key}", it.subject),
            None => format!("the key of `{}` is on the nodes", it.subject),
        }));
    }
    let changes_key = status.remaining_steps().any(|step| step == RotationStep::ActivateRootKey);
    if changes_key || !status.leaving_node_ids.is_empty() {
        lines
            .push("this key is about to be replaced: save `keys.root` again when the rotation has finished".to_owned());
    }
    if status.accepts_old_keys && !status.in_progress {
        lines.push("certificates and sessions that were issued under earlier keys are still accepted".to_owned());
        lines.extend(status.old_clients.iter().map(|client| format!("  needs a new certificate: {client}")));
        lines.push("to end that, run `bascule cluster rotation retire` (docs/operate/rotation.md)".to_owned());
    }
    lines.extend(status.exposed_keys.iter().flat_map(exposure));
    if status.records_first_use() {
        let line = "certificates from before the upgrade are recorded at their first use: when `bascule certificate \
                    issued` lists all your clients, run `bascule certificate close-window`";
        lines.push(line.to_owned());
    }
    parts.push(OutputBlock::Block(lines));
    CommandOutput::new(parts, Record::with_empty_lists(status))
}

fn exposure(exposed: &ExposedKeys) -> Vec<String> {
    let deadline = Record::of(exposed).get("RetirementTime").map(ToString::to_string).unwrap_or_default();
    let mut lines = vec![
        "a removed node has the earlier keys, so they count only for certificates and sessions on record".to_owned(),
        format!("the cluster retires them at {deadline}, unless you run `bascule cluster rotation postpone`"),
    ];
    if !exposed.postponement_reason.is_empty() {
        lines.push(format!("  postponed because: {}", exposed.postponement_reason.escape_debug()));
    }
    lines.extend(exposed.exposed_certificates.iter().map(|serial| {
        format!(
            "a removed node has the key of an operator certificate that is still accepted: get another with `basculed \
             issue --operator`, then run `bascule certificate revoke {serial}`"
        )
    }));
    lines
}

/// The current step and the nodes that it waits for.
pub fn progress(status: &DescribeRotationResponse) -> Vec<String> {
    let leaving = status.leaving_node_ids.iter();
    let leaving = leaving.map(|id| format!("node {id} is still being removed; the keys are rotated when it is gone"));
    let Some(step) = status.remaining_steps().next() else {
        if status.in_progress {
            return leaving.collect();
        }
        return vec![match Record::of(status).get("FinishTime") {
            Some(time) => format!("the last rotation finished at {time}"),
            None => "no rotation has been started".to_owned(),
        }];
    };
    let nodes: Vec<String> = status.awaited_nodes.iter().map(|node| format!("node {}", node.node_id)).collect();
    let waiting = if nodes.is_empty() { String::new() } else { format!(": waiting for {}", nodes.join(", ")) };
    let head = format!("{} (steps left: {}){waiting}", describe(step), status.remaining_steps.len());
    let problems = status.awaited_nodes.iter().filter(|node| !node.problem.is_empty());
    let problems = problems.map(|AwaitedNode { node_id, problem }| format!("  node {node_id}: {problem}"));
    std::iter::once(head).chain(problems).chain(leaving).collect()
}

const fn describe(step: RotationStep) -> &'static str {
    match step {
        RotationStep::Unspecified => "rotating",
        RotationStep::DistributeAuthority => "distributing the new CA",
        RotationStep::IssueCertificates => "issuing node certificates",
        RotationStep::Reconnect => "reconnecting the nodes",
        RotationStep::RestrictPeers => "ending trust in earlier CAs between nodes",
        RotationStep::DistributeRootKey => "distributing the new root key",
        RotationStep::ActivateRootKey => "activating the new root key",
        RotationStep::ReplaceDataKeys => "replacing data keys",
        RotationStep::EraseTransferFiles => "erasing temporary key files",
        RotationStep::DestroyRootKeys => "destroying old root keys",
        RotationStep::Retire => "retiring old keys",
    }
}
