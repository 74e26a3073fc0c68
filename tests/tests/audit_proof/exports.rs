//! Generates signed exports in memory.

use std::collections::BTreeMap;
use std::io;

use bascule_audit::proof::manifest::{ListedLog, Manifest, TreeHead};
use bascule_audit::proof::note::{SigningKey, sign};
use bascule_audit::proof::tiles::TileWriter;
use bascule_audit::proof::tree::{Tree, leaf_hash};
use bascule_audit::proof::verify::ExportFiles;
use bascule_tests::Outcome;
use bascule_tests::chance::TestRng;

use anyhow::Context as _;

#[derive(Clone, Default)]
pub struct Files(pub BTreeMap<String, Vec<u8>>);

impl ExportFiles for Files {
    fn read(&self, path: &str) -> io::Result<Option<Vec<u8>>> {
        Ok(self.0.get(path).cloned())
    }

    fn list(&self, visit: &mut dyn FnMut(&str)) -> io::Result<()> {
        self.0.keys().for_each(|path| visit(path));
        Ok(())
    }
}

#[derive(Clone)]
pub struct TestLog {
    pub name: &'static str,
    pub expired: Tree,
    pub records: Vec<Vec<u8>>,
    pub anchor: TreeHead,
}

impl TestLog {
    /// Random hashes stand for the `first` expired records. Half of the others are anchored.
    pub fn generate(rng: &mut TestRng, name: &'static str, first: u64, count: u64) -> Outcome<Self> {
        let hashes: usize = first.to_be_bytes().into_iter().map(usize::from).sum();
        let expired =
            Tree::from_bytes(&[first.to_be_bytes().to_vec(), rng.bytes(32 * hashes)].concat()).context("tree")?;
        let records = (0..count).map(|_| format!(r#"{{"eventID":"{:x}"}}"#, rng.draw()).into_bytes()).collect();
        let log = Self { name, expired, records, anchor: TreeHead::default() };
        Ok(Self { anchor: TreeHead::of(&log.tree_at(first + count / 2)), ..log })
    }

    pub const fn first(&self) -> u64 {
        self.expired.size()
    }

    pub const fn size(&self) -> u64 {
        self.first() + self.records.len() as u64
    }

    pub fn tree_at(&self, size: u64) -> Tree {
        let mut tree = self.expired.clone();
        self.records[..(size - self.first()) as usize].iter().for_each(|record| tree.push(leaf_hash(record)));
        tree
    }
}

pub fn key(seed: u8) -> Outcome<SigningKey> {
    SigningKey::from_seed("bascule/test", &[seed; 32]).context("key")
}

/// Exports the logs, signed with `key(seed)`.
pub fn export(logs: &[TestLog], seed: u8) -> Outcome<Files> {
    let (keys, mut files) = ([key(seed)?], Files::default());
    let mut manifest = Manifest { cluster: "bascule/test/1".to_owned(), time_ms: 1, logs: Vec::new() };
    for log in logs {
        let mut writer = TileWriter::default();
        let mut written = writer.skip_to(log.expired.clone());
        for record in &log.records {
            written.extend(writer.push(record)?);
        }
        written.extend(writer.finish());
        let (name, head) = (log.name.to_owned(), TreeHead::of(&log.tree_at(log.size())));
        let listed = ListedLog { name, first: log.first(), head, anchor: log.anchor, ..ListedLog::default() };
        written.push(("checkpoint".to_owned(), sign(&manifest.checkpoint(&listed).to_string(), &keys).into_bytes()));
        files.0.extend(written.into_iter().map(|(path, content)| (format!("{}/{path}", log.name), content)));
        manifest.logs.push(listed);
    }
    files.0.insert("manifest".to_owned(), sign(&manifest.to_string(), &keys).into_bytes());
    Ok(files)
}
