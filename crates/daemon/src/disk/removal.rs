//! Remembers that the node was removed. Once the cluster has replaced its CA, the peers may be unable to tell it again.

use std::path::Path;

use crate::disk::data_dir;
use crate::process::error::{Error, file};

const FLAG_FILE: &str = "removed";

/// Records the removal in the data folder. A failure is only logged, because the node stops anyway.
pub fn record(data: &Path) {
    if let Err(error) = data_dir::write_new(&data.join(FLAG_FILE), 0o600, &[]) {
        tracing::warn!(error = error.chain(), "cannot record this node's removal; do not start the node again");
    }
}

/// Refuses the data folder of a removed node.
///
/// # Errors
/// Fails with [`Error::Removed`] or [`Error::File`].
pub fn check(data: &Path) -> Result<(), Error> {
    let path = data.join(FLAG_FILE);
    if path.try_exists().map_err(file("read", &path))? { Err(Error::Removed) } else { Ok(()) }
}
