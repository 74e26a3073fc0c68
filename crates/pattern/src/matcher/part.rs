//! A subset of a matcher's rules: its segment, its removed rules, and the patterns needed for merging.

use std::sync::Arc;

use crate::ast::Pattern;
use crate::matcher::build;
use crate::matcher::paths::Paths;
use crate::matcher::removed::RemovedSet;
use crate::matcher::segment::Segment;

/// A rule's number and pattern.
pub type NumberedPattern = (u32, Arc<Pattern>);

/// A subset of a matcher's rules. Clones share almost all data.
#[derive(Debug, Clone)]
pub struct Part {
    pub segment: Arc<Segment>,
    /// Sorted by rule number.
    rules: Arc<[NumberedPattern]>,
    /// Removed conjunctions.
    pub removed: RemovedSet,
    removed_rules: RemovedSet,
    removed_count: usize,
}

impl Part {
    /// Builds a part from rules sorted by number. Copies `paths` only if a rule uses a new path.
    pub fn build(rules: Vec<NumberedPattern>, paths: &mut Arc<Paths>) -> Self {
        let conjunctions = rules.iter().flat_map(|(_, pattern)| &pattern.alternatives);
        for path in conjunctions.flat_map(|conjunction| conjunction.keys()) {
            if paths.find(path).is_none() {
                Arc::make_mut(paths).insert(path);
            }
        }
        let segment = build::segment(rules.iter().map(|(number, pattern)| (*number, &**pattern)), paths);
        let (removed, removed_rules) = (RemovedSet::default(), RemovedSet::default());
        Self { segment: Arc::new(segment), rules: rules.into(), removed, removed_rules, removed_count: 0 }
    }

    /// How many rules there are.
    pub fn len(&self) -> usize {
        self.rules.len() - self.removed_count
    }

    /// Whether enough rules were removed to make a rebuild worthwhile.
    pub fn needs_rebuild(&self) -> bool {
        self.removed_count * 2 > self.rules.len()
    }

    /// Removes a rule, if this part has it.
    pub fn remove(&mut self, number: u32) {
        if let Ok(at) = self.rules.binary_search_by_key(&number, |(known, _)| *known)
            && !self.is_removed(at)
        {
            self.removed_count += 1;
            self.removed_rules.add(at as u32);
            for sub in self.segment.subs_of(number) {
                self.removed.add(sub);
            }
        }
    }

    fn is_removed(&self, at: usize) -> bool {
        self.removed_rules.has(at as u32)
    }

    /// Iterates over the rules that have not been removed.
    pub fn rules(&self) -> impl Iterator<Item = &NumberedPattern> {
        self.rules.iter().enumerate().filter(|(at, _)| !self.is_removed(*at)).map(|(_, rule)| rule)
    }

    /// Whether both are versions of the same part, differing at most in their removed rules.
    pub fn shares_segment(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.segment, &other.segment)
    }

    /// Returns the rules removed since the version `before`.
    pub fn removed_since<'p>(&'p self, before: &'p Self) -> impl Iterator<Item = u32> + 'p {
        let some = if self.removed_count == before.removed_count { 0 } else { self.rules.len() };
        let removed = (0..some).filter(|at| self.is_removed(*at) && !before.is_removed(*at));
        removed.map(|at| self.rules[at].0)
    }

    /// Returns the heap memory used, excluding the patterns, which the caller owns.
    pub fn heap_bytes(&self) -> usize {
        self.segment.heap_bytes() + self.rules.len() * size_of::<NumberedPattern>()
    }
}
