//! Boolean formulas over checks, and a backtracking search for values that satisfy them.

use std::collections::BTreeSet;

use crate::analysis::answer::{Budget, Undecided};
use crate::limits::ANALYSIS_LIMIT_DEPTH;
use crate::truth::Truth;

/// The cost of rewriting and storing one node.
const NODE_STEPS: usize = 12;

/// A formula. The constructors fold constants.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Formula {
    Constant(bool),
    /// The check with this index has at least this result.
    Check(usize, Truth),
    Not(Box<Formula>),
    All(Vec<Formula>),
}

/// The results of one check for each value of the variable that it reads.
#[derive(Debug, Clone, Default)]
pub struct Results {
    pub variable: usize,
    pub by_value: Vec<Truth>,
}

/// Pairs of a variable and the index of its value. Other variables may have any value.
pub type Assignment = [(usize, usize)];

impl Formula {
    pub fn all(parts: impl IntoIterator<Item = Self>) -> Self {
        let mut open = Vec::new();
        for part in parts {
            match part {
                Self::Constant(true) => {}
                Self::Constant(false) => return part,
                _ => open.push(part),
            }
        }
        if open.len() > 1 { Self::All(open) } else { open.pop().unwrap_or(Self::Constant(true)) }
    }

    pub fn any(parts: impl IntoIterator<Item = Self>) -> Self {
        Self::all(parts.into_iter().map(Self::negated)).negated()
    }

    pub fn negated(self) -> Self {
        match self {
            Self::Constant(value) => Self::Constant(!value),
            Self::Not(inner) => *inner,
            other => Self::Not(Box::new(other)),
        }
    }

    fn first_check(&self) -> Option<usize> {
        match self {
            Self::Constant(_) => None,
            Self::Check(check, _) => Some(*check),
            Self::Not(inner) => inner.first_check(),
            Self::All(parts) => parts.first()?.first_check(),
        }
    }

    fn substitute(&self, table: &[Results], choice: (usize, usize), nodes: &mut usize) -> Self {
        *nodes += 1;
        match self {
            Self::Check(check, least) if table[*check].variable == choice.0 => {
                Self::Constant(table[*check].by_value[choice.1] >= *least)
            }
            Self::Constant(_) | Self::Check(..) => self.clone(),
            Self::Not(inner) => inner.substitute(table, choice, nodes).negated(),
            Self::All(parts) => Self::all(parts.iter().map(|part| part.substitute(table, choice, nodes))),
        }
    }

    /// Returns an assignment that satisfies the formula, or `None` if there is none.
    pub fn solve(&self, table: &[Results], budget: &mut Budget) -> Result<Option<Vec<(usize, usize)>>, Undecided> {
        let mut chosen = Vec::new();
        Ok(self.search(table, &mut chosen, &mut BTreeSet::new(), budget)?.then_some(chosen))
    }

    fn search(
        &self,
        table: &[Results],
        chosen: &mut Vec<(usize, usize)>,
        failed: &mut BTreeSet<Self>,
        budget: &mut Budget,
    ) -> Result<bool, Undecided> {
        let Some(check) = self.first_check() else { return Ok(*self == Self::Constant(true)) };
        if chosen.len() == ANALYSIS_LIMIT_DEPTH {
            return Err(Undecided::TooComplex);
        }
        for value in 0..table[check].by_value.len() {
            let (choice, mut nodes) = ((table[check].variable, value), 0);
            let rest = self.substitute(table, choice, &mut nodes);
            budget.charge(nodes * NODE_STEPS)?;
            if failed.contains(&rest) {
                continue;
            }
            chosen.push(choice);
            if rest.search(table, chosen, failed, budget)? {
                return Ok(true);
            }
            chosen.pop();
            failed.insert(rest);
        }
        Ok(false)
    }
}
