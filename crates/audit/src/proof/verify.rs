//! Verifies an export with a public key, holding one bundle in memory at a time.

use std::io;
use std::ops::Range;

use super::acknowledgement::{self, ACKNOWLEDGEMENTS_FILE, Acknowledgement};
use super::comparison::Comparison;
use super::finding::{FindingKind, Findings};
use super::manifest::{CHECKPOINT_FILE, Checkpoint, Gap, ListedLog, LogState, MANIFEST_FILE, Manifest, TreeHead};
use super::note::{NoteError, PublicKey};
pub use super::tile_reader::ExportFiles;
use super::tile_reader::{TileError, TileReader};
use super::tiles;
use super::tree::{TILE_WIDTH, leaf_hash};

const NO_RECORDS: Range<u64> = 0..0;

/// What the auditor trusts and asks for.
#[derive(Debug, Clone, Copy)]
pub struct Expectations<'a> {
    /// The key that must have signed the export.
    pub key: &'a PublicKey,
    /// Heads that the logs must continue.
    pub earlier: &'a [Checkpoint],
    /// Only logs whose names end with this are checked.
    pub suffix: &'a str,
}

/// The result of a verification.
#[derive(Debug)]
pub struct Report {
    /// The manifest with the logs that were asked for, if it is validly signed.
    pub manifest: Option<Manifest>,
    /// What is wrong.
    pub findings: Findings,
    /// The losses that the cluster's operators have acknowledged. They are still among the findings.
    pub acknowledgements: Vec<Acknowledgement>,
}

/// Returns the heads in a saved manifest or checkpoint.
///
/// # Errors
/// Fails if the note is neither, or if `key` has not signed it.
pub fn saved_heads(note: &[u8], key: &PublicKey) -> Result<Vec<Checkpoint>, NoteError> {
    let text = key.open(note)?;
    let Some(manifest) = Manifest::parse(text) else {
        return Ok(vec![Checkpoint::parse(text).ok_or(NoteError::Malformed)?]);
    };
    let head = |log: &ListedLog| match log.state {
        LogState::Present => manifest.checkpoint(log),
        LogState::Unavailable | LogState::Removed => Checkpoint { head: log.anchor, ..manifest.checkpoint(log) },
    };
    Ok(manifest.logs.iter().map(head).collect())
}

/// Checks every record of an export.
///
/// # Errors
/// Fails if an existing file cannot be read. Wrong and missing files are findings.
pub fn verify(files: &dyn ExportFiles, expected: Expectations<'_>) -> io::Result<Report> {
    let mut findings = Findings::default();
    let open = |note: Vec<u8>| Manifest::parse(expected.key.open(&note)?).ok_or(NoteError::Malformed);
    let whole = match files.read(MANIFEST_FILE)?.map(open) {
        Some(Ok(manifest)) => manifest,
        other => {
            let problem = other.and_then(Result::err).map_or("is missing".to_owned(), |error| error.to_string());
            findings.add(FindingKind::BadSignature, "", NO_RECORDS, &format!("the manifest {problem}"));
            return Ok(Report { manifest: None, findings, acknowledgements: Vec::new() });
        }
    };
    let renamed = |head: &Checkpoint| Checkpoint {
        origin: whole.restored_origin(&head.origin).unwrap_or_else(|| head.origin.clone()),
        head: head.head,
    };
    let earlier: Vec<Checkpoint> = expected.earlier.iter().map(renamed).collect();
    let expected = Expectations { earlier: &earlier, ..expected };
    let mut manifest = whole.clone();
    manifest.logs.retain(|log| log.name.ends_with(expected.suffix));
    let mut verifier = Verifier { files, expected, findings, comparison: Comparison::default(), malformed: Vec::new() };
    for log in &manifest.logs {
        verifier.check_log(log, &manifest.checkpoint(log))?;
    }
    let mut findings = verifier.finish(&manifest);
    // Foreign files are usually a side effect of another finding, but an accepted loss must not hide them.
    let reported: Vec<_> = whole.logs.iter().flat_map(ListedLog::losses).collect();
    if findings.listed.iter().all(|finding| finding.loss().is_some_and(|loss| reported.contains(&loss))) {
        files.list(&mut |path| {
            if path.starts_with("node-") && !whole.logs.iter().any(|log| has_file(log, path)) {
                let log = whole.logs.iter().find(|log| path.starts_with(&log.name)).map_or("", |log| &log.name);
                findings.add(FindingKind::Inserted, log, NO_RECORDS, &format!("{path} is not part of a signed log"));
            }
        })?;
    }
    let open = |note: Vec<u8>| acknowledgement::parse(&whole, expected.key.open(&note).ok()?);
    let acknowledgements = files.read(ACKNOWLEDGEMENTS_FILE)?.map_or(Some(Vec::new()), open).unwrap_or_else(|| {
        findings.add(
            FindingKind::BadSignature,
            "",
            NO_RECORDS,
            "the acknowledgements are not signed for this manifest",
        );
        Vec::new()
    });
    Ok(Report { manifest: Some(manifest), findings, acknowledgements })
}

fn has_file(log: &ListedLog, path: &str) -> bool {
    let file = path.strip_prefix(&log.name).and_then(|rest| rest.strip_prefix('/'));
    log.state == LogState::Present
        && file.is_some_and(|file| file == CHECKPOINT_FILE || tiles::belongs(file, log.first, log.head.size))
}

struct Verifier<'a> {
    files: &'a dyn ExportFiles,
    expected: Expectations<'a>,
    findings: Findings,
    comparison: Comparison<'a>,
    /// Each log's first malformed bundle. Usually a more precise finding explains it.
    malformed: Vec<(&'a str, String)>,
}

impl<'a> Verifier<'a> {
    fn check_log(&mut self, log: &'a ListedLog, listed: &Checkpoint) -> io::Result<()> {
        self.report_gaps(log);
        let problem = match log.state {
            LogState::Removed if log.first >= log.anchor.size => return Ok(()),
            LogState::Removed => Some((FindingKind::MissingLog, "it was lost with its removed node".to_owned())),
            LogState::Unavailable => {
                Some((FindingKind::MissingLog, "its node did not answer, or was removed and left no copy".to_owned()))
            }
            LogState::Present => {
                self.checkpoint_problem(self.files.read(&format!("{}/{CHECKPOINT_FILE}", log.name))?, listed)
            }
        };
        if let Some((kind, detail)) = problem {
            self.findings.add(kind, &log.name, NO_RECORDS, &detail);
            return Ok(());
        }
        let mut reader = TileReader::new(self.files, log);
        self.valid(log, log.first..log.head.size, reader.partial_tiles())?;
        for index in log.first / TILE_WIDTH..log.head.size.div_ceil(TILE_WIDTH) {
            self.check_bundle(log, &mut reader, index)?;
        }
        self.comparison.align(log, true, &mut self.findings);
        self.check_anchor(log, &mut reader)?;
        for earlier in self.expected.earlier.iter().filter(|earlier| earlier.origin == listed.origin) {
            self.check_earlier(log, &mut reader, earlier.head)?;
        }
        Ok(())
    }

    fn report_gaps(&mut self, log: &ListedLog) {
        for gap in &log.gaps {
            let (index, detail) = match *gap {
                Gap::Before(index) => (index, "records may be missing before this one: a file was damaged or lost"),
                Gap::End => {
                    (log.head.size, "this and later records may be missing: the node did not hand over its log")
                }
            };
            self.findings.add(FindingKind::Gap, &log.name, index..index + 1, detail);
        }
    }

    fn checkpoint_problem(&self, note: Option<Vec<u8>>, listed: &Checkpoint) -> Option<(FindingKind, String)> {
        let Some(note) = note else { return Some((FindingKind::MissingLog, "it has no checkpoint".to_owned())) };
        let found = self.expected.key.open(&note).and_then(|text| Checkpoint::parse(text).ok_or(NoteError::Malformed));
        Some(match found {
            Err(error) => (FindingKind::BadSignature, format!("the checkpoint {error}")),
            Ok(found) if found == *listed => return None,
            Ok(found) if found.origin != listed.origin => {
                (FindingKind::Swapped, format!("the checkpoint belongs to {}", found.origin))
            }
            Ok(found) if found.head.size != listed.head.size => {
                let (found, listed) = (found.head.size, listed.head.size);
                (FindingKind::OldHead, format!("the checkpoint has {found} records, but the manifest has {listed}"))
            }
            Ok(_) => (FindingKind::Forked, "the checkpoint and the manifest have different roots".to_owned()),
        })
    }

    fn check_bundle(&mut self, log: &'a ListedLog, reader: &mut TileReader<'_>, index: u64) -> io::Result<()> {
        let (start, width) = (index * TILE_WIDTH, tiles::width(index, log.head.size));
        let (records, path) = (start.max(log.first)..start + width, tiles::path(None, index, log.head.size));
        let Some(bundle) = self.files.read(&format!("{}/{path}", log.name))? else {
            self.comparison.missing(log, records, &mut self.findings);
            return Ok(());
        };
        let Some(hashes) = self.valid(log, records, reader.tile(0, index))? else {
            self.comparison.align(log, true, &mut self.findings);
            return Ok(());
        };
        let (entries, rest) = tiles::entries(&bundle);
        let mut well_formed = rest.is_empty() && entries.len() == hashes.len();
        for (at, entry) in (start..).zip(entries) {
            well_formed &= entry.is_empty() == (at < log.first);
            if !entry.is_empty() {
                self.comparison.found.push_back((at, leaf_hash(entry)));
            }
        }
        if !well_formed && self.malformed.last().is_none_or(|(name, _)| *name != log.name) {
            self.malformed.push((&log.name, path));
        }
        self.comparison.signed.extend((start..).zip(hashes).filter(|(at, _)| *at >= log.first));
        self.comparison.align(log, false, &mut self.findings);
        Ok(())
    }

    fn check_anchor(&mut self, log: &ListedLog, reader: &mut TileReader<'_>) -> io::Result<()> {
        let (records, detail) = if log.anchor.size > log.head.size {
            (log.head.size..log.anchor.size, "anchored, but no longer in the node's log")
        } else if log.anchor.size >= log.first && contradicts(reader, log.anchor)? {
            (0..log.anchor.size, "at least one is not the record that was anchored")
        } else if log.mismatch_size > 0 {
            (0..log.mismatch_size, "the node reported that its log did not match this anchor")
        } else {
            return Ok(());
        };
        self.findings.add(FindingKind::AnchorMismatch, &log.name, records, detail);
        Ok(())
    }

    fn check_earlier(&mut self, log: &ListedLog, reader: &mut TileReader<'_>, earlier: TreeHead) -> io::Result<()> {
        let (kind, records, detail) = if earlier.size > log.head.size {
            (FindingKind::OldHead, log.head.size..earlier.size, "in the earlier head, but not in this one")
        } else if earlier.size < log.first {
            (FindingKind::PrefixDropped, earlier.size..log.first, "expired, so the earlier head cannot be checked")
        } else if contradicts(reader, earlier)? {
            (FindingKind::Forked, 0..earlier.size, "at least one was rewritten since the earlier head")
        } else {
            return Ok(());
        };
        self.findings.add(kind, &log.name, records, detail);
        Ok(())
    }

    /// Turns a bad tile into a finding about `records`.
    fn valid<T>(&mut self, log: &ListedLog, records: Range<u64>, read: Result<T, TileError>) -> io::Result<Option<T>> {
        match read {
            Ok(value) => return Ok(Some(value)),
            Err(TileError::Io(error)) => return Err(error),
            Err(TileError::Bad(detail)) => self.findings.add(FindingKind::BadTile, &log.name, records, &detail),
        }
        Ok(None)
    }

    fn finish(mut self, manifest: &Manifest) -> Findings {
        let mut findings = self.findings;
        self.comparison.report(&mut findings);
        // Only now are adjacent missing records joined.
        for finding in findings.listed.iter_mut().filter(|finding| finding.kind == FindingKind::Dropped) {
            match manifest.logs.iter().find(|log| log.name == finding.log) {
                Some(log) if finding.records.end == log.head.size => finding.kind = FindingKind::Truncated,
                Some(log) if finding.records.start == log.first => finding.kind = FindingKind::PrefixDropped,
                _ => {}
            }
        }
        for (log, path) in self.malformed {
            if !findings.listed.iter().any(|finding| finding.log == log && finding.loss().is_none()) {
                findings.add(FindingKind::BadTile, log, NO_RECORDS, &format!("{path} is malformed"));
            }
        }
        for Checkpoint { origin, .. } in self.expected.earlier {
            let name = origin.strip_prefix(&format!("{}/", manifest.cluster)).unwrap_or(origin);
            if name.ends_with(self.expected.suffix) && !manifest.logs.iter().any(|log| log.name == name) {
                findings.add(FindingKind::MissingLog, name, NO_RECORDS, "only the earlier head has this log");
            }
        }
        findings
    }
}

fn contradicts(reader: &mut TileReader<'_>, head: TreeHead) -> io::Result<bool> {
    match reader.head_at(head.size) {
        Ok(computed) => Ok(computed != head),
        // Every tile has been read before, unless its bundle was missing. Both give a finding.
        Err(TileError::Bad(_)) => Ok(false),
        Err(TileError::Io(error)) => Err(error),
    }
}
