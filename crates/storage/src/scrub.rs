//! What a background check of stored files reports, and how it is slowed down.

/// Called with the number of bytes just read. It blocks for as long as the rate limit requires, and returns `false` if
/// the check must end now. No lock may be held during the call.
pub type Pace<'a> = dyn FnMut(usize) -> bool + 'a;

/// The result of reading one part of a node's storage once.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// Everything was read, and no damage remains.
    Intact,
    /// Damage remains. The text names the file.
    Damaged(String),
    /// Not everything was read, so the previous result still holds.
    Incomplete,
}

/// Whether an error message says that the disk could not read a sector. Rust has no error kind for it.
pub(crate) fn is_unreadable(message: &str) -> bool {
    message.contains("Input/output error")
}
