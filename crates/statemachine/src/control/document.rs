//! Checks the size of policy documents. The proposer has already parsed them.

use bascule_model::fault::Fault;
use bascule_model::limits::DOCUMENT_LIMIT_BYTES;

use crate::control::command_context::CommandAbort;

/// Counts characters as IAM does, ignoring whitespace. Uses JSON's four whitespace characters, so the count does not
/// depend on the Unicode version.
pub(super) fn counted(text: &str) -> usize {
    text.chars().filter(|letter| !matches!(letter, ' ' | '\t' | '\n' | '\r')).count()
}

/// Rejects a document that is empty or has more than `max` non-whitespace characters.
pub(super) fn check(field: &str, text: &str, limit: &str, max: usize) -> Result<(), CommandAbort> {
    measured(field, text, limit, counted(text), max)
}

/// Like `check`, but also counts whitespace.
pub(super) fn check_whole(field: &str, text: &str, limit: &str, max: usize) -> Result<(), CommandAbort> {
    measured(field, text, limit, text.chars().count(), max)
}

/// Checks the combined size of several documents.
pub(super) fn check_all<'a>(
    texts: impl Iterator<Item = &'a str> + Clone,
    limit: &str,
    max: usize,
) -> Result<(), CommandAbort> {
    within(limit, texts.clone().map(counted).sum(), max)?;
    within("bytes of all inline policies", texts.map(str::len).sum(), DOCUMENT_LIMIT_BYTES)
}

fn measured(field: &str, text: &str, limit: &str, chars: usize, max: usize) -> Result<(), CommandAbort> {
    if text.is_empty() {
        return Err(Fault::invalid(field, "it must be there", "").into());
    }
    within(limit, chars, max)?;
    within("bytes of a policy document", text.len(), DOCUMENT_LIMIT_BYTES)
}

fn within(limit: &str, value: usize, max: usize) -> Result<(), CommandAbort> {
    if value > max {
        return Err(Fault::limit(limit, value as u64, max as u64).into());
    }
    Ok(())
}
