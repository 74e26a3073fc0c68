//! Reads credential files. They are read for each use, so they can be replaced while the node runs.

use std::fs::{File, Metadata};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use zeroize::Zeroizing;

use bascule_keyring::key_store::StoreError;
use bascule_model::file_mode::{CLOSE_ADVICE, is_open_to_all};
use bascule_model::text::BOM;

use crate::backend::logged;
use crate::limits::DOCUMENT_LIMIT_BYTES;

/// Reads a regular file of bounded size, without its byte order mark.
pub(crate) fn read_text(path: &Path) -> io::Result<Zeroizing<String>> {
    read_with_metadata(path).map(|(text, _)| text)
}

fn read_with_metadata(path: &Path) -> io::Result<(Zeroizing<String>, Metadata)> {
    let unfit = || io::Error::other(format!("it must be a regular file of at most {DOCUMENT_LIMIT_BYTES} bytes"));
    // Opening a pipe would block.
    if !path.metadata()?.is_file() {
        return Err(unfit());
    }
    // Take size and mode from the open file, because the path may lead to a new one by now.
    let file = File::open(path)?;
    let metadata = file.metadata()?;
    if metadata.len() > DOCUMENT_LIMIT_BYTES as u64 {
        return Err(unfit());
    }
    // Reserve the full size, because a reallocation would leave a copy in memory.
    let mut text = Zeroizing::new(String::with_capacity(metadata.len() as usize + 1));
    file.take(metadata.len()).read_to_string(&mut text)?;
    Ok((Zeroizing::new(text.trim_start_matches(BOM).to_owned()), metadata))
}

/// Reads a file that only its owner and its group may access, without surrounding white space.
///
/// # Errors
/// Fails if it is unreadable, empty, too large, not text, or open to all users.
pub fn read_private(path: &Path) -> io::Result<Zeroizing<String>> {
    let (text, metadata) = read_with_metadata(path)?;
    let mode = metadata.mode() & 0o7777;
    if is_open_to_all(mode) {
        return Err(io::Error::other(format!("it is open to all users: it has mode {mode:04o}; {CLOSE_ADVICE}")));
    }
    match text.trim() {
        "" => Err(io::Error::new(io::ErrorKind::InvalidData, "it is empty")),
        text => Ok(Zeroizing::new(text.to_owned())),
    }
}

pub(crate) fn read(path: &Path) -> Result<Zeroizing<String>, StoreError> {
    read_private(path)
        .map_err(|error| logged("its credentials cannot be read", format!("`{}`: {error}", path.display())))
}

#[cfg(test)]
mod tests {
    use std::fs::{self, Permissions};
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn credentials_must_be_private_and_may_come_from_any_editor() {
        let file = tempfile::NamedTempFile::new().unwrap();
        assert_eq!(read_private(file.path()).unwrap_err().to_string(), "it is empty");
        fs::write(&file, "\u{feff}token\r\n").unwrap();
        for mode in [0o600, 0o640, 0o440, 0o660] {
            fs::set_permissions(&file, Permissions::from_mode(mode)).unwrap();
            assert_eq!(*read(file.path()).unwrap(), "token", "{mode:o}");
        }
        fs::set_permissions(&file, Permissions::from_mode(0o644)).unwrap();
        assert!(read_private(file.path()).unwrap_err().to_string().contains("mode 0644"));
        assert!(!read(file.path()).unwrap_err().to_string().contains('/'));
    }
}
