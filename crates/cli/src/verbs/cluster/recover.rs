//! `bascule cluster recover`, which runs `basculed recover` on this machine and shows its report.

use std::ffi::OsString;

use clap::Args;

use bascule_api::admin::v1::{IncompleteGroup, RecoveryReport, ReplicaKind};
use bascule_cli_io::context::EnvLookup;
use bascule_cli_io::error::Error;
use bascule_cli_io::output::record::Record;
use bascule_cli_io::output::{CommandOutput, OutputBlock, whole_rows};
use bascule_model::uid::name_nodes;

use crate::verbs::CliOutcome;
use crate::verbs::cluster::offline::{Init, daemon_output};

const NEXT_STEPS: [&str; 5] = [
    "next (see docs/operate/recovery.md):",
    "  1. start this node, and wait for its new root key with `bascule cluster rotation status --wait 600`",
    "  2. save `keys.root` again, unless you have a recovery key, and create a backup",
    "  3. repeat recent changes, above all revocations, and have producers send recent events again",
    "  4. join new nodes; never start the removed ones",
];

/// The surviving node.
#[derive(Debug, Args)]
pub struct Recover {
    #[command(flatten)]
    node: Init,
    /// Recover instead of only showing what may be missing. The node must be stopped in both cases
    #[arg(long)]
    yes: bool,
}

/// Runs the dry run or the recovery.
///
/// # Errors
/// Fails if `basculed` cannot be run, refuses or fails.
pub fn run(it: &Recover, variable: &EnvLookup) -> Result<CliOutcome, Error> {
    let mut words = it.node.daemon_args("recover");
    words.extend(it.yes.then(|| OsString::from("--yes")));
    let output = daemon_output(&words, variable, &|why| Error::Recovery { why })?;
    let report: RecoveryReport = bascule_api::json::decode(&mut serde_json::Deserializer::from_slice(&output))
        .map_err(|_| Error::MissingResponseField { operation: "`basculed recover`", field: "report" })?;
    let (node, removed) = (report.node_id, name_nodes(report.removed_node_ids.iter().copied()));
    let (first, last) = if report.recovered {
        let next = OutputBlock::Block(NEXT_STEPS.map(str::to_owned).to_vec());
        (format!("node {node} is now the cluster's only member; removed permanently: {removed}"), next)
    } else {
        let next = OutputBlock::Line("nothing was changed: add `--yes` to proceed; this cannot be undone".to_owned());
        (format!("node {node} would become the cluster's only member; to be removed permanently: {removed}"), next)
    };
    let signer = report.signer_problem.as_ref().map(|why| {
        OutputBlock::Line(format!(
            "warning: {why}. A recovery without the signer puts the key of the new CA on this node \
             (docs/security/signer.md#after-a-restore-or-recovery)"
        ))
    });
    let groups = incomplete_groups(&report.groups);
    let parts = [OutputBlock::Line(first)].into_iter().chain(groups).chain(signer).chain([last]);
    Ok(CliOutcome::done(CommandOutput::new(parts.collect(), Record::of(&report))))
}

/// Shows what each group may lack, and what that means.
pub fn incomplete_groups(groups: &[IncompleteGroup]) -> Vec<OutputBlock> {
    let columns = [
        ("GROUP", "Name"),
        ("REPLICA", "Replica"),
        ("LAST WRITE", "LastWriteTime"),
        ("UNCONFIRMED", "UnconfirmedEntries"),
        ("ALSO ON", "OtherNodeIds"),
        ("MAY LACK", "MayLack"),
    ];
    let mut notes =
        vec!["unconfirmed log entries are kept, because their writes may have been acknowledged".to_owned()];
    if groups.iter().any(|group| group.id == 0) {
        notes.push("the control group holds resources, policies and revocations: later changes are undone".to_owned());
    }
    let is_lost = |group: &&IncompleteGroup| matches!(group.replica(), ReplicaKind::None | ReplicaKind::Former);
    let lost: Vec<&str> = groups.iter().filter(is_lost).map(|group| group.name.as_str()).collect();
    if !lost.is_empty() {
        notes.push(format!(
            "warning: the node has no current replica of {}: pending events, messages, dead letters and archived \
             events there are missing. Another node or an earlier backup may have more",
            lost.join(", ")
        ));
    }
    vec![whole_rows(&Record::all(groups), &columns), OutputBlock::Block(notes)]
}
