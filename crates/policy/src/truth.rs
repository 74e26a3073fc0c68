//! Three-valued logic: an expression that cannot be evaluated is neither true nor false, and never widens access.

/// A truth value, ordered so that `min` is AND and `max` is OR.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Truth {
    No,
    /// Cannot be evaluated: an Allow does not apply, a Deny does.
    Indeterminate,
    Yes,
}

impl Truth {
    pub const fn of(yes: bool) -> Self {
        if yes { Self::Yes } else { Self::No }
    }

    pub const fn not(self) -> Self {
        match self {
            Self::No => Self::Yes,
            Self::Indeterminate => Self::Indeterminate,
            Self::Yes => Self::No,
        }
    }
}

/// Three-valued AND. Stops at the first false value.
pub fn all(truths: impl Iterator<Item = Truth>) -> Truth {
    let mut sum = Truth::Yes;
    for truth in truths {
        sum = sum.min(truth);
        if sum == Truth::No {
            break;
        }
    }
    sum
}

/// Three-valued OR. Stops at the first true value.
pub fn any(truths: impl Iterator<Item = Truth>) -> Truth {
    let mut sum = Truth::No;
    for truth in truths {
        sum = sum.max(truth);
        if sum == Truth::Yes {
            break;
        }
    }
    sum
}
