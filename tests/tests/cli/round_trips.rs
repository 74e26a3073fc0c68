//! A property test of folders with random settings for every resource type: `plan` predicts `apply`, a second plan is
//! empty, and an export makes a new cluster the same.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::{Context as _, ensure};
use bascule_tests::chance::TestRng;
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::repository::in_repository;
use bascule_tests::{Outcome, is_long};
use serde_json::Value;

use super::full_export::terminal;
use super::terminal::{Terminal, files};

/// The file says how it is read.
const SETTINGS: &str = "tests/tests/cli/round_trips/settings.txt";
const SECRET: &str = "whsec_c2VjcmV0LXNlY3JldC1zZWNyZXQtc2VjcmV0";
const ABBREVIATIONS: [(&str, &str); 5] = [
    ("SQS:", "arn:aws:sqs:us-east-1:000000000000:"),
    ("EVENTS:", "arn:aws:events:us-east-1:000000000000:"),
    ("LOGS:", "arn:aws:logs:us-east-1:000000000000:"),
    ("SCHEMAS:", "arn:aws:schemas:us-east-1:000000000000:"),
    ("IAM:", "arn:aws:iam::000000000000:"),
];

/// Returns a folder's text. With `mistake`, one of its values is wrong, or refers to something that does not exist.
fn random_folder(settings: &str, mistake: bool, rng: &mut TestRng) -> String {
    let (mut text, has_second) = (String::new(), rng.below(2) == 0);
    for block in settings.split("\n\n").filter(|block| !block.starts_with('#')) {
        let names =
            if has_second && (block.contains("NAME") || block.contains("DIGIT")) { &["a", "b"][..] } else { &["a"] };
        for name in names {
            let lines = block.lines().filter_map(|line| match line.strip_prefix('?') {
                Some(optional) => (rng.below(2) == 0).then(|| format!(" {optional}\n")),
                None => Some(format!("{line}\n")),
            });
            let digit = if *name == "a" { "1" } else { "2" };
            text += &format!("---\n{}", lines.collect::<String>().replace("NAME", name).replace("DIGIT", digit));
        }
    }
    let mut wrong = mistake.then(|| rng.below(text.matches("|!").count() as u64));
    let mut folder = String::new();
    for piece in text.split("<<") {
        let (choices, rest) = piece.split_once(">>").unwrap_or(("", piece));
        let (bad, good): (Vec<&str>, Vec<&str>) = choices.split('|').partition(|it| it.starts_with('!'));
        let mut choice = good[rng.below(good.len() as u64) as usize];
        for value in bad {
            choice = if wrong == Some(0) { &value[1..] } else { choice };
            wrong = wrong.and_then(|left| left.checked_sub(1));
        }
        folder.extend([choice, rest]);
    }
    ABBREVIATIONS.iter().fold(folder, |text, (short, long)| text.replace(short, long))
}

/// The exit code of `plan` or `apply`, and its steps up to the first that is refused.
fn outcome(terminal: &Terminal, line: &str) -> Outcome<(Option<i32>, Vec<String>, String)> {
    let said = terminal.run(&format!("{line} -o json"), "")?;
    let report: Value = serde_json::from_str(&said.output).unwrap_or_default();
    let mut steps = Vec::new();
    for step in report["Steps"].as_array().into_iter().flatten() {
        steps.push(format!("{} {} {} {}", step["Action"], step["Kind"], step["Name"], step["Changes"]));
        if step["State"] == "refused" {
            return Ok((said.code, steps, step.to_string()));
        }
    }
    Ok((said.code, steps, said.errors.lines().filter(|line| !line.starts_with(char::is_numeric)).collect()))
}

/// Plans and applies a folder. Returns why it was refused, if it was.
fn deploy(terminal: &Terminal, folder: &Path, flags: &str) -> Outcome<Option<String>> {
    let (plan, apply) = (format!("plan {} {flags}", folder.display()), format!("apply {} {flags}", folder.display()));
    let (planned, applied) = (outcome(terminal, &plan)?, outcome(terminal, &apply)?);
    ensure!(
        (planned.0, &planned.1) == (applied.0, &applied.1),
        "`plan` exits with {:?} after {} steps: {}\n`apply` exits with {:?} after {} steps: {}",
        planned.0,
        planned.1.len(),
        planned.2,
        applied.0,
        applied.1.len(),
        applied.2
    );
    if applied.0 != Some(0) {
        return Ok(Some(applied.2));
    }
    let (code, left, why) = outcome(terminal, &plan)?;
    ensure!(code == Some(0) && left.is_empty(), "a second plan is not empty: {left:?} {why}");
    Ok(None)
}

/// Exports a cluster to a new one, and returns the export.
fn copy(from: &Terminal) -> Outcome<Vec<(String, String)>> {
    let daemon = Daemon::start(&Options::small())?;
    let mut to = terminal(&daemon)?;
    let (first, second) = (to.path("first"), to.path("second"));
    let report: Value =
        serde_json::from_str(&from.expect_exit(&format!("export {} -o json", first.display()), 0)?.output)?;
    for variable in report["SecretVariables"].as_array().into_iter().flatten().filter_map(Value::as_str) {
        to = to.with(variable, SECRET);
    }
    let (code, left, why) = outcome(from, &format!("plan {} --prune", first.display()))?;
    ensure!(code == Some(0) && left.is_empty(), "the export differs from its cluster: {left:?} {why}");
    let refusal = deploy(&to, &first, "").context("in a new cluster")?;
    ensure!(refusal.is_none(), "a new cluster refuses the export: {refusal:?}");
    to.expect_exit(&format!("export {}", second.display()), 0)?;
    let (first, second) = (files(&first)?, files(&second)?);
    let difference = first.iter().zip(&second).find(|(one, other)| one != other);
    ensure!(first == second, "the new cluster's export differs: {difference:#?}");
    Ok(first)
}

/// The sections that the CLI knows, which its error for an unknown one lists.
fn sections(terminal: &Terminal, folder: &Path) -> Outcome<BTreeSet<String>> {
    fs::write(folder.join("all.yaml"), "Unknown: 1")?;
    let error = terminal.expect_exit(&format!("plan {}", folder.display()), 2)?.errors;
    let listed = error.split_once("the allowed keys are ").context(error.clone())?.1;
    Ok(listed.lines().take(1).flat_map(|it| it.split('`').skip(1).step_by(2)).map(str::to_owned).collect())
}

/// Applies folders to one cluster, so that they create, change and delete what the earlier ones have left.
fn run_cluster(settings: &str, round_count: u32, rng: &mut TestRng) -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let terminal = terminal(&daemon)?.with("SECRET", SECRET);
    let folder = terminal.path("folder");
    fs::create_dir(&folder)?;
    let mut unseen = sections(&terminal, &folder)?;
    for round in 0..round_count {
        // Valid folders follow wrong ones, and so must repair what those have left half done.
        let mistake = round % 2 == 0;
        let text = random_folder(settings, mistake, rng);
        fs::write(folder.join("all.yaml"), &text)?;
        let flags = if rng.below(3) == 0 { "" } else { "--prune" };
        let mut check = || {
            let refusal = deploy(&terminal, &folder, flags)?;
            ensure!(mistake || refusal.is_none(), "a valid folder is refused: {refusal:?}");
            if round % 4 == 3 {
                let exported = copy(&terminal)?;
                unseen.retain(|key| !exported.iter().any(|(_, text)| text.contains(&format!("\n{key}:"))));
            }
            Ok(())
        };
        check().with_context(|| format!("round {round}, with `{flags}` and this folder:\n{text}"))?;
    }
    ensure!(unseen.is_empty(), "add these sections to {SETTINGS}: {unseen:?}");
    Ok(())
}

#[test]
fn plan_predicts_apply_and_an_export_copies_the_cluster() -> Outcome {
    let (settings, mut rng) = (fs::read_to_string(in_repository(SETTINGS))?, TestRng::from_env("round_trips"));
    let (cluster_count, round_count) = if is_long() { (8, 12) } else { (1, 4) };
    (0..cluster_count).try_for_each(|_| run_cluster(&settings, round_count, &mut rng))
}
