//! The ways to change an export, each with the findings that it must cause.

use std::ops::Range;

use anyhow::Context as _;
use bascule_audit::proof::tiles;
use bascule_tests::Outcome;
use bascule_tests::chance::TestRng;

use super::exports::{Files, TestLog, export};

/// A finding's kind and log, and its records if the change determines them.
pub type Named = (String, String, Option<Range<u64>>);

pub struct Case<'a> {
    pub rng: &'a mut TestRng,
    pub logs: &'a [TestLog],
    /// The log to change.
    pub log: &'a TestLog,
    pub other: &'a TestLog,
    pub files: Files,
    pub earlier: Option<Vec<u8>>,
}

type Change = fn(&mut Case<'_>) -> Outcome<Vec<Named>>;

pub const CHANGES: [(&str, Change); 17] = [
    ("flip a bit of a record", flip_record),
    ("flip a bit of a tile or note", flip_file),
    ("drop a record", drop_record),
    ("drop a record and close the gap", drop_and_repack),
    ("insert a record", insert_record),
    ("reorder two records", reorder),
    ("swap records of two logs", swap_records),
    ("truncate", truncate),
    ("drop a prefix", drop_prefix),
    ("delete a log", delete_log),
    ("swap two logs", swap_logs),
    ("put back an older log", older_log),
    ("put back an older export", older_export),
    ("rewrite a record and its tiles", rewrite_tiles),
    ("rewrite a record and sign again", rewrite_and_sign),
    ("sign with another key", other_key),
    ("claim that unseen records expired", expire_early),
];

fn named(kind: &str, log: &str, records: Option<Range<u64>>) -> Named {
    (kind.to_owned(), log.to_owned(), records)
}

fn bundle(entries: &[Vec<u8>]) -> Vec<u8> {
    entries.iter().flat_map(|entry| [&(entry.len() as u16).to_be_bytes()[..], entry].concat()).collect()
}

fn bundle_path(log: &TestLog, index: u64) -> String {
    format!("{}/{}", log.name, tiles::path(None, index, log.size()))
}

fn flip(rng: &mut TestRng, bytes: &mut [u8]) {
    let at = rng.below(bytes.len() as u64) as usize;
    bytes[at] ^= 1 << rng.below(8);
}

impl Case<'_> {
    /// Picks a record's position among those that have not expired, and returns its index in the log too.
    fn pick(&mut self) -> (usize, u64) {
        let at = self.rng.below(self.log.records.len() as u64);
        (at as usize, self.log.first() + at)
    }

    /// Writes other records under the names of a log's bundles, and deletes the bundles that get none.
    fn repack(&mut self, log: &TestLog, edit: impl FnOnce(&mut Vec<Vec<u8>>)) {
        let mut records = log.records.clone();
        edit(&mut records);
        let all = [vec![Vec::new(); (log.first() % 256) as usize], records].concat();
        let (mut rest, end) = (all.as_slice(), log.size().div_ceil(256));
        for index in log.first() / 256..end {
            let (entries, later) = rest.split_at(if index + 1 == end { rest.len() } else { rest.len().min(256) });
            match entries.iter().all(Vec::is_empty) {
                true => self.files.0.remove(&bundle_path(log, index)),
                false => self.files.0.insert(bundle_path(log, index), bundle(entries)),
            };
            rest = later;
        }
    }

    /// Returns a validly signed export in which the log is different.
    fn signed(&self, edit: impl FnOnce(&mut TestLog)) -> Outcome<Files> {
        let mut logs = self.logs.to_vec();
        edit(logs.iter_mut().find(|log| log.name == self.log.name).context("log")?);
        export(&logs, 1)
    }

    fn replace(&mut self, prefix: &str, from: Files) {
        self.files.0.retain(|path, _| !path.starts_with(prefix));
        self.files.0.extend(from.0.into_iter().filter(|(path, _)| path.starts_with(prefix)));
    }

    fn save_head(&mut self) {
        let path = if self.rng.below(2) == 0 { "manifest".to_owned() } else { format!("{}/checkpoint", self.log.name) };
        self.earlier = self.files.0.get(&path).cloned();
    }

    fn finds(&self, kind: &str) -> Vec<Named> {
        vec![named(kind, self.log.name, None)]
    }

    fn misses(&self, records: Range<u64>) -> Vec<Named> {
        let kind = match (records.start == self.log.first(), records.end == self.log.size()) {
            (_, true) => "truncated",
            (true, false) => "prefix-dropped",
            (false, false) => "dropped",
        };
        vec![named(kind, self.log.name, Some(records))]
    }
}

fn flip_record(case: &mut Case<'_>) -> Outcome<Vec<Named>> {
    let (at, index) = case.pick();
    let mut record = case.log.records[at].clone();
    flip(case.rng, &mut record);
    case.repack(case.log, |records| records[at] = record);
    Ok(vec![named("changed", case.log.name, Some(index..index + 1))])
}

fn flip_file(case: &mut Case<'_>) -> Outcome<Vec<Named>> {
    let mut files: Vec<_> = case.files.0.iter_mut().filter(|(path, _)| !path.contains("entries")).collect();
    let (path, content) = files.swap_remove(case.rng.below(files.len() as u64) as usize);
    flip(case.rng, content);
    let log = case.logs.iter().find(|log| path.starts_with(log.name)).map_or("", |log| log.name);
    Ok(vec![named(if path.contains("tile") { "bad-tile" } else { "bad-signature" }, log, None)])
}

fn drop_record(case: &mut Case<'_>) -> Outcome<Vec<Named>> {
    let (_, index) = case.pick();
    let file = case.files.0.get_mut(&bundle_path(case.log, index / 256)).context("bundle")?;
    let mut entries: Vec<Vec<u8>> = tiles::entries(file).0.into_iter().map(<[u8]>::to_vec).collect();
    entries.remove((index % 256) as usize);
    *file = bundle(&entries);
    Ok(case.misses(index..index + 1))
}

fn drop_and_repack(case: &mut Case<'_>) -> Outcome<Vec<Named>> {
    let (at, index) = case.pick();
    case.repack(case.log, |records| drop(records.remove(at)));
    // Deleting an emptied bundle would be a second change.
    case.files.0.entry(bundle_path(case.log, (case.log.size() - 1) / 256)).or_default();
    Ok(case.misses(index..index + 1))
}

fn insert_record(case: &mut Case<'_>) -> Outcome<Vec<Named>> {
    let (at, _) = case.pick();
    case.repack(case.log, |records| records.insert(at, b"{}".to_vec()));
    Ok(case.finds("inserted"))
}

fn reorder(case: &mut Case<'_>) -> Outcome<Vec<Named>> {
    let ((at, _), count) = (case.pick(), case.log.records.len());
    let farthest = if case.rng.below(2) == 0 { 3 } else { count - 1 };
    let other = (at + 1 + case.rng.below(farthest as u64) as usize) % count;
    case.repack(case.log, |records| records.swap(at, other));
    Ok(case.finds("reordered"))
}

fn swap_records(case: &mut Case<'_>) -> Outcome<Vec<Named>> {
    let (log, other, (here, _)) = (case.log, case.other, case.pick());
    let there = case.rng.below(other.records.len() as u64) as usize;
    case.repack(log, |records| records[here] = other.records[there].clone());
    case.repack(other, |records| records[there] = log.records[here].clone());
    Ok(vec![named("swapped", log.name, None), named("swapped", other.name, None)])
}

fn truncate(case: &mut Case<'_>) -> Outcome<Vec<Named>> {
    let (at, index) = case.pick();
    case.repack(case.log, |records| records.truncate(at));
    Ok(case.misses(index..case.log.size()))
}

fn drop_prefix(case: &mut Case<'_>) -> Outcome<Vec<Named>> {
    let (at, index) = case.pick();
    case.repack(case.log, |records| records[..=at].fill(Vec::new()));
    Ok(case.misses(case.log.first()..index + 1))
}

fn delete_log(case: &mut Case<'_>) -> Outcome<Vec<Named>> {
    case.replace(case.log.name, Files::default());
    Ok(case.finds("missing-log"))
}

fn swap_logs(case: &mut Case<'_>) -> Outcome<Vec<Named>> {
    let (one, other) = (case.log.name, case.other.name);
    let moved = |path: String| if path.starts_with(one) { path.replace(one, other) } else { path.replace(other, one) };
    case.files.0 = std::mem::take(&mut case.files.0).into_iter().map(|(path, file)| (moved(path), file)).collect();
    Ok(vec![named("swapped", one, None), named("swapped", other, None)])
}

fn older_log(case: &mut Case<'_>) -> Outcome<Vec<Named>> {
    let (at, _) = case.pick();
    let prefix = format!("{}/{}", case.log.name, if case.rng.below(2) == 0 { "checkpoint" } else { "" });
    case.replace(&prefix, case.signed(|log| log.records.truncate(at))?);
    Ok(case.finds("old-head"))
}

/// The anchor reveals a change to the records that it covers. For later ones it takes a saved head.
fn by_anchor_or_saved_head(case: &mut Case<'_>, index: u64, files: Files, kind: &str) -> Vec<Named> {
    let anchored = index < case.log.anchor.size;
    if !anchored {
        case.save_head();
    }
    case.files = files;
    case.finds(if anchored { "anchor-mismatch" } else { kind })
}

fn older_export(case: &mut Case<'_>) -> Outcome<Vec<Named>> {
    let (at, index) = case.pick();
    let files = case.signed(|log| log.records.truncate(at))?;
    Ok(by_anchor_or_saved_head(case, index, files, "old-head"))
}

fn rewrite_and_sign(case: &mut Case<'_>) -> Outcome<Vec<Named>> {
    let (at, index) = case.pick();
    let files = case.signed(|log| log.records[at].push(b' '))?;
    Ok(by_anchor_or_saved_head(case, index, files, "forked"))
}

fn rewrite_tiles(case: &mut Case<'_>) -> Outcome<Vec<Named>> {
    let (at, _) = case.pick();
    case.replace(&format!("{}/tile", case.log.name), case.signed(|log| log.records[at].push(b' '))?);
    Ok(case.finds("bad-tile"))
}

fn other_key(case: &mut Case<'_>) -> Outcome<Vec<Named>> {
    case.files = export(case.logs, 2 + case.rng.below(250) as u8)?;
    Ok(vec![named("bad-signature", "", None)])
}

fn expire_early(case: &mut Case<'_>) -> Outcome<Vec<Named>> {
    let (at, index) = case.pick();
    case.files = case.signed(|log| log.records.truncate(at))?;
    case.save_head();
    case.files = case.signed(|log| {
        log.expired = log.tree_at(index + 1);
        log.records.drain(..=at);
    })?;
    Ok(vec![named("prefix-dropped", case.log.name, Some(index..index + 1))])
}
