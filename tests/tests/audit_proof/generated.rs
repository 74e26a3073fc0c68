//! Gives generated exports to both verifiers.

use anyhow::{Context as _, ensure};
use bascule_audit::proof::tiles::TileWriter;
use bascule_audit::proof::verify::{Expectations, saved_heads, verify};
use bascule_tests::Outcome;
use bascule_tests::chance::TestRng;

use super::changes::{CHANGES, Case, Named};
use super::exports::{Files, TestLog, export, key};
use super::python::Python;

const CASES_PER_EXPORT: usize = 50;

fn findings(files: &Files, earlier: Option<&[u8]>) -> Outcome<Vec<Named>> {
    let key = key(1)?.public;
    let earlier = earlier.map(|note| saved_heads(note, &key)).transpose()?.unwrap_or_default();
    let report = verify(files, Expectations { key: &key, earlier: &earlier, suffix: "" })?;
    Ok(report.findings.listed.into_iter().map(|it| (it.kind.name().to_owned(), it.log, Some(it.records))).collect())
}

/// Checks that each verifier finds all that is expected and nothing else.
fn check(python: &mut Option<Python>, files: &Files, earlier: Option<&[u8]>, expected: &[Named]) -> Outcome {
    let mut answers = vec![("Rust", findings(files, earlier)?)];
    if let Some(python) = python {
        answers.push(("Python", python.verify_files(files, &key(1)?.public.to_string(), earlier)?));
    }
    let fits = |wanted: &Named, found: &Named| {
        wanted.0 == found.0 && wanted.1 == found.1 && (wanted.2.is_none() || wanted.2 == found.2)
    };
    for (verifier, found) in answers {
        let all_found = expected.iter().all(|wanted| found.iter().any(|it| fits(wanted, it)));
        let all_expected = found.iter().all(|it| expected.iter().any(|wanted| fits(wanted, it)));
        ensure!(all_found && all_expected, "{verifier} found {found:?} instead of {expected:?}");
    }
    Ok(())
}

/// The logs start and end at and around the ends of tiles on three levels.
fn logs(rng: &mut TestRng) -> Outcome<Vec<TestLog>> {
    let log = |name| {
        let first = [0, 0, 256, rng.below(700), 65_280, 255_900, (1 << 24) - 100][rng.below(7) as usize];
        let count = [4 + rng.below(20), 4 + rng.below(600), 255 + rng.below(3)][rng.below(3) as usize];
        TestLog::generate(rng, name, first, count)
    };
    ["node-1/management", "node-1/data", "node-2/management"].into_iter().map(log).collect()
}

#[test]
fn every_single_change_is_found_and_named() -> Outcome {
    let cases = if std::env::var_os("BASCULE_LONG").is_some() { 100_000 } else { 500 };
    let test = "every_single_change_is_found_and_named";
    let (mut rng, mut python) = (TestRng::from_env(test), Python::start(test)?);
    for start in (0..cases).step_by(CASES_PER_EXPORT) {
        let logs = logs(&mut rng)?;
        let (files, mut older) = (export(&logs, 1)?, logs.clone());
        older.iter_mut().for_each(|log| log.records.truncate(rng.below(log.records.len() as u64 + 1) as usize));
        check(&mut python, &files, Some(&export(&older, 1)?.0["manifest"]), &[]).context("unchanged")?;
        for number in start..start + CASES_PER_EXPORT {
            let (name, change) = CHANGES[number % CHANGES.len()];
            let (log, other) = (&logs[number % 3], &logs[(number + 1) % 3]);
            let mut case = Case { rng: &mut rng, logs: &logs, log, other, files: files.clone(), earlier: None };
            let expected = change(&mut case)?;
            check(&mut python, &case.files, case.earlier.as_deref(), &expected)
                .with_context(|| format!("case {number}: {name}, in records {}..{}", log.first(), log.size()))?;
        }
    }
    println!("{cases} changes found and named by {} verifiers", 1 + usize::from(python.is_some()));
    Ok(())
}

#[test]
fn any_damage_to_any_file_is_found() -> Outcome {
    let mut rng = TestRng::from_env("any_damage_to_any_file_is_found");
    let files = export(&logs(&mut rng)?, 1)?;
    for (path, content) in &files.0 {
        let (at, mut flipped) = (rng.below(content.len() as u64) as usize, content.clone());
        flipped[1] ^= 1;
        let longer = |extra: &[u8]| [content, extra].concat();
        let damaged = [flipped, content[..at].to_vec(), longer(&[0]), longer(&[0, 0]), longer(content), rng.bytes(at)];
        let mut changed = files.clone();
        for (number, damaged) in damaged.into_iter().enumerate() {
            changed.0.insert(path.clone(), damaged);
            ensure!(!findings(&changed, None)?.is_empty(), "damage {number} to {path}");
        }
        changed.0.remove(path);
        ensure!(!findings(&changed, None)?.is_empty(), "{path} is deleted");
    }
    let mut more = files;
    more.0.insert("node-1/data/tile/entries/555".to_owned(), b"\0\x02{}".to_vec());
    check(&mut None, &more, None, &[("inserted".to_owned(), "node-1/data".to_owned(), None)])
}

#[test]
fn records_around_an_unreadable_part_of_a_long_log_are_still_verified() -> Outcome {
    let logs = [TestLog::generate(&mut TestRng::seeded(1), "node-1/data", 0, 6_000)?];
    let (mut files, [log]) = (export(&logs, 1)?, &logs);
    files.0.retain(|path, _| !path.contains("tile"));
    let (mut writer, mut written) = (TileWriter::default(), Vec::new());
    for part in [0..10, 20..3_000, 3_600..6_000] {
        written.extend(writer.skip_to(log.tree_at(part.start as u64)));
        for record in &log.records[part] {
            written.extend(writer.push(record)?);
        }
    }
    written.extend(writer.finish());
    files.0.extend(written.into_iter().map(|(path, content)| (format!("{}/{path}", log.name), content)));
    let expected = [("dropped", 10..20), ("bad-tile", 2_816..3_072), ("dropped", 3_072..3_600)];
    check(
        &mut None,
        &files,
        None,
        &expected.map(|(kind, records)| (kind.to_owned(), log.name.to_owned(), Some(records))),
    )
}
