//! The elements of a template, and the case sensitivity of a comparison.

/// One element of a template.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TemplatePiece {
    Text(Box<str>),
    /// `?`: one character.
    One,
    /// `*`: any characters, or none.
    Many,
    /// The variable with this index.
    Variable(usize),
}

/// Whether a comparison ignores ASCII case, which is sufficient for action names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Case {
    Sensitive,
    Ignored,
}
