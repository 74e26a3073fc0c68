//! Reads credential files. They are read for each use, so they can be replaced while the node runs.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use zeroize::Zeroizing;

use bascule_keyring::key_store::StoreError;
use bascule_model::file_mode::is_systemd_credential;
use bascule_model::text::BOM;

use crate::backend::logged;
use crate::limits::DOCUMENT_LIMIT_BYTES;

/// Reads a regular file of bounded size, without its byte order mark.
pub(crate) fn read_text(path: &Path) -> io::Result<Zeroizing<String>> {
    let metadata = path.metadata()?;
    if !metadata.is_file() || metadata.len() > DOCUMENT_LIMIT_BYTES as u64 {
        return Err(io::Error::other(format!("it must be a regular file of at most {DOCUMENT_LIMIT_BYTES} bytes")));
    }
    // Reserve the full size, because a reallocation would leave a copy in memory.
    let mut text = Zeroizing::new(String::with_capacity(metadata.len() as usize + 1));
    File::open(path)?.take(metadata.len()).read_to_string(&mut text)?;
    Ok(Zeroizing::new(text.trim_start_matches(BOM).to_owned()))
}

/// Reads a file that only its owner may access, without surrounding white space.
pub(crate) fn read_private(path: &Path) -> io::Result<Zeroizing<String>> {
    let metadata = path.metadata()?;
    let mode = metadata.mode() & 0o7777;
    if mode & 0o077 != 0 && !is_systemd_credential(mode, metadata.uid(), metadata.gid()) {
        return Err(io::Error::other(format!("it has mode {mode:04o}; run `chmod 0600` on it")));
    }
    match read_text(path)?.trim() {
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
        assert_eq!(*read(file.path()).unwrap(), "token");
        fs::set_permissions(&file, Permissions::from_mode(0o644)).unwrap();
        assert!(read_private(file.path()).unwrap_err().to_string().contains("mode 0644"));
        assert!(!read(file.path()).unwrap_err().to_string().contains('/'));
    }
}
