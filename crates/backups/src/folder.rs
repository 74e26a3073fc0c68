//! A location in the file system. Every function blocks.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::Path;

use bytes::Bytes;

use crate::limits::{LISTING_LIMIT_NAMES, OBJECT_LIMIT_BYTES};
use crate::store::Listing;
use crate::{Cause, Error};

/// The end of a file's name while it is written.
pub(crate) const PARTIAL_END: &str = ".partial";
/// How a disk reports a sector that it cannot read. It has no `ErrorKind`.
const EIO: i32 = 5;

fn failed(verb: &str, path: &Path) -> impl FnOnce(io::Error) -> Error {
    move |error| {
        let cause = match error.kind() {
            ErrorKind::NotFound => Cause::Lost,
            _ if error.raw_os_error() == Some(EIO) => Cause::Lost,
            ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem => Cause::Refused,
            ErrorKind::TimedOut | ErrorKind::StaleNetworkFileHandle | ErrorKind::HostUnreachable => Cause::Outage,
            _ => Cause::Other,
        };
        Error { text: format!("cannot {verb} `{}`: {error}", path.display()), cause }
    }
}

pub(crate) fn write(root: &Path, name: &str, bytes: &[u8]) -> Result<(), Error> {
    let path = &root.join(name);
    let mut partial = path.as_os_str().to_owned();
    partial.push(PARTIAL_END);
    let folder = path.parent().unwrap_or(path);
    let steps = || {
        root.metadata()?;
        create_folder(folder)?;
        let mut file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&partial)?;
        file.write_all(bytes)?;
        file.sync_all()?;
        fs::rename(&partial, path)?;
        File::open(folder)?.sync_all()
    };
    steps().map_err(failed("write", path))
}

/// A new folder must be synced into its parent, or a power cut could lose the parts in it and keep their index.
fn create_folder(folder: &Path) -> io::Result<()> {
    let Some(parent) = folder.parent().filter(|_| !folder.is_dir()) else { return Ok(()) };
    create_folder(parent)?;
    DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
    File::open(parent)?.sync_all()
}

pub(crate) fn read(root: &Path, name: &str) -> Result<Bytes, Error> {
    let (path, mut bytes) = (&root.join(name), Vec::new());
    let read = File::open(path).and_then(|file| file.take(OBJECT_LIMIT_BYTES as u64 + 1).read_to_end(&mut bytes));
    // On a disk that is no longer mounted, every file would seem lost.
    let is_mounted = || root.join(".").is_dir();
    let of_location = |error: Error| if is_mounted() { error } else { Error::new(error.text) };
    if read.map_err(failed("read", path)).map_err(of_location)? > OBJECT_LIMIT_BYTES {
        return Err(Error::new(format!("`{}` has more than {OBJECT_LIMIT_BYTES} bytes", path.display())));
    }
    Ok(bytes.into())
}

pub(crate) fn list(root: &Path, inner: &str) -> Result<Listing, Error> {
    let (folder, mut all) = (root.join(inner), Listing::new());
    let entries = match fs::read_dir(&folder) {
        // A missing root may be a disk that is not mounted.
        Err(error) if error.kind() == ErrorKind::NotFound && root.is_dir() => return Ok(all),
        entries => entries.map_err(failed("list", &folder))?,
    };
    for entry in entries {
        let entry = entry.map_err(failed("list", &folder))?;
        match entry.metadata() {
            Ok(facts) if facts.is_file() => {
                all.insert(format!("{inner}{}", entry.file_name().to_string_lossy()), facts.len());
            }
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(failed("list", &entry.path())(error)),
            _ => {}
        }
        if all.len() > LISTING_LIMIT_NAMES {
            return Err(Error::new(format!("`{}` has more than {LISTING_LIMIT_NAMES} files", folder.display())));
        }
    }
    Ok(all)
}

pub(crate) fn delete(path: &Path) -> Result<(), Error> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(failed("delete", path)(error)),
        _ => Ok(()),
    }
}
