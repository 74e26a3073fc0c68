//! Tests uploads and retention in a folder, with indexes that are not encrypted.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use bytes::Bytes;

use bascule_model::ambient::{Entropy, NoEntropy, PortFuture, Spawn, TaskKind};
use bascule_model::id::ClusterId;
use bascule_model::time::Millis;

use crate::Error;
use crate::inspection::{Inspection, inspect};
use crate::names::Series;
use crate::part::Part;
use crate::probe::probe;
use crate::record::Findings;
use crate::retention::{Remains, Retention, prune};
use crate::store::Store;
use crate::unlisted::Unlisted;
use crate::upload::Upload;

#[derive(Default)]
struct Ambient(AtomicU8);

impl Spawn for Ambient {
    fn spawn(&self, _: TaskKind, _: PortFuture<'static, ()>) {}

    fn block(&self, _: TaskKind, work: Box<dyn FnOnce() + Send>) {
        work();
    }
}

impl Entropy for Ambient {
    fn fill(&self, bytes: &mut [u8]) -> Result<(), NoEntropy> {
        bytes.fill(self.0.fetch_add(1, Ordering::Relaxed));
        Ok(())
    }
}

fn day(number: u64) -> Millis {
    Millis(number * 86_400_000)
}

fn read_index(index: Bytes) -> Result<Vec<Part>, String> {
    let (mut rest, mut parts) = (&index[..], Vec::new());
    while let Some((length, after)) = rest.split_first() {
        let (record, after) = after.split_at_checked(usize::from(*length)).ok_or("it is cut off")?;
        parts.push(Part::decode(record).ok_or("it is damaged")?);
        rest = after;
    }
    Ok(parts)
}

struct Place {
    folder: tempfile::TempDir,
    ambient: Arc<Ambient>,
    store: Store,
    series: Series,
    unlisted: Unlisted,
}

impl Place {
    fn new() -> Self {
        let (folder, ambient) = (tempfile::tempdir().unwrap(), Arc::<Ambient>::default());
        let store = Store::in_folder(folder.path().to_owned(), Arc::clone(&ambient) as _);
        Self { folder, ambient, store, series: Series::new(ClusterId([1; 16]), 1), unlisted: Unlisted::default() }
    }

    fn path(&self, name: &str) -> std::path::PathBuf {
        self.folder.path().join(name)
    }

    async fn indexes(&self) -> Vec<String> {
        self.store.list("").await.unwrap().into_keys().filter(|name| self.series.has_index(name)).collect()
    }

    async fn parts(&self, index: &str) -> Vec<Part> {
        read_index(self.store.get(index).await.unwrap()).unwrap()
    }

    /// Stores a part for each letter, and the index unless the backup `breaks_off`. Returns the number of new parts.
    async fn back_up(&self, on: u64, letters: &str, breaks_off: bool) -> u64 {
        let earlier = match self.indexes().await.pop() {
            Some(index) => self.parts(&index).await,
            None => Vec::new(),
        };
        let entropy = Arc::clone(&self.ambient) as _;
        let earlier = inspect(&self.store, &self.series, earlier, day(on)).await.unwrap();
        let upload = Upload::start((&self.store, &self.series), day(on), (earlier, &self.unlisted), entropy);
        let mut parts = Vec::new();
        for letter in letters.bytes() {
            parts.push(upload.save(vec![letter; 984]).await.unwrap());
        }
        let sent = upload.sent_bytes() / 1_000;
        if !breaks_off {
            let records = parts.iter().map(Part::encode).flat_map(|it| [vec![it.len() as u8], it].concat());
            upload.finish(&parts, records.collect()).await.unwrap();
        }
        sent
    }

    async fn prune(&self, keep: usize, before: u64) -> Result<Remains, Error> {
        let rule = Retention { keep, before: day(before), unlisted: self.unlisted.names(), ..Retention::default() };
        prune(&self.store, &self.series, rule, &|index| read_index(index).map(Some)).await
    }

    /// Returns the letters of each backup, with `?` for a part that cannot be read, and the number of stored parts.
    async fn contents(&self) -> (String, usize) {
        let mut all = Vec::new();
        for index in self.indexes().await {
            let mut letters = String::new();
            for part in self.parts(&index).await {
                letters.push(self.store.get_part(&part).await.map_or('?', |plain| plain[0].into()));
            }
            all.push(letters);
        }
        (all.join(" "), self.store.list(&self.series.parts_folder()).await.unwrap().len())
    }
}

#[tokio::test]
async fn backups_share_parts_and_stay_whole_when_older_ones_go() {
    let place = Place::new();
    for (on, letters, sent, kept, parts) in
        [(1, "abc", 3, "abc", 3), (2, "bcd", 1, "abc bcd", 4), (3, "cde", 1, "bcd cde", 4)]
    {
        assert_eq!(place.back_up(on, letters, false).await, sent);
        place.prune(1, on).await.unwrap();
        assert_eq!(place.contents().await, (kept.to_owned(), parts));
    }
    let stored = fs::read(place.path(&place.parts(&place.indexes().await[0]).await[0].name)).unwrap();
    assert!(!stored.windows(8).any(|bytes| bytes == b"bbbbbbbb"));
}

#[tokio::test]
async fn leftovers_go_but_not_what_a_later_backup_or_another_writer_has_stored() {
    let mut place = Place::new();
    place.back_up(1, "a", false).await;
    place.back_up(2, "bc", true).await;
    place.back_up(4, "d", true).await;
    place.unlisted = Unlisted::default();
    let [manual, partial] =
        ["monday.backup".to_owned(), place.series.index(day(2)) + ".partial"].map(|it| place.path(&it));
    [&manual, &partial].into_iter().for_each(|path| fs::write(path, "").unwrap());
    place.prune(5, 3).await.unwrap();
    assert_eq!((place.contents().await, manual.exists(), partial.exists()), (("a".to_owned(), 2), true, false));
    let original = std::mem::replace(&mut place.series, Series::new(ClusterId([1; 16]), 2));
    place.prune(0, 9).await.unwrap();
    place.series = original;
    assert_eq!(place.contents().await, ("a".to_owned(), 2));
}

#[tokio::test]
async fn lost_and_damaged_parts_are_stored_again_which_repairs_earlier_backups() {
    let place = Place::new();
    place.back_up(1, "abc", false).await;
    let parts = place.parts(&place.indexes().await[0]).await;
    fs::remove_file(place.path(&parts[0].name)).unwrap();
    fs::write(place.path(&parts[1].name), [0; 1_000]).unwrap();
    assert!(parts[1].encrypt_again(vec![b'x'; 984]).is_err());
    assert_eq!([place.back_up(2, "abc", false).await, place.back_up(3, "abc", false).await], [2, 0]);
    assert_eq!(place.contents().await, ("abc abc abc".to_owned(), 3));
}

#[tokio::test]
async fn a_backup_with_a_part_that_cannot_be_repaired_is_reported_and_not_counted() {
    let place = Place::new();
    for (on, letters) in [(1, "a"), (2, "b"), (3, "c")] {
        place.back_up(on, letters, false).await;
    }
    let (indexes, mut findings) = (place.indexes().await, Findings::default());
    let (damaged, repaired) = (place.parts(&indexes[1]).await, place.parts(&indexes[2]).await);
    findings.add_damage(&[damaged[0].name.clone(), repaired[0].name.clone()], &repaired, day(3));
    for (keep, kept, spoiled) in [(2, "a b c", &indexes[1][..]), (1, "c", "")] {
        let rule = Retention { keep, before: day(4), damaged: findings.damaged.clone(), ..Retention::default() };
        findings = findings.with_remains(
            prune(&place.store, &place.series, rule, &|index| read_index(index).map(Some)).await.unwrap(),
        );
        assert_eq!((&*place.contents().await.0, &*findings.newest_spoiled), (kept, spoiled));
        assert_eq!([3, 4].map(|on| findings.has_damage(day(on))), [true, !spoiled.is_empty()]);
    }
    assert_eq!((findings.damage_parts, findings.damaged.len()), (2, 0));
}

#[tokio::test]
async fn the_next_attempt_uses_the_parts_of_a_failed_one_unless_the_root_key_has_changed() {
    for (root_key, now, sent) in [("old", Millis(day(1).0 + 1), 2), ("new", day(1), 4), ("old", day(2), 4)] {
        let place = Place::new();
        place.unlisted.begin(Some("old".to_owned()), day(1));
        place.back_up(1, "abc", true).await;
        fs::write(place.path(&place.unlisted.names()[0]), [0; 1_000]).unwrap();
        place.prune(1, 2).await.unwrap();
        place.unlisted.begin(Some(root_key.to_owned()), now);
        assert_eq!(place.back_up(2, "abcd", false).await, sent, "{root_key}");
        place.prune(1, 3).await.unwrap();
        assert_eq!(place.contents().await, ("abcd".to_owned(), 4));
    }
}

#[tokio::test]
async fn a_probe_leaves_nothing_and_tries_the_folder_of_the_parts() {
    let place = Place::new();
    assert_eq!(probe(&place.store, "1").await, Ok(None));
    assert_eq!(fs::read_dir(place.path("")).unwrap().count(), 0);
    fs::write(place.path("parts"), "").unwrap();
    assert!(probe(&place.store, "2").await.unwrap_err().text.contains("parts/probe-2"));
}

#[tokio::test]
async fn a_backup_without_its_parts_does_not_replace_a_whole_one() {
    let place = Place::new();
    for (on, letters) in [(1, "a"), (2, "b"), (3, "c")] {
        place.back_up(on, letters, false).await;
    }
    let newest = place.indexes().await.pop().unwrap();
    fs::remove_file(place.path(&place.parts(&newest).await[0].name)).unwrap();
    place.prune(1, 4).await.unwrap();
    assert_eq!(place.contents().await, ("b ?".to_owned(), 1));
    fs::write(place.path(&newest), "damaged").unwrap();
    assert!(place.prune(1, 4).await.unwrap_err().text.contains(&newest));
    assert_eq!(place.indexes().await.len(), 2);
}

#[tokio::test]
async fn the_newest_whole_backup_of_the_preferred_ones_stays() {
    let place = Place::new();
    for (on, letters) in [(1, "a"), (2, "b"), (3, "c"), (4, "d"), (5, "e")] {
        place.back_up(on, letters, false).await;
    }
    let indexes = place.indexes().await;
    let (preferred, damaged) = (indexes[..3].iter().cloned().collect(), place.parts(&indexes[2]).await.remove(0).name);
    let rule = Retention { keep: 1, before: day(6), preferred, damaged: vec![damaged], ..Retention::default() };
    let remains = prune(&place.store, &place.series, rule, &|index| read_index(index).map(Some)).await.unwrap();
    assert_eq!((place.contents().await.0.as_str(), remains.preferred.as_ref()), ("b c e", Some(&indexes[1])));
}

#[tokio::test]
async fn a_backup_under_a_destroyed_root_key_stays_whole_until_it_is_replaced() {
    let place = Place::new();
    for (on, letters) in [(1, "a"), (2, "b"), (3, "c")] {
        place.back_up(on, letters, false).await;
    }
    let closed = place.store.get(&place.indexes().await[0]).await.unwrap();
    let read = |index: Bytes| (index != closed).then(|| read_index(index)).transpose();
    for (keep, expected) in [(3, ("a b c", 3)), (2, ("b c", 2))] {
        let rule = Retention { keep, before: day(4), ..Retention::default() };
        prune(&place.store, &place.series, rule, &read).await.unwrap();
        assert_eq!(place.contents().await, (expected.0.to_owned(), expected.1));
    }
}

#[tokio::test]
async fn no_index_is_written_if_a_part_has_gone_meanwhile() {
    let place = Place::new();
    let entropy = Arc::clone(&place.ambient) as _;
    let upload =
        Upload::start((&place.store, &place.series), day(1), (Inspection::default(), &place.unlisted), entropy);
    let mut part = upload.save(b"a".to_vec()).await.unwrap();
    fs::remove_file(place.path(&part.name)).unwrap();
    assert!(upload.finish(std::slice::from_ref(&part), Bytes::new()).await.is_err());
    assert!(place.indexes().await.is_empty());
    part.name = "parts/../../key".to_owned();
    assert!(Part::decode(&part.encode()).is_none());
}

#[tokio::test]
async fn a_missing_folder_is_not_created() {
    let place = Place::new();
    let store = Store::in_folder(place.path("unmounted"), Arc::clone(&place.ambient) as _);
    assert!(store.list("").await.is_err() && store.list("parts/").await.is_err());
    assert!(probe(&store, "1").await.is_err() && store.get("a").await.unwrap_err().cause == crate::Cause::Other);
    assert!(store.put("parts/a", Bytes::new()).await.is_err() && !place.path("unmounted").exists());
}
