//! One segment of the history: a file of encrypted blocks, and its index.
//!
//! `NUMBER-SINCE.blocks` is a series of items: a length (4 bytes, big-endian) and a ciphertext, which is bound to its
//! file and offset. All events from the time `SINCE` on are in this segment or a later one.
//! Consecutive blocks form *pages*, which are what the index points to.
//!
//! `NUMBER-SINCE.index` is written when the segment is closed. Its items are the partitions of the event ids, then the
//! summary; its last 8 bytes are the summary's offset. Only the summary stays in memory, and finding an id reads one
//! partition. A missing or damaged summary is rebuilt from the blocks.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use bytes::Bytes;
use prost::Message;

use bascule_keyring::at_rest::{AtRestCipher, RowLocation};
use bascule_model::shares::BytesByAccount;
use bascule_statemachine::shard::message_steps::ID_BYTES;

use crate::block::{Block, Gap, GapCause};
use crate::encoded_block::EncodedBlock;
use crate::recent_pages::RecentPages;

/// A page takes no more blocks once it has this size.
pub(crate) const PAGE_BYTES: u64 = 256 << 10;
/// A segment is closed at this size at the latest. So it has fewer than 256 pages, and one byte can name a page.
pub(crate) const SEGMENT_LIMIT_BYTES: u64 = 16 << 20;
/// The average number of ids in a partition.
const PARTITION_IDS: usize = 4_096;
/// The attempts, and the ends, of this many consecutive events share a key in the index.
const RUN_SEQUENCES: u64 = 512;
/// No file is larger unless it is damaged.
const READ_LIMIT_BYTES: u64 = 4 * SEGMENT_LIMIT_BYTES;
const BLOCKS: &str = "blocks";
const INDEX: &str = "index";

/// The history's folder, and what all readers of its files share.
pub(crate) struct Folder {
    pub(crate) path: PathBuf,
    pub(crate) cipher: AtRestCipher,
    /// Segments with a lower number have been deleted.
    pub(crate) first_number: AtomicU64,
    /// How often a part of a file could not be read.
    pub(crate) damaged_reads: AtomicU64,
    recent_pages: RecentPages,
}

impl Folder {
    pub(crate) fn new(path: PathBuf, cipher: AtRestCipher) -> Self {
        let (first_number, damaged_reads) = (AtomicU64::new(0), AtomicU64::new(0));
        Self { path, cipher, first_number, damaged_reads, recent_pages: RecentPages::default() }
    }

    /// Returns the segments that have a file, oldest first, without reading them.
    pub(crate) fn list(&self) -> Vec<Segment> {
        let parse = |path: PathBuf| {
            let (number, since_ms) = path.file_stem()?.to_str()?.split_once('-')?;
            let segment = Segment::new(number.parse().ok()?, since_ms.parse().ok()?);
            [BLOCKS, INDEX].iter().any(|kind| segment.path(self, kind) == path).then_some(segment)
        };
        let entries = fs::read_dir(&self.path).into_iter().flatten().flatten();
        let mut segments: Vec<Segment> = entries.filter_map(|entry| parse(entry.path())).collect();
        segments.sort_by_key(|segment| segment.number);
        segments.dedup_by_key(|segment| segment.number);
        segments
    }
}

/// What a page may hold, besides event ids.
#[derive(Clone, Copy)]
pub(crate) enum Key {
    /// Events of this bus.
    Bus(u64),
    /// Attempts for the event with this group and sequence.
    Attempts(u32, u64),
    /// Ends of its deliveries.
    Ends(u32, u64),
    /// Steps of messages that can change the outcome of an event, in this queue.
    MessageOutcomes(u64),
}

impl Key {
    /// A collision only makes a query read one more page.
    pub(crate) fn hashed(self) -> u32 {
        let (kind, value) = match self {
            Self::Bus(bus) => (0, bus),
            Self::MessageOutcomes(queue) => (u64::MAX, queue),
            Self::Attempts(group, sequence) => (2 * u64::from(group) + 1, sequence / RUN_SEQUENCES),
            Self::Ends(group, sequence) => (2 * u64::from(group) + 2, sequence / RUN_SEQUENCES),
        };
        (mix(mix(kind) ^ value) >> 32) as u32
    }
}

/// Spreads the bits of a number. Index files depend on it, so it must never change.
const fn mix(value: u64) -> u64 {
    let product = value.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (product ^ (product >> 32)).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

/// An id's entry in the index: 32 bits that choose its partition, 24 more of its hash, and its page.
fn id_entry(id: &[u8], page: u8) -> u64 {
    let id = u128::from_be_bytes(id.try_into().unwrap_or_default());
    let hash = mix(mix((id >> 64) as u64) ^ id as u64);
    ((hash ^ (hash >> 32)) & !0xff) | u64::from(page)
}

/// What a block adds to the index, on whichever page it is written.
pub(crate) struct BlockIndex {
    /// The entries of the ids of its events and messages, for page 0.
    ids: Vec<u64>,
    /// The hashes of its [`Key`]s.
    keys: Vec<u32>,
    /// The time of its oldest event; the maximum if it has none.
    pub(crate) oldest_ms: u64,
    newest_ms: u64,
    estimated_size: u64,
    account_sizes: BytesByAccount,
}

impl BlockIndex {
    pub(crate) fn of(block: &Block) -> Self {
        let (mut ids, mut keys, mut bus) = (Vec::new(), Vec::new(), None);
        let (mut oldest_ms, mut newest_ms) = (u64::MAX, 0_u64);
        for event in block.events() {
            ids.push(id_entry(event.id, 0));
            oldest_ms = oldest_ms.min(event.with.received_ms);
            newest_ms = newest_ms.max(event.with.received_ms);
            if bus.replace(event.bus()) != Some(event.bus()) {
                keys.push(Key::Bus(event.bus()).hashed());
            }
        }
        let same_run = |a: u64, b: u64| a / RUN_SEQUENCES == b / RUN_SEQUENCES;
        for of in &block.progress {
            for run in of.attempts.chunk_by(|a, b| same_run(a.sequence, b.sequence)) {
                keys.push(Key::Attempts(of.group, run[0].sequence).hashed());
            }
            for run in of.ends.chunk_by(|a, b| same_run(a.sequence, b.sequence)) {
                keys.push(Key::Ends(of.group, run[0].sequence).hashed());
            }
        }
        for steps in &block.messages {
            ids.extend(steps.ids.chunks(ID_BYTES).map(|id| id_entry(id, 0)));
            keys.extend(steps.changes_outcome().then(|| Key::MessageOutcomes(steps.queue).hashed()));
        }
        let (estimated_size, account_sizes) = (block.estimated_size(), block.account_sizes());
        Self { ids, keys, oldest_ms, newest_ms, estimated_size, account_sizes }
    }
}

/// Consecutive blocks.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Page {
    #[prost(uint64, tag = "1")]
    pub(crate) start: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) end: u64,
    /// The times of its oldest and its newest event.
    #[prost(uint64, tag = "3")]
    pub(crate) oldest_ms: u64,
    #[prost(uint64, tag = "4")]
    pub(crate) newest_ms: u64,
    /// The hashes of its [`Key`]s, ascending.
    #[prost(fixed32, repeated, tag = "5")]
    pub(crate) keys: Vec<u32>,
}

impl Page {
    pub(crate) fn has(&self, hashed_key: u32) -> bool {
        self.keys.binary_search(&hashed_key).is_ok()
    }

    fn add(&mut self, hashed: u32) {
        if let Err(at) = self.keys.binary_search(&hashed) {
            self.keys.insert(at, hashed);
        }
    }
}

/// The part of the index that stays in memory.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Summary {
    #[prost(message, repeated, tag = "1")]
    pub(crate) pages: Vec<Page>,
    /// The offset of each partition in the index file, and that of the summary. Empty without an index file.
    #[prost(uint64, repeated, tag = "2")]
    offsets: Vec<u64>,
    #[prost(message, repeated, tag = "3")]
    pub(crate) gaps: Vec<Gap>,
    /// When the last block was written.
    #[prost(uint64, tag = "4")]
    pub(crate) written_ms: u64,
    /// What each account takes of the blocks.
    #[prost(btree_map = "uint64, uint64", tag = "5")]
    pub(crate) accounts: BytesByAccount,
}

#[derive(Clone, PartialEq, Message)]
struct Partition {
    /// The low halves of the ids' entries.
    #[prost(fixed32, repeated, tag = "1")]
    entries: Vec<u32>,
}

/// A segment, as far as it is kept in memory.
#[derive(Clone)]
pub(crate) struct Segment {
    pub(crate) number: u64,
    /// All events from this time on are in this segment or a later one.
    pub(crate) since_ms: u64,
    pub(crate) summary: Summary,
    /// The entries of the event ids, until the index file has them.
    pub(crate) ids: Vec<u64>,
}

impl Segment {
    pub(crate) fn new(number: u64, since_ms: u64) -> Self {
        Self { number, since_ms, summary: Summary { written_ms: since_ms, ..Summary::default() }, ids: Vec::new() }
    }

    fn path(&self, folder: &Folder, kind: &str) -> PathBuf {
        folder.path.join(format!("{:010}-{}.{kind}", self.number, self.since_ms))
    }

    pub(crate) fn block_bytes(&self) -> u64 {
        self.summary.pages.last().map_or(0, |page| page.end)
    }

    /// The space that it takes once it is closed. Each of its two files is rounded up by the file system.
    pub(crate) fn disk_bytes(&self) -> u64 {
        let keys: usize = self.summary.pages.iter().map(|page| 10 + page.keys.len()).sum();
        let partitions = self.summary.offsets.last().copied().unwrap_or_default();
        self.block_bytes() + partitions + 4 * (self.ids.len() + keys) as u64 + 8_192
    }

    pub(crate) fn newest_ms(&self) -> u64 {
        self.summary.pages.iter().map(|page| page.newest_ms).max().unwrap_or_default()
    }

    fn location(&self, kind: &str, offset: u64) -> Vec<u8> {
        format!("history/{}-{}.{kind}@{offset}", self.number, self.since_ms).into_bytes()
    }

    /// Returns an item's length and its ciphertext.
    fn encrypt(&self, folder: &Folder, (kind, offset): (&str, u64), plain: &[u8]) -> io::Result<([u8; 4], Vec<u8>)> {
        let encrypted = folder.cipher.encrypt(&RowLocation::Encoded(&self.location(kind, offset)), plain);
        let encrypted = encrypted.map_err(|error| io::Error::other(error.to_string()))?;
        let length = u32::try_from(encrypted.len()).map_err(io::Error::other)?;
        Ok((length.to_be_bytes(), encrypted))
    }

    /// Reads the items between two offsets, each with its end. An item that cannot be read is `None`.
    fn read<M: Message + Default>(&self, folder: &Folder, kind: &str, start: u64, end: u64) -> Vec<(u64, Option<M>)> {
        let mut bytes = vec![0; end.saturating_sub(start).min(READ_LIMIT_BYTES) as usize];
        // What cannot be read stays zero, so a truncated file still gives its first items.
        let _ = File::open(self.path(folder, kind)).and_then(|file| file.read_exact_at(&mut bytes, start));
        let (mut items, mut rest, mut offset) = (Vec::new(), bytes.as_slice(), start);
        while offset < end {
            let split = rest.split_first_chunk::<4>();
            let split = split.and_then(|(length, rest)| rest.split_at_checked(u32::from_be_bytes(*length) as usize));
            let Some((encrypted, after)) = split.filter(|(encrypted, _)| !encrypted.is_empty()) else {
                items.push((end, None));
                break;
            };
            let plain = folder.cipher.decrypt(&RowLocation::Encoded(&self.location(kind, offset)), encrypted).ok();
            let item = plain.and_then(|mut plain| M::decode(Bytes::from(std::mem::take(&mut *plain))).ok());
            (rest, offset) = (after, offset + 4 + encrypted.len() as u64);
            items.push((offset, item));
        }
        items
    }

    /// Reads the blocks of a page. One that cannot be read is `None`.
    pub(crate) fn read_page(&self, folder: &Folder, page: &Page) -> Vec<Option<Block>> {
        self.read::<Block>(folder, BLOCKS, page.start, page.end).into_iter().map(|(_, block)| block).collect()
    }

    /// Returns the undamaged blocks of a page, and whether those are all. They may come from an earlier read.
    pub(crate) fn shared_page(&self, folder: &Folder, page: &Page) -> (Vec<Arc<Block>>, bool) {
        folder.recent_pages.blocks(self.number, page.start..page.end, |bytes| {
            self.read::<Block>(folder, BLOCKS, bytes.start, bytes.end).into_iter().map(|(_, block)| block).collect()
        })
    }

    /// Returns the numbers of the pages that may have this event, or `None` if the index is damaged.
    pub(crate) fn pages_with(&self, folder: &Folder, id: &[u8]) -> Option<Vec<usize>> {
        let (wanted, offsets) = (id_entry(id, 0), &self.summary.offsets);
        let entries: Vec<u32> = match offsets.len() {
            0 | 1 => self.ids.iter().filter(|entry| **entry >> 8 == wanted >> 8).map(|entry| *entry as u32).collect(),
            count => {
                let at = (wanted >> 32) as usize % (count - 1);
                self.read::<Partition>(folder, INDEX, offsets[at], offsets[at + 1]).pop()?.1?.entries
            }
        };
        let matching = entries.into_iter().filter(|entry| entry >> 8 == (wanted as u32) >> 8);
        let mut pages: Vec<usize> = matching.map(|entry| usize::from(entry as u8)).collect();
        pages.dedup();
        Some(pages)
    }

    fn create_file(&self, folder: &Folder, kind: &str) -> io::Result<File> {
        DirBuilder::new().recursive(true).mode(0o700).create(&folder.path)?;
        OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(self.path(folder, kind))
    }

    /// Creates the file of blocks.
    pub(crate) fn create(&self, folder: &Folder) -> io::Result<File> {
        self.create_file(folder, BLOCKS)
    }

    /// Writes a block. After a failure, the next block overwrites what was written.
    pub(crate) fn append(
        &mut self,
        folder: &Folder,
        file: &File,
        block: &EncodedBlock,
        now_ms: u64,
        gaps: &[Gap],
    ) -> io::Result<()> {
        let start = self.block_bytes();
        let (length, encrypted) = self.encrypt(folder, (BLOCKS, start), &block.plaintext(now_ms, gaps))?;
        file.write_all_at(&length, start)?;
        file.write_all_at(&encrypted, start + 4)?;
        self.index(&block.index, now_ms, gaps, start + 4 + encrypted.len() as u64);
        Ok(())
    }

    /// Adds the next block, which ends at `end`, to the index.
    fn index(&mut self, block: &BlockIndex, block_ms: u64, block_gaps: &[Gap], end: u64) {
        let start = self.block_bytes();
        let Summary { pages, gaps, written_ms, accounts, .. } = &mut self.summary;
        for (account, size) in &block.account_sizes {
            *accounts.entry(*account).or_default() += size * (end - start) / block.estimated_size;
        }
        if pages.last().is_none_or(|page| page.end - page.start >= PAGE_BYTES) {
            pages.push(Page { start, end, oldest_ms: u64::MAX, newest_ms: 0, keys: Vec::new() });
        }
        let number = pages.len() - 1;
        let page = &mut pages[number];
        page.end = end;
        page.oldest_ms = page.oldest_ms.min(block.oldest_ms);
        page.newest_ms = page.newest_ms.max(block.newest_ms);
        block.keys.iter().for_each(|hashed| page.add(*hashed));
        self.ids.extend(block.ids.iter().map(|entry| entry | u64::from(number as u8)));
        block_gaps.iter().for_each(|gap| gap.add_to(gaps));
        *written_ms = block_ms.max(*written_ms);
    }

    /// Writes the index file, and frees the ids. After a failure they stay in memory.
    pub(crate) fn close(&mut self, folder: &Folder) -> io::Result<()> {
        let mut partitions = vec![Partition::default(); self.ids.len() / PARTITION_IDS + 1];
        let count = partitions.len();
        for entry in &self.ids {
            partitions[(entry >> 32) as usize % count].entries.push(*entry as u32);
        }
        let (mut bytes, mut summary) = (Vec::new(), Summary { offsets: vec![0], ..self.summary.clone() });
        for partition in partitions {
            self.add_to_index(folder, &mut bytes, &partition)?;
            summary.offsets.push(bytes.len() as u64);
        }
        let offset = bytes.len() as u64;
        self.add_to_index(folder, &mut bytes, &summary)?;
        bytes.extend(offset.to_be_bytes());
        self.create_file(folder, INDEX)?.write_all_at(&bytes, 0)?;
        (self.summary, self.ids) = (summary, Vec::new());
        Ok(())
    }

    fn add_to_index(&self, folder: &Folder, bytes: &mut Vec<u8>, item: &impl Message) -> io::Result<()> {
        let (length, encrypted) = self.encrypt(folder, (INDEX, bytes.len() as u64), &item.encode_to_vec())?;
        bytes.extend(length.into_iter().chain(encrypted));
        Ok(())
    }

    /// Reads the summary, and returns whether there is a valid one.
    pub(crate) fn load(&mut self, folder: &Folder) -> bool {
        let read = || {
            let (file, mut offset) = (File::open(self.path(folder, INDEX)).ok()?, [0; 8]);
            let end = file.metadata().ok()?.len().checked_sub(8)?;
            file.read_exact_at(&mut offset, end).ok()?;
            self.read::<Summary>(folder, INDEX, u64::from_be_bytes(offset), end).pop()?.1
        };
        let Some(summary) = read() else { return false };
        self.summary = summary;
        true
    }

    /// Rebuilds the index in memory from the blocks. Returns the number of blocks that cannot be read.
    pub(crate) fn rebuild(&mut self, folder: &Folder, now_ms: u64) -> u64 {
        let size = fs::metadata(self.path(folder, BLOCKS)).map(|metadata| metadata.len());
        let blocks = size.map_or_else(|_| vec![(0, None)], |size| self.read::<Block>(folder, BLOCKS, 0, size));
        let (mut damaged, mut damaged_from) = (0, None);
        for (end, block) in blocks {
            let Some(block) = block else {
                damaged += 1;
                damaged_from = damaged_from.or(Some(self.summary.written_ms));
                continue;
            };
            if let Some(from_ms) = damaged_from.take() {
                Gap::new(GapCause::Damaged, from_ms, block.written_ms).add_to(&mut self.summary.gaps);
            }
            self.index(&BlockIndex::of(&block), block.written_ms, &block.gaps, end);
        }
        if let Some(from_ms) = damaged_from {
            Gap::new(GapCause::Damaged, from_ms, now_ms).add_to(&mut self.summary.gaps);
        }
        damaged
    }

    /// Deletes its files.
    pub(crate) fn delete(&self, folder: &Folder) -> io::Result<()> {
        [BLOCKS, INDEX].into_iter().try_for_each(|kind| match fs::remove_file(self.path(folder, kind)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            other => other,
        })
    }
}
