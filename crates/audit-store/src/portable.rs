//! Segments in backups. A restored cluster has other keys, so they are decrypted here and encrypted again there.
//!
//! A portable segment lists the intact frames, each as its offset, its header and its content. Encryption adds a fixed
//! number of bytes, so the frames keep their offsets, which the index and the summary refer to.

use std::io;

use bascule_storage::raftlog::segments::FileName;

use crate::fields::{Fields, put_bytes, put_numbers};
use crate::frame::Kind;
use crate::limits::READ_LIMIT_BYTES;
use crate::log_folder::{LogFolder, Place, Source, fetch};
use crate::segment_bytes::{combine, end_with_summary, first_damage, frames, write_at};

/// A segment in plain text.
pub struct PortableSegment {
    /// Its frames. Empty if it has expired or is lost.
    pub frames: Vec<u8>,
    /// The log's oldest segment that has not expired.
    pub first: u64,
    /// The segment after it.
    pub next: Option<u64>,
    /// Whether none of its records is missing, other than by expiry.
    pub is_whole: bool,
}

impl LogFolder {
    /// Fetches a segment of this log, up to `end`, from as many sources as it takes. Reads no local file.
    ///
    /// # Errors
    /// Fails if no source answers.
    pub fn export(&self, sources: &[Source], segment: u64, end: Place) -> io::Result<PortableSegment> {
        let (mut bytes, mut found) = (Vec::new(), Err(io::Error::other("no node has it")));
        for source in sources {
            let mut part = match fetch(source, segment) {
                Ok(part) => part,
                Err(error) => {
                    found = found.map_err(|_| error);
                    continue;
                }
            };
            if segment == end.segment {
                part.bytes.truncate(end.offset);
            }
            bytes = combine(&self.files, segment, &bytes, &part.bytes).unwrap_or(bytes);
            let is_intact = first_damage(&self.files, segment, &bytes, segment < end.segment).is_none();
            let is_whole = part.first > segment || (is_intact && (segment < end.segment || bytes.len() == end.offset));
            let next = part.next.or(found.ok().and_then(|it: PortableSegment| it.next));
            let next = next.filter(|next| *next > segment && *next <= end.segment);
            found = Ok(PortableSegment { frames: Vec::new(), first: part.first, next, is_whole });
            if is_whole {
                break;
            }
        }
        let mut portable = found?;
        for frame in frames(&self.files, segment, &bytes) {
            let Some(content) = self.files.decrypt(&frame) else { continue };
            put_numbers(&mut portable.frames, [frame.offset as u64]);
            for field in [frame.header, &content[..]] {
                put_bytes(&mut portable.frames, |out| out.extend_from_slice(field));
            }
        }
        Ok(portable)
    }

    /// Stores exported frames as a segment of this copy. Segments before `first` have expired.
    ///
    /// # Errors
    /// Fails on an I/O error, or if the frames are malformed.
    pub fn import(&self, segment: u64, first: u64, frames: &[u8]) -> io::Result<()> {
        let malformed = || io::Error::other(format!("a segment of {} is malformed", self.id.name()));
        let (name, mut bytes) = (FileName::Segment(segment), Vec::new());
        let frames = Fields(frames).list(|it| Some((it.size()?, it.bytes()?, it.bytes()?))).ok_or_else(malformed)?;
        for (offset, header, content) in frames {
            if offset < bytes.len() || offset > READ_LIMIT_BYTES {
                return Err(malformed());
            }
            let frame = self.files.encrypt(name, offset, header, content)?;
            write_at(&mut bytes, offset, &frame);
            if self.files.parse(name, offset, &frame).ok_or_else(malformed)?.is(Kind::Summary) {
                end_with_summary(&mut bytes, offset, offset + frame.len());
            }
        }
        self.create()?;
        self.expire_before(first)?;
        if bytes.is_empty() { Ok(()) } else { self.replace(segment, &bytes) }
    }
}
