//! Notices when the files of a client's certificate were replaced.

use std::fs::{File, Metadata};
use std::io::Read as _;
use std::path::{Path, PathBuf};

use bascule_model::time::BootMillis;

use crate::client::Context;
use crate::limits::PEM_FILE_MAX_BYTES;

const CHECK_INTERVAL_MS: u64 = 1_000;

/// The PEM files behind a [`Context`]. See [`super::endpoints::Endpoints::with_credential_files`].
#[derive(Debug, Clone)]
pub struct CredentialFiles {
    /// The CA certificates used to verify the server.
    pub ca: PathBuf,
    /// The caller's certificate chain.
    pub cert: PathBuf,
    /// Its private key.
    pub key: PathBuf,
}

/// The files, and what they held when they were last usable.
pub(super) struct Renewal {
    files: CredentialFiles,
    checked: Option<BootMillis>,
    contents: [Vec<u8>; 3],
}

impl Renewal {
    pub(super) fn new(files: CredentialFiles) -> Self {
        Self { files, checked: None, contents: Default::default() }
    }

    /// Returns a context for `endpoint` if the files have changed. Files that cannot be used are ignored, since a
    /// renewal replaces them one after the other.
    pub(super) fn changed(&mut self, now: BootMillis, endpoint: impl FnOnce() -> String) -> Option<Context> {
        if self.checked.is_some_and(|at| now.since(at) < CHECK_INTERVAL_MS) {
            return None;
        }
        self.checked = Some(now);
        let contents = [read(&self.files.ca)?, read(&self.files.cert)?, read(&self.files.key)?];
        let [ca, cert, key] = Some(&contents).filter(|it| **it != self.contents)?.clone();
        let context = Context { endpoint: endpoint(), ca, cert, key };
        // The TLS library takes a CA file without certificates, and then trusts no server.
        let has_ca = String::from_utf8_lossy(&context.ca).contains("-----END CERTIFICATE-----");
        (has_ca && !context.has_unusable_credentials()).then(|| {
            self.contents = contents;
            context
        })
    }
}

fn read(path: &Path) -> Option<Vec<u8>> {
    // Opening a pipe would block.
    path.metadata().ok().filter(Metadata::is_file)?;
    let mut bytes = Vec::new();
    File::open(path).ok()?.take(PEM_FILE_MAX_BYTES as u64).read_to_end(&mut bytes).ok()?;
    Some(bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes).to_vec())
}
