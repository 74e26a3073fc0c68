//! Extracts the damaged SST file and offset from a RocksDB error message.

use std::fs;
use std::path::PathBuf;

use crate::files::FileOffset;

/// Size of the magic number at the end of every SST file.
const MAGIC_BYTES: u64 = 8;

/// Parses the file, offset and reason from a RocksDB error. Returns `None` if it mentions no SST file.
#[must_use]
pub fn locate_damage(message: &str) -> Option<(FileOffset, &'static str)> {
    let end = message.find(".sst")? + ".sst".len();
    let file = PathBuf::from(message[..end].rsplit(char::is_whitespace).next()?);
    let length = fs::metadata(&file).map(|facts| facts.len());
    let offset = message[end..].split_whitespace().skip_while(|word| *word != "offset").nth(1);
    let offset = offset.and_then(|word| word.trim_end_matches(|c: char| !c.is_ascii_digit()).parse().ok());
    let (position, why) = match (length, offset) {
        (Err(_), _) => (0, "the file is missing or cannot be read"),
        (Ok(_), Some(offset)) => (offset, "a block is corrupt"),
        (Ok(length), None) if message.contains("size mismatch") || message.contains("too short") => {
            (length, "the file has the wrong size")
        }
        (Ok(length), None) => (length.saturating_sub(MAGIC_BYTES), "the SST file footer is invalid"),
    };
    Some((FileOffset { file, position }, why))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_and_offset_are_parsed_from_rocksdb_errors() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("000012.sst");
        fs::write(&path, [0; 432]).unwrap();
        let (there, gone) = (path.display(), folder.path().join("9.sst"));
        for (message, file, position) in [
            (
                format!(
                    "Corruption: block checksum mismatch: stored = 1, computed = 2, type = 4  in {there} offset 4096 size 77"
                ),
                &path,
                4_096,
            ),
            (
                format!(
                    "Corruption: Sst file size mismatch between expected 1296 and file system 432 sstable: {there}  The file /m/MANIFEST-1 may be corrupted."
                ),
                &path,
                432,
            ),
            (format!("Corruption: Bad table magic number: expected 9, found 0 in {there}"), &path, 424),
            (
                format!(
                    "IO error: No such file or directory: While open a file for random read: {}: No such file",
                    gone.display()
                ),
                &gone,
                0,
            ),
        ] {
            let (location, why) = locate_damage(&message).unwrap();
            assert_eq!(location, FileOffset { file: file.clone(), position }, "{message}: {why}");
        }
        assert_eq!(locate_damage("Corruption: something else"), None);
    }
}
