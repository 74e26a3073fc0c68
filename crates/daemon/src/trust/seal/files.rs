//! Finds the key files that a node writes itself, and rewrites them under another seal.
//!
//! The seal changes at a start, not by a call. The configuration then always says what the next start needs.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};

use bascule_keyring::erase::erasing;
use bascule_keyring::key_store::SecretBytes;
use bascule_keyring::seal::{Seal, SealHeader};
use bascule_providers::folder;

use crate::config::Settings;
use crate::disk::data_dir;
use crate::limits::KEY_FILE_LIMIT_BYTES;
use crate::process::error::{Error, file};
use crate::trust::certificates::{AUTHORITY_KEY, NODE_KEY, OPERATOR_KEY, SERVER_KEY, staging_path};

/// The start of the name of a file in `keys.folder` with a root key that could not be appended to `keys.root`.
pub const NEW_ROOT_KEY: &str = "new-root-key-";

/// A key file that exists.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyFile {
    /// Where it is.
    pub path: PathBuf,
    /// Its seal, or `None` if it is plain.
    pub header: Option<SealHeader>,
}

impl KeyFile {
    /// Whether it has the key that `seal` writes, but wrapped by another version of the provider's key.
    #[must_use]
    pub fn has_other_wrapping(&self, seal: &Seal) -> bool {
        self.header.as_ref().zip(seal.header()).is_some_and(|(own, active)| own.id == active.id && *own != active)
    }
}

/// Lists the key files, the root key's first. Leaves out damaged sealed files, which their readers report or replace.
///
/// # Errors
/// Fails if a seal is configured and a file cannot be read, because that file may be plain.
pub fn scan(settings: &Settings) -> Result<Vec<KeyFile>, Error> {
    let can_skip = |error: &io::Error| {
        settings.sealing.source.is_none() || matches!(error.kind(), ErrorKind::NotFound | ErrorKind::InvalidData)
    };
    let real = |path: &Path| path.canonicalize().ok();
    // The operator's own files may lie in `keys.folder`, with the same ending. A destroyed key is about to be erased.
    let is_managed = |path: &PathBuf| !path.with_extension("destroyed").exists() && is_local_key(path).unwrap_or(true);
    let mut paths = vec![settings.root_key.clone()];
    paths.extend([AUTHORITY_KEY, NODE_KEY, SERVER_KEY].map(|name| settings.tls.folder.join(name)));
    match in_folder(&settings.key_folder, |name| name.ends_with(".key")) {
        Err(error) if can_skip(&error) => {}
        listed => paths.extend(listed.map_err(file("read", &settings.key_folder))?.into_iter().filter(is_managed)),
    }
    // The operator's own server key may have the same path as the one that the node would issue.
    let provided: Vec<_> = settings.tls.provided_keys().map(|it| real(it)).collect();
    let mut files = Vec::new();
    for path in paths.into_iter().filter(|path| !provided.contains(&real(path))) {
        match read(&path).and_then(|stored| SealHeader::of(&stored)) {
            Err(error) if can_skip(&error) => {}
            header => files.push(KeyFile { header: header.map_err(file("read", &path))?, path }),
        }
    }
    Ok(files)
}

/// Gives every file the seal that `seal` writes. Each is replaced atomically, and a later call continues after a crash.
/// Leaves the files that differ only in their wrapping to [`rewrap`].
///
/// # Errors
/// Fails if a file cannot be read or replaced.
pub fn rewrite(settings: &Settings, files: &[KeyFile], seal: &Seal) -> Result<(), Error> {
    let failed = |path: &Path, error: io::Error| Error::Seal {
        why: format!("cannot change the seal of `{}`: {error}. Its folder must be writable", path.display()),
    };
    for path in leftovers(settings, files) {
        erase(&path).map_err(|error| failed(&path, error))?;
    }
    let outdated: Vec<_> =
        files.iter().filter(|file| file.header != seal.header() && !file.has_other_wrapping(seal)).collect();
    for KeyFile { path, .. } in &outdated {
        replace(path, seal).map_err(|error| failed(path, error))?;
    }
    match seal.header() {
        Some(header) => tracing::info!(rewritten = outdated.len(), "the key files are sealed by {header}"),
        None => tracing::warn!(rewritten = outdated.len(), "the key files are plain, because `seal.remove` is set"),
    }
    if !seal.is_plain() && outdated.iter().any(|file| file.header.is_none()) {
        tracing::warn!(
            "the disk may keep traces of the plain keys; rotate them when all nodes are sealed (docs/security/seal.md)"
        );
    }
    Ok(())
}

/// Rewrites the files that have the key of `seal` in another wrapping. The caller keeps other writers away.
///
/// # Errors
/// Names the first file that cannot be replaced. The others are still tried, because one of them is enough for a start.
pub fn rewrap(files: &[KeyFile], seal: &Seal) -> Result<(), String> {
    let mut result = Ok(());
    for KeyFile { path, .. } in files.iter().filter(|file| file.has_other_wrapping(seal)) {
        result =
            result.and(replace(path, seal).map_err(|error| format!("cannot replace `{}`: {error}", path.display())));
    }
    result
}

/// Checks the files that [`scan`] may have left out, but that a start needs.
///
/// # Errors
/// Fails unless `seal` opens the root key, or if a sealed key in `tls.folder` is damaged.
pub fn check_intact(settings: &Settings, seal: &Seal) -> Result<(), String> {
    let failed = |path: &Path, error: io::Error| format!("cannot read `{}`: {error}", path.display());
    let root = read(&settings.root_key).and_then(|stored| match SealHeader::of(&stored)? {
        Some(_) => seal.decode(&stored),
        None => Err(io::Error::other("it was replaced by a file that is not sealed")),
    });
    root.map_err(|error| failed(&settings.root_key, error))?;
    for path in [AUTHORITY_KEY, NODE_KEY, SERVER_KEY].map(|name| settings.tls.folder.join(name)) {
        if let Ok(stored) = read(&path) {
            SealHeader::of(&stored).map_err(|error| failed(&path, error))?;
        }
    }
    Ok(())
}

/// Checks that the files can be replaced, so that no provider creates a key for a change that must fail.
///
/// # Errors
/// Names the first folder that is read-only or full.
pub fn check_writable<'a>(files: impl IntoIterator<Item = &'a KeyFile>) -> Result<(), String> {
    let real = files.into_iter().flat_map(|file| file.path.canonicalize());
    for folder in real.filter_map(|path| path.parent().map(Path::to_owned)).collect::<BTreeSet<_>>() {
        let tried = data_dir::unnamed_file(&folder).and_then(|mut trial| trial.write_all(&[0; 4_096]));
        tried.map_err(|error| format!("cannot write to `{}` to seal its key files: {error}", folder.display()))?;
    }
    Ok(())
}

/// The temporary files that a crash may have left. Nothing reads them, but they may hold a key in plain.
fn leftovers(settings: &Settings, files: &[KeyFile]) -> Vec<PathBuf> {
    let is_temporary = |name: &str| name.ends_with(".partial") || name.starts_with(NEW_ROOT_KEY);
    let mut paths = in_folder(&settings.key_folder, is_temporary).unwrap_or_default();
    paths.extend(files.iter().flat_map(|file| file.path.canonicalize()).map(|path| staging_path(&path)));
    paths.push(staging_path(&settings.tls.folder.join(OPERATOR_KEY)));
    paths.retain(|path| path.is_file());
    paths
}

/// Lists the files whose names are wanted.
///
/// # Errors
/// Fails if the folder cannot be read.
pub fn in_folder(folder: &Path, is_wanted: fn(&str) -> bool) -> io::Result<Vec<PathBuf>> {
    let mut entries = folder.read_dir()?.collect::<io::Result<Vec<_>>>()?;
    entries.retain(|entry| entry.file_name().to_str().is_some_and(is_wanted));
    Ok(entries.iter().map(fs::DirEntry::path).collect())
}

fn replace(path: &Path, seal: &Seal) -> io::Result<()> {
    // Replacing a link would leave the plain file behind it.
    let path = path.canonicalize()?;
    let next = staging_path(&path);
    data_dir::stage(&next, &seal.encode(&seal.decode(&read(&path)?)?)?)?;
    warn_unless_overwritten(&path, erasing(&path, || data_dir::commit_staged(&next, &path))?);
    Ok(())
}

/// Removes a key file, and overwrites what it held.
///
/// # Errors
/// Fails if it cannot be removed.
pub fn erase(path: &Path) -> io::Result<()> {
    warn_unless_overwritten(path, erasing(path, || fs::remove_file(path))?);
    Ok(())
}

/// Logs that old keys may remain on the disk.
pub fn warn_unless_overwritten(path: &Path, is_overwritten: bool) {
    if !is_overwritten {
        tracing::warn!(
            path = %path.display(),
            "the old content of a key file was not overwritten: it has a hard link or another owner, or the disk failed"
        );
    }
}

/// Whether a file has the form of a local customer-managed key, plain or sealed.
///
/// # Errors
/// Fails if it cannot be read.
pub fn is_local_key(path: &Path) -> io::Result<bool> {
    read(path).map(|stored| folder::is_plain_key(&stored) || !matches!(SealHeader::of(&stored), Ok(None)))
}

fn read(path: &Path) -> io::Result<SecretBytes> {
    let facts = path.metadata()?;
    if !facts.is_file() || facts.len() > KEY_FILE_LIMIT_BYTES {
        return Err(io::Error::other(format!("it must be a regular file of at most {KEY_FILE_LIMIT_BYTES} bytes")));
    }
    // Reserve the full size, because a reallocation would leave a copy in memory.
    let mut bytes = SecretBytes::new(Vec::with_capacity(facts.len() as usize + 1));
    File::open(path)?.take(KEY_FILE_LIMIT_BYTES).read_to_end(&mut bytes)?;
    Ok(bytes)
}
