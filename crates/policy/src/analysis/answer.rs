//! The three answers of the analyzer, and the budget that bounds its work.

use crate::analysis::example::Example;
use crate::limits::ANALYSIS_LIMIT_STEPS;

/// Whether a request with some property exists.
#[derive(Debug, Clone)]
pub enum Answer {
    /// It exists, and the evaluator has confirmed this example.
    Yes(Box<Example>),
    /// It provably does not exist.
    No,
    /// The analyzer found neither an example nor a proof.
    Undecided(Undecided),
}

impl Answer {
    /// Returns the first example. Without one, any undecided answer makes the result undecided.
    pub(super) fn any(answers: impl Iterator<Item = Self>) -> Self {
        let mut result = Self::No;
        for answer in answers {
            match answer {
                Self::No => {}
                Self::Yes(_) | Self::Undecided(Undecided::TooComplex) => return answer,
                Self::Undecided(_) => result = answer,
            }
        }
        result
    }

    /// Whether it is proven that no such request exists.
    #[must_use]
    pub const fn is_no(&self) -> bool {
        matches!(self, Self::No)
    }

    /// Returns the example, if one was found.
    #[must_use]
    pub fn example(self) -> Option<Example> {
        if let Self::Yes(example) = self { Some(*example) } else { None }
    }
}

/// Why a question was not decided.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Undecided {
    /// The budget ran out.
    #[error("the analysis reached its work limit; use fewer wildcards and condition keys")]
    TooComplex,
    /// The values of this key or element could not be covered.
    #[error("`{0}` is tested with a policy variable, mixed operator types, or values that cannot be analyzed exactly")]
    Inexact(String),
    /// The evaluator rejected the examples.
    #[error("the result depends on how several condition keys relate, such as `aws:TagKeys` and `aws:RequestTag`")]
    Unconfirmed,
}

/// The work that an analysis may still do. It also bounds memory, because stored data is charged.
#[derive(Debug)]
pub struct Budget {
    left: usize,
}

impl Default for Budget {
    fn default() -> Self {
        Self { left: ANALYSIS_LIMIT_STEPS }
    }
}

impl Budget {
    /// Uses up `steps`.
    ///
    /// # Errors
    /// Fails once nothing is left.
    pub fn charge(&mut self, steps: usize) -> Result<(), Undecided> {
        self.left = self.left.saturating_sub(steps);
        if self.left == 0 { Err(Undecided::TooComplex) } else { Ok(()) }
    }

    /// Returns the steps used so far.
    #[must_use]
    pub const fn used(&self) -> usize {
        ANALYSIS_LIMIT_STEPS - self.left
    }
}
