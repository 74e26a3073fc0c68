//! A subset of a matcher's rules: its segment, its removed rules, and the patterns needed for merging.

use std::sync::Arc;

use crate::ast::Pattern;
use crate::matcher::build;
use crate::matcher::gone::Gone;
use crate::matcher::paths::Paths;
use crate::matcher::segment::Segment;

/// A rule's number and pattern.
pub type Rule = (u32, Arc<Pattern>);

/// A subset of a matcher's rules. Clones share almost all data.
#[derive(Debug, Clone)]
pub struct Part {
    pub segment: Arc<Segment>,
    /// Sorted by rule number.
    rules: Arc<[Rule]>,
    /// Removed conjunctions.
    pub gone: Gone,
    gone_rules: Gone,
    gone_count: usize,
}

impl Part {
    /// Builds a part from rules sorted by number. Copies `paths` only if a rule uses a new path.
    pub fn build(rules: Vec<Rule>, paths: &mut Arc<Paths>) -> Self {
        let conjunctions = rules.iter().flat_map(|(_, pattern)| &pattern.alternatives);
        for path in conjunctions.flat_map(|conjunction| conjunction.keys()) {
            if paths.asked(path).is_none() {
                Arc::make_mut(paths).ask(path);
            }
        }
        let segment = build::segment(rules.iter().map(|(number, pattern)| (*number, &**pattern)), paths);
        let (gone, gone_rules) = (Gone::default(), Gone::default());
        Self { segment: Arc::new(segment), rules: rules.into(), gone, gone_rules, gone_count: 0 }
    }

    /// How many rules there are.
    pub fn len(&self) -> usize {
        self.rules.len() - self.gone_count
    }

    /// Whether enough rules were removed to make a rebuild worthwhile.
    pub fn is_worn(&self) -> bool {
        self.gone_count * 2 > self.rules.len()
    }

    /// Removes a rule, if this part has it.
    pub fn remove(&mut self, number: u32) {
        if let Ok(at) = self.rules.binary_search_by_key(&number, |(known, _)| *known)
            && !self.is_gone(at)
        {
            self.gone_count += 1;
            self.gone_rules.add(at as u32);
            for sub in self.segment.subs_of(number) {
                self.gone.add(sub);
            }
        }
    }

    fn is_gone(&self, at: usize) -> bool {
        self.gone_rules.has(at as u32)
    }

    /// Iterates over the rules that have not been removed.
    pub fn rules(&self) -> impl Iterator<Item = &Rule> {
        self.rules.iter().enumerate().filter(|(at, _)| !self.is_gone(*at)).map(|(_, rule)| rule)
    }

    /// Whether both are versions of the same part, differing at most in their removed rules.
    pub fn is_of(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.segment, &other.segment)
    }

    /// Returns the rules removed since the version `before`.
    pub fn gone_since<'p>(&'p self, before: &'p Self) -> impl Iterator<Item = u32> + 'p {
        let some = if self.gone_count == before.gone_count { 0 } else { self.rules.len() };
        let gone = (0..some).filter(|at| self.is_gone(*at) && !before.is_gone(*at));
        gone.map(|at| self.rules[at].0)
    }

    /// Returns the heap memory used, excluding the patterns, which the caller owns.
    pub fn heap_bytes(&self) -> usize {
        self.segment.heap_bytes() + self.rules.len() * size_of::<Rule>()
    }
}
