//! The `[sandbox]` section.

use std::path::PathBuf;

/// How much the node restricts itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum SandboxMode {
    /// Restricts writes and system calls, as far as the kernel can.
    #[default]
    Standard,
    /// Also restricts reads, and requires kernel support.
    Strict,
    /// No restrictions.
    Off,
}

impl SandboxMode {
    /// Converts a value that the registry has already validated.
    #[must_use]
    pub fn named(name: &str) -> Self {
        match name {
            "strict" => Self::Strict,
            "off" => Self::Off,
            _ => Self::Standard,
        }
    }
}

/// The sandbox settings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SandboxConfig {
    /// The mode.
    pub mode: SandboxMode,
    /// Further paths that the node may read in strict mode.
    pub read_paths: Vec<PathBuf>,
    /// Further paths that the node may read and write.
    pub write_paths: Vec<PathBuf>,
}
