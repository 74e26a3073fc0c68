//! How much something needs attention.

/// Later variants are worse.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Severity {
    /// Nothing is known, so it must not look fine.
    Unchecked,
    Warning,
    Bad,
}

impl Severity {
    /// The class that colours it.
    pub(super) const fn tone(self) -> &'static str {
        match self {
            Self::Unchecked => "plain",
            Self::Warning => "warning",
            Self::Bad => "bad",
        }
    }

    pub(super) fn is_trouble(self) -> bool {
        self > Self::Unchecked
    }
}
