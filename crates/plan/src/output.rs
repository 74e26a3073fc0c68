//! Output for `plan`, `apply` and `export`.

use std::path::PathBuf;

use bascule_cli_io::output::record::{Record, RecordValue};
use bascule_cli_io::output::{CommandOutput, OutputBlock, truncate_cell, warning};

use crate::Setup;
use crate::catalog::RESOURCE_TYPES;
use crate::plan::{ApplyPlan, ApplyStep, StepAction};

/// The result of a step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StepResult {
    /// The step is planned.
    Planned,
    /// The step is planned, but cannot be validated yet.
    Unchecked(String),
    /// The step was applied.
    Done,
    /// The cluster refused the step, during validation or when applying it.
    Refused(String),
    /// The command stopped before this step.
    NotDone,
}

/// Shows the steps of a plan with their results and warnings.
pub fn steps(plan: &ApplyPlan, statuses: &[StepResult], warnings: &[Vec<String>]) -> CommandOutput {
    let none = Vec::new();
    let warnings_of = |at: usize| warnings.get(at).unwrap_or(&none);
    let record = |(at, (step, status)): (usize, (&ApplyStep, &StepResult))| {
        let action = match step.action {
            StepAction::Create => "create",
            StepAction::Update => "update",
            StepAction::Delete => "delete",
        };
        let (state, note) = match status {
            StepResult::Planned => ("planned", ""),
            StepResult::Unchecked(why) => ("planned", why.as_str()),
            StepResult::Done => ("done", ""),
            StepResult::Refused(why) => ("refused", why.as_str()),
            StepResult::NotDone => ("not done", ""),
        };
        Record::new()
            .text("Action", action)
            .text("Kind", step.thing.kind())
            .text("Name", &step.thing.name())
            .texts("Changes", &step.changes)
            .text("State", state)
            .text("Note", note)
            .texts("Warnings", warnings_of(at))
            .texts("WeakensProtection", &step.weakens)
    };
    let records = plan.steps.iter().zip(statuses).enumerate().map(record).collect();
    let columns = [
        ("ACTION", "Action"),
        ("KIND", "Kind"),
        ("NAME", "Name"),
        ("CHANGES", "Changes"),
        ("STATE", "State"),
        ("NOTE", "Note"),
    ];
    let mut view = CommandOutput::list("Steps", records, &columns, &[], "nothing to do");
    // Print warnings as separate lines, because a table would truncate them.
    for (at, step) in plan.steps.iter().enumerate() {
        for text in warnings_of(at) {
            let text = format!("{} `{}`: {text}", step.thing.kind(), step.thing.name());
            view.add(OutputBlock::Line(warning::line(&text)));
        }
    }
    for step in &plan.steps {
        for text in &step.weakens {
            let text = format!("weakens protection: {} `{}`: {text}", step.thing.kind(), step.thing.name());
            view.add(OutputBlock::Line(text));
        }
    }
    add_totals(&mut view, plan, statuses);
    view
}

/// Repeats the refusals that the table truncates, because their end says what to do.
pub fn add_long_refusals(view: &mut CommandOutput, plan: &ApplyPlan, statuses: &[StepResult]) {
    for (step, status) in plan.steps.iter().zip(statuses) {
        if let StepResult::Refused(why) = status
            && truncate_cell(why) != *why
        {
            view.add(OutputBlock::Line(format!("refused: {} `{}`: {why}", step.thing.kind(), step.thing.name())));
        }
    }
}

fn add_totals(view: &mut CommandOutput, plan: &ApplyPlan, statuses: &[StepResult]) {
    let count = |action: StepAction| plan.steps.iter().filter(|step| step.action == action).count();
    let (create, update, delete) = (count(StepAction::Create), count(StepAction::Update), count(StepAction::Delete));
    let weakening = plan.steps.iter().filter(|step| !step.weakens.is_empty()).count();
    if !plan.steps.is_empty() {
        let totals = match statuses.iter().any(|status| matches!(status, StepResult::Done | StepResult::NotDone)) {
            false => format!("{create} to create, {update} to update, {delete} to delete"),
            true => {
                let done = statuses.iter().filter(|status| **status == StepResult::Done).count();
                format!("{done} of {} steps done", plan.steps.len())
            }
        };
        view.add(OutputBlock::Line(match weakening {
            0 => totals,
            _ => format!("{totals}; steps that weaken protection: {weakening}"),
        }));
    }
    if plan.left_alone_count > 0 {
        view.add(OutputBlock::Line(format!(
            "resources kept that are not in the folder: {}; use `--prune` to delete them",
            plan.left_alone_count
        )));
    }
    let referred: Vec<String> = plan.referred.iter().map(|(kind, name)| format!("{kind} `{name}`")).collect();
    if !referred.is_empty() {
        view.add(OutputBlock::Line(format!("kept because they are still in use: {}", referred.join(", "))));
    }
    view.json = std::mem::take(&mut view.json)
        .number("CreateCount", create as u64)
        .number("UpdateCount", update as u64)
        .number("DeleteCount", delete as u64)
        .number("LeftAloneCount", plan.left_alone_count as u64)
        .number("WeakeningCount", weakening as u64)
        .texts("KeptReferences", &referred);
}

/// Shows the resource counts and files of an export.
pub fn exported(setup: &Setup, paths: &[PathBuf]) -> CommandOutput {
    let rules = setup.buses.values().map(|bus| bus.rules.len()).sum::<usize>();
    let mut text = format!(
        "buses: {}, rules: {rules}, queues: {}, connections: {}",
        setup.buses.len(),
        setup.queues.len(),
        setup.connections.len()
    );
    for kind in RESOURCE_TYPES {
        let count = setup.generic.count(kind);
        if count > 0 || !kind.is_optional {
            text += &format!(", {}: {count}", kind.plural);
        }
    }
    let files: Vec<String> = paths.iter().map(|path| path.to_string_lossy().into_owned()).collect();
    let mut parts = vec![OutputBlock::Line(text)];
    parts.extend(files.iter().map(|file| OutputBlock::Line(file.clone())));
    let mut secrets: Vec<RecordValue> = setup
        .connections
        .values()
        .flat_map(|connection| {
            let mut connection = connection.clone();
            let names = connection.secrets_mut().into_iter().filter_map(|(_, reference)| reference.variable());
            names.map(RecordValue::Text).collect::<Vec<_>>()
        })
        .collect();
    let generic = RESOURCE_TYPES.iter().flat_map(|kind| setup.generic.of(kind)).flat_map(|it| &it.secrets);
    secrets.extend(generic.filter_map(|(_, reference)| reference.variable()).map(RecordValue::Text));
    if !secrets.is_empty() {
        let names: Vec<String> = secrets.iter().map(ToString::to_string).collect();
        parts
            .push(OutputBlock::Line(format!("secrets are not exported; `apply` takes them from {}", names.join(", "))));
    }
    CommandOutput::new(parts, Record::new().texts("Files", &files).list("SecretVariables", secrets))
}
