//! Restricts the process with Landlock and seccomp.
//!
//! In: a plan of what must stay possible.
//! Out: restrictions that last until the process exits, or the reason why the kernel cannot enforce them.
//! Never: reading the node's settings.

pub mod files;
pub mod system_calls;
#[cfg(test)]
mod tests;

use std::path::PathBuf;

/// What the sandbox allows. A folder includes everything below it.
#[derive(Debug, Default)]
pub struct Plan {
    /// Paths that may be read and written.
    pub writable: Vec<PathBuf>,
    /// The writable folders that the node creates on first use.
    pub created: Vec<PathBuf>,
    /// Further paths that may be read. `None` allows all.
    pub readable: Option<Vec<PathBuf>>,
    /// A folder in which empty folders may be removed, so that a dev node can remove its own.
    pub dev_parent: Option<PathBuf>,
    /// Whether programs may be started, as some PKCS#11 modules do.
    pub allow_programs: bool,
    /// Whether Unix sockets may be opened. PKCS#11 modules reach their hardware's service through one.
    pub allow_unix_sockets: bool,
    /// Whether files may get any mode, as PKCS#11 modules need for their own.
    pub allow_modes: bool,
    /// Whether files may get another owner. A node that runs as root gives new files to the owner of their folder.
    pub allow_owners: bool,
    /// The TCP ports that may be bound. `None` allows all, because the kernel chooses one of them.
    pub ports: Option<Vec<u16>>,
    /// Whether a PKCS#11 module may need to write files that no setting names.
    pub has_unknown_paths: bool,
}

impl Plan {
    /// The folders that cannot be created later, because they are in no other writable folder.
    pub fn folders_to_create(&self) -> impl Iterator<Item = &PathBuf> {
        self.created.iter().filter(|folder| !self.writable.iter().any(|it| it != *folder && folder.starts_with(it)))
    }
}
