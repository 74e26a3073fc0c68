//! Output for `plan`, `apply` and `export`.

use std::path::PathBuf;

use crate::folder::Setup;
use crate::folder::differ::{Action, Plan, Step};
use crate::output::record::{Item, Record};
use crate::output::{Part, View, warning};

/// The result of a step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fate {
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
pub fn steps(plan: &Plan, fates: &[Fate], warnings: &[Vec<String>]) -> View {
    let none = Vec::new();
    let warnings_of = |at: usize| warnings.get(at).unwrap_or(&none);
    let record = |(at, (step, fate)): (usize, (&Step, &Fate))| {
        let action = match step.action {
            Action::Create => "create",
            Action::Update => "update",
            Action::Delete => "delete",
        };
        let (state, note) = match fate {
            Fate::Planned => ("planned", ""),
            Fate::Unchecked(why) => ("planned", why.as_str()),
            Fate::Done => ("done", ""),
            Fate::Refused(why) => ("refused", why.as_str()),
            Fate::NotDone => ("not done", ""),
        };
        Record::new()
            .text("Action", action)
            .text("Kind", step.thing.kind())
            .text("Name", &step.thing.name())
            .texts("Changes", &step.changes)
            .text("State", state)
            .text("Note", note)
            .texts("Warnings", warnings_of(at))
    };
    let records = plan.steps.iter().zip(fates).enumerate().map(record).collect();
    let columns = [
        ("ACTION", "Action"),
        ("KIND", "Kind"),
        ("NAME", "Name"),
        ("CHANGES", "Changes"),
        ("STATE", "State"),
        ("NOTE", "Note"),
    ];
    let mut view = View::list("Steps", records, &columns, &[], "nothing to do");
    // Print warnings as separate lines, because a table would truncate them.
    for (at, step) in plan.steps.iter().enumerate() {
        for text in warnings_of(at) {
            view.add(Part::Line(warning::line(&format!("{} `{}`: {text}", step.thing.kind(), step.thing.name()))));
        }
    }
    let count = |action: Action| plan.steps.iter().filter(|step| step.action == action).count();
    let (create, update, delete) = (count(Action::Create), count(Action::Update), count(Action::Delete));
    if !plan.steps.is_empty() {
        view.add(Part::Line(match fates.iter().any(|fate| matches!(fate, Fate::Done | Fate::NotDone)) {
            false => format!("{create} to create, {update} to update, {delete} to delete"),
            true => {
                let done = fates.iter().filter(|fate| **fate == Fate::Done).count();
                format!("{done} of {} steps done", plan.steps.len())
            }
        }));
    }
    if plan.left_alone_count > 0 {
        view.add(Part::Line(format!(
            "resources kept that are not in the folder: {}; use `--prune` to delete them",
            plan.left_alone_count
        )));
    }
    view.json = view
        .json
        .number("CreateCount", create as u64)
        .number("UpdateCount", update as u64)
        .number("DeleteCount", delete as u64)
        .number("LeftAloneCount", plan.left_alone_count as u64);
    view
}

/// Shows the resource counts and files of an export.
pub fn exported(setup: &Setup, paths: &[PathBuf]) -> View {
    let rules = setup.buses.values().map(|bus| bus.rules.len()).sum::<usize>();
    let mut text = format!(
        "buses: {}, rules: {rules}, queues: {}, connections: {}",
        setup.buses.len(),
        setup.queues.len(),
        setup.connections.len()
    );
    for kind in crate::verbs::RESOURCE_TYPES {
        text += &format!(", {}: {}", kind.plural, setup.generic.of(kind).count());
    }
    let files: Vec<String> = paths.iter().map(|path| path.to_string_lossy().into_owned()).collect();
    let mut parts = vec![Part::Line(text)];
    parts.extend(files.iter().map(|file| Part::Line(file.clone())));
    let secrets: Vec<Item> = setup
        .connections
        .values()
        .flat_map(|connection| {
            let mut connection = connection.clone();
            let names = connection.secrets_mut().into_iter().filter_map(|(_, reference)| reference.variable());
            names.map(Item::Text).collect::<Vec<_>>()
        })
        .collect();
    if !secrets.is_empty() {
        let names: Vec<String> = secrets.iter().map(ToString::to_string).collect();
        parts.push(Part::Line(format!("secrets are not exported; `apply` takes them from {}", names.join(", "))));
    }
    View::new(parts, Record::new().texts("Files", &files).list("SecretVariables", secrets))
}
