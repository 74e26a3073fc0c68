//! Frames, the unit in which everything is checksummed and encrypted.
//!
//! Layout, in bytes, little-endian: `BAUD` (4), CRC-32C (4), format (1), kind (1), how much of the file was synced when
//! the frame was made (8), ciphertext length (8), ciphertext. The checksum also covers the frame's offset. The
//! encryption binds the frame to its offset, file, log and node, so a misplaced file is never taken for a torn write.

use std::collections::BTreeSet;
use std::io;
use std::ops::{Deref, Range};
use std::sync::Arc;

use bascule_keyring::at_rest::{AtRestCipher, RowLocation};
use bascule_model::uid::NodeId;
use bascule_storage::raftlog::segments::{FileName, Folder};
use parking_lot::Mutex;

use crate::fields::{Fields, put_numbers};
use crate::limits::READ_LIMIT_BYTES;

const MAGIC: [u8; 4] = *b"BAUD";
const FORMAT: u8 = 1;
const HEADER_BYTES: usize = 26;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// The log's state at the start of a segment.
    Header = 1,
    /// Records, compressed with LZ4.
    Block = 2,
    /// The spans of a closed segment.
    Index = 3,
    /// The totals of a closed segment.
    Summary = 4,
    /// The content of the file `synced`.
    Marker = 5,
}

/// A frame whose checksum is right.
pub(crate) struct Frame<'a> {
    name: FileName,
    pub offset: usize,
    /// The format, the kind and the synced size.
    pub header: &'a [u8],
    ciphertext: &'a [u8],
    pub synced: usize,
}

impl Frame<'_> {
    pub(crate) const fn end(&self) -> usize {
        self.offset + HEADER_BYTES + self.ciphertext.len()
    }

    pub(crate) fn is(&self, kind: Kind) -> bool {
        self.header[..2] == [FORMAT, kind as u8]
    }
}

/// The files of one log, and their key.
#[derive(Clone)]
pub(crate) struct Files {
    pub node: NodeId,
    pub log: &'static str,
    pub folder: Arc<dyn Folder>,
    pub cipher: AtRestCipher,
    /// The segments in which a reader has met damage, until they are checked.
    pub suspects: Arc<Mutex<BTreeSet<u64>>>,
}

impl Files {
    /// Makes the frame to write at `offset`.
    pub(crate) fn encode(
        &self,
        name: FileName,
        offset: usize,
        synced: usize,
        kind: Kind,
        plain: &[u8],
    ) -> io::Result<Vec<u8>> {
        let compressed = (kind == Kind::Block).then(|| lz4_flex::block::compress_prepend_size(plain));
        let mut header = vec![FORMAT, kind as u8];
        put_numbers(&mut header, [synced as u64]);
        self.encrypt(name, offset, &header, compressed.as_deref().unwrap_or(plain))
    }

    /// Makes a frame from its header and its stored content, which for a block is compressed.
    pub(crate) fn encrypt(&self, name: FileName, offset: usize, header: &[u8], content: &[u8]) -> io::Result<Vec<u8>> {
        let context = self.context(name, offset, header);
        let ciphertext = self.cipher.encrypt(&RowLocation::Encoded(&context), content).map_err(io::Error::other)?;
        let length = (ciphertext.len() as u64).to_le_bytes();
        Ok([&MAGIC[..], &checksum(offset, header, &ciphertext), header, &length, &ciphertext].concat())
    }

    /// Returns a frame's stored content, or `None` if the frame is not authentic.
    pub(crate) fn decrypt(&self, frame: &Frame<'_>) -> Option<impl Deref<Target = Vec<u8>> + use<>> {
        let context = self.context(frame.name, frame.offset, frame.header);
        self.cipher.decrypt(&RowLocation::Encoded(&context), frame.ciphertext).ok()
    }

    /// Returns the intact frame, if any, at the start of `bytes`, which were read at `offset`.
    pub(crate) fn parse<'a>(&self, name: FileName, offset: usize, bytes: &'a [u8]) -> Option<Frame<'a>> {
        let mut fields = Fields(bytes.strip_prefix(&MAGIC)?);
        let (sum, header, ciphertext) = (fields.array()?, fields.take(10)?, fields.bytes()?);
        let frame = Frame { name, offset, header, ciphertext, synced: Fields(&header[2..]).size()? };
        (checksum(offset, header, ciphertext) == sum).then_some(frame)
    }

    /// Decrypts a frame and passes its content to `read`, which returns `None` if that is malformed.
    pub(crate) fn decode<T>(
        &self,
        frame: &Frame<'_>,
        kind: Kind,
        read: impl FnOnce(Fields<'_>) -> Option<T>,
    ) -> io::Result<T> {
        let damaged = |why| self.damaged(frame.name, frame.offset, why);
        if !frame.is(kind) {
            return Err(damaged("has a format that this build does not know"));
        }
        let why =
            "cannot be decrypted: the key files are outdated, or it was changed or belongs to another log or node";
        let plain = self.decrypt(frame).ok_or_else(|| damaged(why))?;
        let value = match kind {
            Kind::Block => {
                lz4_flex::block::decompress_size_prepended(&plain).ok().and_then(|block| read(Fields(&block)))
            }
            _ => read(Fields(&plain)),
        };
        value.ok_or_else(|| damaged("is malformed"))
    }

    /// Decodes each of the frames that fill `range`.
    pub(crate) fn load_all<T>(
        &self,
        name: FileName,
        range: Range<usize>,
        kind: Kind,
        mut read: impl FnMut(Fields<'_>) -> Option<T>,
    ) -> io::Result<Vec<T>> {
        let bytes = self.read(name, range.clone())?;
        let (mut offset, mut values) = (range.start, Vec::new());
        while offset < range.end {
            let frame = self.parse(name, offset, &bytes[offset - range.start..]);
            let frame = frame.ok_or_else(|| self.damaged(name, offset, "fails its checksum"))?;
            values.push(self.decode(&frame, kind, &mut read)?);
            offset = frame.end();
        }
        Ok(values)
    }

    /// Decodes the frame at `offset`.
    pub(crate) fn load<T>(
        &self,
        name: FileName,
        offset: usize,
        kind: Kind,
        read: impl FnMut(Fields<'_>) -> Option<T>,
    ) -> io::Result<T> {
        let start = offset.saturating_add(HEADER_BYTES);
        let end = start.saturating_add(self.number_before(name, start)?);
        self.load_all(name, offset..end, kind, read)?.pop().ok_or_else(|| self.damaged(name, offset, "is malformed"))
    }

    /// Reads the number that ends at `end`. No checksum covers it yet.
    pub(crate) fn number_before(&self, name: FileName, end: usize) -> io::Result<usize> {
        let bytes = self.read(name, end.saturating_sub(8)..end)?;
        Fields(&bytes).size().ok_or_else(|| self.damaged(name, end, "ends early"))
    }

    pub(crate) fn read(&self, name: FileName, range: Range<usize>) -> io::Result<Vec<u8>> {
        if range.end > READ_LIMIT_BYTES {
            return Err(self.damaged(name, range.start, "has an impossible length"));
        }
        self.folder.read(name, range.start, range.len()).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => self.missing(name),
            io::ErrorKind::UnexpectedEof => self.damaged(name, range.start, "ends early"),
            _ => error,
        })
    }

    pub(crate) fn damaged(&self, name: FileName, offset: usize, why: &str) -> io::Error {
        self.suspect(name);
        let path = self.folder.path(name);
        io::Error::new(io::ErrorKind::InvalidData, format!("the data at byte {offset} of `{}` {why}", path.display()))
    }

    pub(crate) fn missing(&self, name: FileName) -> io::Error {
        self.suspect(name);
        io::Error::new(io::ErrorKind::InvalidData, format!("`{}` is missing", self.folder.path(name).display()))
    }

    fn suspect(&self, name: FileName) {
        if let FileName::Segment(first) = name {
            self.suspects.lock().insert(first);
        }
    }

    /// Lists the segments, oldest first.
    pub(crate) fn segments(&self) -> io::Result<Vec<u64>> {
        let number = |name| if let FileName::Segment(first) = name { Some(first) } else { None };
        Ok(self.folder.list()?.into_iter().filter_map(number).collect())
    }

    fn context(&self, name: FileName, offset: usize, header: &[u8]) -> Vec<u8> {
        let segment = if let FileName::Segment(first) = name { first } else { u64::MAX };
        let place = [self.node.0, segment, offset as u64].map(u64::to_le_bytes);
        [b"audit log ", self.log.as_bytes(), place.as_flattened(), header].concat()
    }
}

/// Whether the error is about a file's content, so that trying again cannot help.
pub(crate) fn is_damage(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::InvalidData
}

fn checksum(offset: usize, header: &[u8], ciphertext: &[u8]) -> [u8; 4] {
    [&(offset as u64).to_le_bytes()[..], header, ciphertext].into_iter().fold(0, crc32c::crc32c_append).to_le_bytes()
}
