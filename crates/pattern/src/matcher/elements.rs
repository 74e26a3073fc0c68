//! Checks that no two matched fields come from different elements of the same array.

use std::collections::BTreeSet;

use crate::error::TooManyCombinations;
use crate::limits::ELEMENTS_LIMIT_VISITS;
use crate::matcher::leaves::{Element, Leaves};
use crate::matcher::paths::{PathId, Paths};

/// The array elements chosen for the fields so far, in ascending order. None is nested in another.
type ElementSelection = Vec<u32>;

/// The number of element visits that a match has left.
struct VisitBudget(usize);

impl VisitBudget {
    #[inline]
    fn take(&mut self, count: usize) -> Result<(), TooManyCombinations> {
        self.0 = self.0.checked_sub(count).ok_or(TooManyCombinations { limit: ELEMENTS_LIMIT_VISITS })?;
        Ok(())
    }
}

/// State carried from one field to the next. Its buffers are reused between events.
#[derive(Debug, Clone, Default)]
pub struct ElementJoin {
    /// The array elements that the next field may share with the preceding fields.
    now: Vec<u32>,
    next: Vec<u32>,
    /// Per element: the step in which it was last marked, and the mark.
    marks: Vec<(u32, JoinMark)>,
    step: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum JoinMark {
    /// The element is in `now`, or is nested in an element of `now`.
    Reachable,
    /// Neither the element nor any ancestor is in `now`.
    Unreachable,
    /// The element is in `next`.
    Next,
}

/// The fields of a conjunction: their paths, and the array elements of their matching leaves.
pub trait JoinFields {
    /// Returns the number of fields.
    fn count(&self) -> usize;
    /// Returns the path of field `at`. Fields are sorted by path.
    fn path(&self, at: usize) -> PathId;
    /// Reports the element of each matching leaf of field `at`. Returns whether the event has any leaf at that path.
    fn matching_elements(&self, at: usize, element: impl FnMut(u32)) -> bool;
}

impl ElementJoin {
    fn begin(&mut self, elements: usize) {
        if self.marks.len() < elements {
            self.marks.resize(elements, (0, JoinMark::Unreachable));
        }
        self.step = self.step.wrapping_add(1);
        if self.step == 0 {
            self.marks.fill((0, JoinMark::Unreachable));
            self.step = 1;
        }
    }

    fn mark(&mut self, element: u32, mark: JoinMark) {
        self.marks[element as usize] = (self.step, mark);
    }

    fn known(&self, element: u32) -> Option<JoinMark> {
        let (step, mark) = self.marks[element as usize];
        (step == self.step).then_some(mark)
    }

    /// Whether all fields match within compatible array elements.
    ///
    /// # Errors
    /// Fails if repeated keys in the event need too many comparisons.
    pub fn agree(
        &mut self,
        fields: &impl JoinFields,
        leaves: &Leaves,
        paths: &Paths,
    ) -> Result<bool, TooManyCombinations> {
        if leaves.repeated {
            return search(fields, leaves, paths);
        }
        self.now.clear();
        self.now.push(0);
        let mut before = 0;
        for at in 0..fields.count() {
            let shared = shared(fields, at, paths);
            self.advance(fields, at, (before, shared), &leaves.elements);
            if self.next.is_empty() {
                return Ok(false);
            }
            std::mem::swap(&mut self.now, &mut self.next);
            before = shared;
        }
        Ok(true)
    }

    /// Processes one field. Without repeated keys, a path is unique within an element. So to check two leaves, it is
    /// enough to compare their elements along the common path prefix. The leaves are compatible if one element equals
    /// or contains the other.
    fn advance(&mut self, fields: &impl JoinFields, at: usize, (before, shared): (u32, u32), elements: &[Element]) {
        self.next.clear();
        self.begin(elements.len());
        for place in 0..self.now.len() {
            self.mark(self.now[place], JoinMark::Reachable);
        }
        let mut chosen = std::mem::take(&mut self.next);
        let any = fields.matching_elements(at, |element| {
            if self.is_reachable(ancestor_at_depth(elements, element, before), elements) {
                chosen.push(ancestor_at_depth(elements, element, shared));
            }
        });
        if !any {
            chosen.extend(self.now.iter().map(|element| ancestor_at_depth(elements, *element, shared)));
        }
        self.begin(elements.len());
        chosen.retain(|element| {
            let new = self.known(*element).is_none();
            self.mark(*element, JoinMark::Next);
            new
        });
        self.next = chosen;
    }

    /// Whether the element or an ancestor is in `now`. Caches the result along the way, so each element is visited
    /// once.
    fn is_reachable(&mut self, place: u32, elements: &[Element]) -> bool {
        let mut up = place;
        let found = loop {
            match self.known(up) {
                Some(mark) => break mark,
                None if up == 0 => break JoinMark::Unreachable,
                None => up = elements[up as usize].parent,
            }
        };
        let mut up = place;
        while self.known(up).is_none() {
            self.mark(up, found);
            up = elements[up as usize].parent;
        }
        found == JoinMark::Reachable
    }
}

/// Returns the length of the path prefix that field `at` shares with the next field.
fn shared(fields: &impl JoinFields, at: usize, paths: &Paths) -> u32 {
    if at + 1 < fields.count() { paths.shared(fields.path(at), fields.path(at + 1)) } else { 0 }
}

/// Returns `element` or its nearest ancestor whose array is at most `depth` keys deep.
#[inline]
fn ancestor_at_depth(elements: &[Element], mut element: u32, depth: u32) -> u32 {
    while elements[element as usize].depth > depth {
        element = elements[element as usize].outer;
    }
    element
}

/// All candidate selections, for an event with repeated keys.
#[derive(Default)]
struct Selections {
    /// Single-element selections, by far the most common. Sorted by [`Selections::sort`].
    alone: Vec<u32>,
    /// Selections of several elements.
    many: BTreeSet<ElementSelection>,
}

impl Selections {
    fn add(&mut self, selection: ElementSelection) {
        match selection[..] {
            [element] => self.alone.push(element),
            _ => drop(self.many.insert(selection)),
        }
    }

    fn sort(&mut self) {
        self.alone.sort_unstable();
        self.alone.dedup();
    }

    fn is_empty(&self) -> bool {
        self.alone.is_empty() && self.many.is_empty()
    }

    fn all(&self) -> impl Iterator<Item = &[u32]> {
        self.alone.chunks(1).chain(self.many.iter().map(|selection| &selection[..]))
    }
}

/// Exhaustive search, as in the reference evaluator. With repeated keys, two elements may be compatible even if neither
/// contains the other.
fn search(fields: &impl JoinFields, leaves: &Leaves, paths: &Paths) -> Result<bool, TooManyCombinations> {
    let elements = &leaves.elements[..];
    let mut selections = Selections { alone: vec![0], many: BTreeSet::new() };
    let (mut before, mut budget) = (0, VisitBudget(ELEMENTS_LIMIT_VISITS));
    for at in 0..fields.count() {
        let shared = shared(fields, at, paths);
        let (mut next, mut taken) = (Selections::default(), Vec::new());
        if fields.matching_elements(at, |element| taken.push(element)) {
            taken.sort_unstable();
            taken.dedup();
            let mut alone = vec![false; elements.len()];
            selections.alone.iter().for_each(|element| alone[*element as usize] = true);
            for element in taken {
                // Selecting only this element, or one of its ancestors, restricts later fields the least. Other
                // selections can then be skipped.
                if is_inside(elements, ancestor_at_depth(elements, element, before), &alone, &mut budget)? {
                    next.alone.push(ancestor_at_depth(elements, element, shared));
                } else {
                    choose(elements, &selections, (element, shared), &mut budget, &mut next)?;
                }
            }
        } else {
            for selection in selections.all() {
                next.add(truncate_selection(elements, selection.to_vec(), shared, &mut budget)?);
            }
        }
        if next.is_empty() {
            return Ok(false);
        }
        next.sort();
        (selections, before) = (next, shared);
    }
    Ok(true)
}

/// Whether the element or an ancestor is flagged in `alone`.
fn is_inside(
    elements: &[Element],
    place: u32,
    alone: &[bool],
    budget: &mut VisitBudget,
) -> Result<bool, TooManyCombinations> {
    for place in ancestors(elements, place) {
        budget.take(1)?;
        if alone[place as usize] {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Adds `element` to every selection that is compatible with it.
fn choose(
    elements: &[Element],
    selections: &Selections,
    (element, shared): (u32, u32),
    budget: &mut VisitBudget,
    next: &mut Selections,
) -> Result<(), TooManyCombinations> {
    for selection in selections.all() {
        budget.take(selection.len())?;
        let mut fits = true;
        for chosen in selection {
            fits = fits && is_compatible(elements, *chosen, element, budget)?;
        }
        if fits {
            let mut both = selection.to_vec();
            if let Err(at) = both.binary_search(&element) {
                both.insert(at, element);
            }
            next.add(truncate_selection(elements, both, shared, budget)?);
        }
    }
    Ok(())
}

/// Reduces a selection to the elements that matter to fields with the same first `shared` keys.
fn truncate_selection(
    elements: &[Element],
    mut selection: ElementSelection,
    shared: u32,
    budget: &mut VisitBudget,
) -> Result<ElementSelection, TooManyCombinations> {
    selection.iter_mut().for_each(|element| *element = ancestor_at_depth(elements, *element, shared));
    selection.sort_unstable();
    selection.dedup();
    if selection.len() > 1 {
        let all = selection.clone();
        for inner in all {
            for outer in ancestors(elements, inner).skip(1) {
                budget.take(1)?;
                if let Ok(at) = selection.binary_search(&outer) {
                    selection.remove(at);
                }
            }
        }
    }
    Ok(selection)
}

/// Iterates over the element and its ancestors, ending with the root.
fn ancestors(elements: &[Element], element: u32) -> impl Iterator<Item = u32> {
    std::iter::successors(Some(element), |element| (*element != 0).then(|| elements[*element as usize].parent))
}

/// Whether the two are never in different elements of the same array. Outer arrays have lower numbers, so both ancestor
/// chains can be walked in step.
fn is_compatible(
    elements: &[Element],
    mut one: u32,
    mut other: u32,
    budget: &mut VisitBudget,
) -> Result<bool, TooManyCombinations> {
    while one != 0 && other != 0 {
        budget.take(1)?;
        let (first, second) = (elements[one as usize], elements[other as usize]);
        if first.array == second.array && first.index != second.index {
            return Ok(false);
        }
        if first.array >= second.array {
            one = first.parent;
        }
        if second.array >= first.array {
            other = second.parent;
        }
    }
    Ok(true)
}
