//! Tests the stages of a root key rotation on real files.

use std::fs;
use std::path::PathBuf;

use bascule_model::ambient::Entropy;
use bascule_model::id::ClusterId;

use super::*;
use crate::at_rest::RowLocation;
use crate::mac::HandleKind;
use crate::seal::Seal;
use crate::secret::Secret;
use crate::testing::CounterEntropy;

const CLUSTER: ClusterId = ClusterId([1; 16]);
const ROW: RowLocation<'_> = RowLocation::Encoded(b"row");

struct KeyFilesOnDisk {
    data: tempfile::TempDir,
    outside: tempfile::TempDir,
    entropy: Arc<dyn Entropy>,
}

impl KeyFilesOnDisk {
    fn new() -> Self {
        let (data, outside) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let files = Self { data, outside, entropy: Arc::new(CounterEntropy::new(1)) };
        files.root(1).store(&files.path(), &Seal::default()).unwrap();
        let keys = NodeKeys::generate(&*files.entropy).unwrap();
        keys.create(files.data.path(), CLUSTER, &files.root(1), &*files.entropy).unwrap();
        files
    }

    fn path(&self) -> PathBuf {
        self.outside.path().join("root.key")
    }

    fn root(&self, byte: u8) -> RootKeys {
        RootKeys::new(Secret::new([byte; 32]), Arc::clone(&self.entropy))
    }

    fn load(&self) -> (RootKeys, NodeKeys) {
        let root = RootKeys::load(&self.path(), self.data.path(), &Seal::default(), Arc::clone(&self.entropy)).unwrap();
        let keys = NodeKeys::load(self.data.path(), CLUSTER, &root).unwrap();
        (root, keys)
    }

    fn start(&self) -> LiveKeys {
        let (root, keys) = self.load();
        let live = LiveKeys {
            root: Arc::new(root),
            at_rest: keys.cipher(CLUSTER, Arc::clone(&self.entropy)).unwrap(),
            handles: Arc::new(HandleKeys::new(&keys.index, None)),
            sessions: Arc::new(SessionKeys::new(CLUSTER, &keys.index, Arc::clone(&self.entropy))),
        };
        live.install(&live.root, &keys).unwrap();
        live
    }

    fn change(&self, live: &LiveKeys, change: impl FnOnce(&mut NodeKeys)) {
        let (root, mut keys) = self.load();
        change(&mut keys);
        keys.rewrap(self.data.path(), CLUSTER, &*keys.check_root_keys(&root).unwrap(), &*self.entropy).unwrap();
        live.install(&root, &keys).unwrap();
    }

    fn distribute(&self, live: &LiveKeys, byte: u8) {
        let root = self.root(byte).active();
        self.load().0.append(Arc::clone(&root), &self.path(), &Seal::default()).unwrap();
        assert_eq!(self.start().root.id(), live.root.id(), "a crash between the two files activates nothing");
        let wrapped = NodeKeys::new_generation(CLUSTER, &root, &*self.entropy).unwrap();
        self.change(live, |keys| keys.add_generation(CLUSTER, &root, &wrapped).unwrap());
    }
}

/// Whether `reader` accepts a row, a session token and a handle from `writer`.
fn accepts(reader: &LiveKeys, writer: &LiveKeys) -> [bool; 3] {
    [
        reader.at_rest.decrypt(&ROW, &writer.at_rest.encrypt(&ROW, b"x").unwrap()).is_ok(),
        reader.sessions.decrypt("a", &writer.sessions.encrypt("a", b"x").unwrap()).is_ok(),
        reader.handles.verify(HandleKind::Page, b"x", &writer.handles.sign(HandleKind::Page, b"x")),
    ]
}

#[test]
fn nodes_one_step_apart_read_each_other_and_old_keys_read_nothing_new() {
    let files = KeyFilesOnDisk::new();
    let live = files.start();
    for byte in [2, 3] {
        let before = files.start();
        files.distribute(&live, byte);
        files.distribute(&live, byte);
        let waiting = files.start();
        assert_eq!([accepts(&before, &live), accepts(&before, &waiting)], [[true; 3]; 2]);
        assert!(NodeKeys::load(files.data.path(), CLUSTER, &*before.root).is_err());

        files.change(&live, NodeKeys::activate_newest);
        for node in [&live, &files.start()] {
            assert_eq!(node.root.id(), files.root(byte).id());
            assert_eq!([accepts(&waiting, node), accepts(node, &before)], [[true; 3]; 2]);
            assert_eq!(accepts(&before, node), [false; 3]);
        }

        files.change(&live, NodeKeys::retire_earlier);
        assert_eq!([accepts(&live, &before), accepts(&files.start(), &before)], [[true, false, false]; 2]);
    }
    assert_eq!(fs::read_to_string(files.path()).unwrap().lines().count(), 3);
}

#[test]
fn a_root_key_file_without_its_earlier_lines_is_refused() {
    let files = KeyFilesOnDisk::new();
    files.distribute(&files.start(), 2);
    let refused = files.load().1.check_root_keys(&files.root(2));
    assert!(matches!(refused, Err(Error::MissingRootKey { id }) if id == files.root(1).id()));
}

#[test]
fn a_node_starts_and_reads_its_rows_at_each_step_of_destroying_root_keys() {
    let files = KeyFilesOnDisk::new();
    let (first, live) = (files.start(), files.start());
    let shrink = || {
        let (root, keys) = files.load();
        root.keep_required(&keys, &files.path(), &Seal::default()).unwrap();
        files.start().root.ids()
    };
    for byte in [2, 3] {
        files.distribute(&live, byte);
        files.change(&live, NodeKeys::activate_newest);
        assert_eq!(shrink().len(), 2, "a key that is still required stays");
        files.change(&live, NodeKeys::release_earlier_roots);
        assert_eq!(accepts(&files.start(), &first), [true; 3]);
        assert_eq!(shrink(), [files.root(byte).id()]);
        assert_eq!([accepts(&files.start(), &first), accepts(&files.start(), &live)], [[true; 3]; 2]);
    }
}

#[test]
fn no_earlier_version_of_the_root_key_file_stays_on_the_disk() {
    let files = KeyFilesOnDisk::new();
    let (live, open) = (files.start(), || std::fs::File::open(files.path()).unwrap());
    let first = open();
    files.distribute(&live, 2);
    files.change(&live, NodeKeys::activate_newest);
    files.change(&live, NodeKeys::release_earlier_roots);
    let (second, (root, keys)) = (open(), files.load());
    assert!(root.keep_required(&keys, &files.path(), &Seal::default()).unwrap());
    for old in [first, second] {
        let left = std::io::read_to_string(old).unwrap();
        assert!(!left.is_empty() && left.bytes().all(|byte| byte == 0));
    }
}

#[test]
fn root_key_files_from_editors_are_read_and_damaged_ones_are_refused() {
    let files = KeyFilesOnDisk::new();
    let [one, two] = [1, 2].map(|byte| String::from_utf8(files.root(byte).text().to_vec()).unwrap());
    let both = format!("{one}{two}");
    let parse = |text: &str| RootKeys::parse(text.as_bytes(), Arc::clone(&files.entropy));
    for text in [both.replace('\n', " \r\n\r\n"), format!("\u{feff}{one}\u{feff}{}", two.trim())] {
        assert_eq!(parse(&text).unwrap().text().as_slice(), both.as_bytes());
    }
    for text in [String::new(), format!("{one}{}", &two[..60]), both.replace('\n', ""), one.repeat(3_000)] {
        assert!(parse(&text).is_none());
    }
}

#[test]
fn the_root_key_of_an_abandoned_rotation_is_not_needed() {
    let files = KeyFilesOnDisk::new();
    let live = files.start();
    files.distribute(&live, 2);
    files.distribute(&live, 3);
    files.change(&live, NodeKeys::activate_newest);
    fs::write(files.path(), [1, 3].map(|byte| files.root(byte).text().to_vec()).concat()).unwrap();
    assert_eq!(accepts(&files.start(), &live), [true; 3]);
}
