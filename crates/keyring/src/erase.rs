//! Overwrites a key file that is removed or replaced, so that its keys do not stay in the free blocks of the disk.

use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, Read};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;

/// Runs `unlink`, and then overwrites what the file held. In this order, no crash leaves zeros under the file's name.
///
/// Returns `false` if the content may remain: the file has another name or another owner, or the write failed.
///
/// # Errors
/// Fails if `unlink` does.
pub fn erasing(path: &Path, unlink: impl FnOnce() -> io::Result<()>) -> io::Result<bool> {
    let open = || OpenOptions::new().write(true).open(path);
    let old = open().or_else(|_| fs::set_permissions(path, Permissions::from_mode(0o600)).and_then(|()| open()));
    unlink()?;
    Ok(old.and_then(overwrite_if_unnamed).unwrap_or(false))
}

fn overwrite_if_unnamed(mut file: File) -> io::Result<bool> {
    let facts = file.metadata()?;
    if facts.nlink() > 0 {
        return Ok(false);
    }
    io::copy(&mut io::repeat(0).take(facts.len()), &mut file)?;
    file.sync_all().map(|()| true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_file_that_has_lost_its_last_name_is_overwritten() {
        for (has_link, is_removed, expected) in [(false, true, b"\0\0\0"), (true, true, b"key"), (false, false, b"key")]
        {
            let folder = tempfile::tempdir().unwrap();
            let path = folder.path().join("a.key");
            fs::write(&path, "key").unwrap();
            fs::set_permissions(&path, Permissions::from_mode(0o400)).unwrap();
            if has_link {
                fs::hard_link(&path, folder.path().join("b.key")).unwrap();
            }
            let (mut old, mut left) = (File::open(&path).unwrap(), Vec::new());
            let done = erasing(&path, || if is_removed { fs::remove_file(&path) } else { Err(io::Error::other("no")) });
            old.read_to_end(&mut left).unwrap();
            assert_eq!((done.ok(), &left[..]), (is_removed.then_some(!has_link), &expected[..]));
        }
    }
}
