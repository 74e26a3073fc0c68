//! Replaces the files of a login, so that a reader never sees half a file.

use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::Path;

use bascule_pki::secret::PrivateKey;

use crate::error::Error;

pub(super) const CONTEXT: &str = "context.toml";
const AUTHORITY: &str = "authority.pem";
const CERTIFICATE: &str = "client.pem";
const KEY: &str = "client.key";
const FIRST_LINE: &str = "# Written by `bascule login`, which replaces these files.\n";

pub(super) fn write(
    folder: &Path,
    endpoints: &[String],
    authorities: &str,
    certificate: &str,
    key: &PrivateKey,
) -> Result<(), Error> {
    let failed = |name: &str| {
        let path = folder.join(name);
        move |source| Error::Unwritable { what: "file", path, source }
    };
    check_unused(folder)?;
    let endpoints = toml::Value::from(endpoints.to_vec());
    let context = format!(
        "{FIRST_LINE}endpoint = {endpoints}\nca = \"{AUTHORITY}\"\ncertificate = \"{CERTIFICATE}\"\nkey = \"{KEY}\"\n"
    );
    // The context comes last, so that its existence means that the folder is complete.
    let files = [(AUTHORITY, authorities), (KEY, key.expose_pem()), (CERTIFICATE, certificate), (CONTEXT, &context)];
    let staged = |name: &str| folder.join(format!(".{name}.next"));
    DirBuilder::new().recursive(true).mode(0o700).create(folder).map_err(failed(""))?;
    // All are written before any is replaced, so that a full disk cannot leave a key without its certificate.
    for (name, text) in files {
        write_new(&staged(name), text).map_err(failed(name))?;
    }
    files.iter().try_for_each(|(name, _)| fs::rename(staged(name), folder.join(name)).map_err(failed(name)))
}

/// `basculed issue` uses the same names, and its key may be the only copy.
pub(super) fn check_unused(folder: &Path) -> Result<(), Error> {
    let is_own = |name: &str| fs::read_to_string(folder.join(name)).is_ok_and(|text| text.starts_with(FIRST_LINE));
    let is_free =
        [CONTEXT, AUTHORITY, CERTIFICATE, KEY].iter().all(|name| folder.join(name).symlink_metadata().is_err());
    if is_free || is_own(CONTEXT) || is_own(&format!(".{CONTEXT}.next")) {
        return Ok(());
    }
    let problem =
        format!("`{}` has credentials that are not from `bascule login`; name another folder", folder.display());
    Err(Error::Argument { flag: "--out", problem })
}

fn write_new(path: &Path, text: &str) -> io::Result<()> {
    // A file that an interrupted login left could be a link, or have another mode.
    let _ = fs::remove_file(path);
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()
}
