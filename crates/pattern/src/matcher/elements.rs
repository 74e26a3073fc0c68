//! Checks that no two matched fields come from different elements of the same array.

use std::collections::BTreeSet;

use crate::error::TooManyCombinations;
use crate::limits::ELEMENTS_LIMIT_LOOKS;
use crate::matcher::leaves::{Element, Leaves};
use crate::matcher::paths::{Node, Paths};

/// The array elements chosen for the fields so far, in ascending order. None is nested in another.
type Way = Vec<u32>;

/// The number of element visits that a match has left.
struct Looks(usize);

impl Looks {
    #[inline]
    fn take(&mut self, count: usize) -> Result<(), TooManyCombinations> {
        self.0 = self.0.checked_sub(count).ok_or(TooManyCombinations { limit: ELEMENTS_LIMIT_LOOKS })?;
        Ok(())
    }
}

/// State carried from one field to the next. Its buffers are reused between events.
#[derive(Debug, Clone, Default)]
pub struct Ways {
    /// Elements that the fields so far can share with the next.
    now: Vec<u32>,
    next: Vec<u32>,
    /// Per element: the step in which it was last marked, and the mark.
    marks: Vec<(u32, Mark)>,
    step: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mark {
    /// The element is in `now`, or is nested in an element of `now`.
    Open,
    /// Neither the element nor any ancestor is in `now`.
    Shut,
    /// The element is in `next`.
    Next,
}

/// The fields of a conjunction: their paths, and the array elements of their matching leaves.
pub trait Fields {
    /// Returns the number of fields.
    fn count(&self) -> usize;
    /// Returns the path of field `at`. Fields are sorted by path.
    fn path(&self, at: usize) -> Node;
    /// Reports the element of each matching leaf of field `at`. Returns whether the event has any leaf at that path.
    fn taken(&self, at: usize, element: impl FnMut(u32)) -> bool;
}

impl Ways {
    fn begin(&mut self, elements: usize) {
        if self.marks.len() < elements {
            self.marks.resize(elements, (0, Mark::Shut));
        }
        self.step = self.step.wrapping_add(1);
        if self.step == 0 {
            self.marks.fill((0, Mark::Shut));
            self.step = 1;
        }
    }

    fn mark(&mut self, element: u32, mark: Mark) {
        self.marks[element as usize] = (self.step, mark);
    }

    fn known(&self, element: u32) -> Option<Mark> {
        let (step, mark) = self.marks[element as usize];
        (step == self.step).then_some(mark)
    }

    /// Whether all fields match within compatible array elements.
    ///
    /// # Errors
    /// Fails if repeated keys in the event need too many comparisons.
    pub fn agree(&mut self, fields: &impl Fields, leaves: &Leaves, paths: &Paths) -> Result<bool, TooManyCombinations> {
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

    /// Processes one field. Without repeated keys a path is unique within an element. Two leaves are then compatible
    /// exactly if, along their common path prefix, one's element equals or contains the other's.
    fn advance(&mut self, fields: &impl Fields, at: usize, (before, shared): (u32, u32), elements: &[Element]) {
        self.next.clear();
        self.begin(elements.len());
        for place in 0..self.now.len() {
            self.mark(self.now[place], Mark::Open);
        }
        let mut chosen = std::mem::take(&mut self.next);
        let any = fields.taken(at, |element| {
            if self.is_open(cut(elements, element, before), elements) {
                chosen.push(cut(elements, element, shared));
            }
        });
        if !any {
            chosen.extend(self.now.iter().map(|element| cut(elements, *element, shared)));
        }
        self.begin(elements.len());
        chosen.retain(|element| {
            let new = self.known(*element).is_none();
            self.mark(*element, Mark::Next);
            new
        });
        self.next = chosen;
    }

    /// Whether the element or an ancestor is in `now`. Caches the result along the way, so each element is visited
    /// once.
    fn is_open(&mut self, place: u32, elements: &[Element]) -> bool {
        let mut up = place;
        let found = loop {
            match self.known(up) {
                Some(mark) => break mark,
                None if up == 0 => break Mark::Shut,
                None => up = elements[up as usize].parent,
            }
        };
        let mut up = place;
        while self.known(up).is_none() {
            self.mark(up, found);
            up = elements[up as usize].parent;
        }
        found == Mark::Open
    }
}

/// Returns the length of the path prefix that field `at` shares with the next field.
fn shared(fields: &impl Fields, at: usize, paths: &Paths) -> u32 {
    if at + 1 < fields.count() { paths.shared(fields.path(at), fields.path(at + 1)) } else { 0 }
}

/// Returns `element` or its nearest ancestor whose array is at most `depth` keys deep.
#[inline]
fn cut(elements: &[Element], mut element: u32, depth: u32) -> u32 {
    while elements[element as usize].depth > depth {
        element = elements[element as usize].outer;
    }
    element
}

/// All candidate selections, for an event with repeated keys.
#[derive(Default)]
struct Choices {
    /// Single-element selections, by far the most common. Sorted by [`Choices::sort`].
    alone: Vec<u32>,
    /// Selections of several elements.
    many: BTreeSet<Way>,
}

impl Choices {
    fn add(&mut self, way: Way) {
        match way[..] {
            [element] => self.alone.push(element),
            _ => drop(self.many.insert(way)),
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
        self.alone.chunks(1).chain(self.many.iter().map(|way| &way[..]))
    }
}

/// Exhaustive search, as in the reference evaluator. With repeated keys, two elements may be compatible even if neither
/// contains the other.
fn search(fields: &impl Fields, leaves: &Leaves, paths: &Paths) -> Result<bool, TooManyCombinations> {
    let elements = &leaves.elements[..];
    let mut ways = Choices { alone: vec![0], many: BTreeSet::new() };
    let (mut before, mut looks) = (0, Looks(ELEMENTS_LIMIT_LOOKS));
    for at in 0..fields.count() {
        let shared = shared(fields, at, paths);
        let (mut next, mut taken) = (Choices::default(), Vec::new());
        if fields.taken(at, |element| taken.push(element)) {
            taken.sort_unstable();
            taken.dedup();
            let mut alone = vec![false; elements.len()];
            ways.alone.iter().for_each(|element| alone[*element as usize] = true);
            for element in taken {
                // A selection of just this element or one of its ancestors is the least restrictive, so no other needs
                // checking.
                if is_inside(elements, cut(elements, element, before), &alone, &mut looks)? {
                    next.alone.push(cut(elements, element, shared));
                } else {
                    choose(elements, &ways, (element, shared), &mut looks, &mut next)?;
                }
            }
        } else {
            for way in ways.all() {
                next.add(above(elements, way.to_vec(), shared, &mut looks)?);
            }
        }
        if next.is_empty() {
            return Ok(false);
        }
        next.sort();
        (ways, before) = (next, shared);
    }
    Ok(true)
}

/// Whether the element or an ancestor is flagged in `alone`.
fn is_inside(elements: &[Element], place: u32, alone: &[bool], looks: &mut Looks) -> Result<bool, TooManyCombinations> {
    for place in chain(elements, place) {
        looks.take(1)?;
        if alone[place as usize] {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Adds `element` to every selection that is compatible with it.
fn choose(
    elements: &[Element],
    ways: &Choices,
    (element, shared): (u32, u32),
    looks: &mut Looks,
    next: &mut Choices,
) -> Result<(), TooManyCombinations> {
    for way in ways.all() {
        looks.take(way.len())?;
        let mut fits = true;
        for chosen in way {
            fits = fits && is_compatible(elements, *chosen, element, looks)?;
        }
        if fits {
            let mut both = way.to_vec();
            if let Err(at) = both.binary_search(&element) {
                both.insert(at, element);
            }
            next.add(above(elements, both, shared, looks)?);
        }
    }
    Ok(())
}

/// Reduces a selection to the elements that matter to fields with the same first `shared` keys.
fn above(elements: &[Element], mut way: Way, shared: u32, looks: &mut Looks) -> Result<Way, TooManyCombinations> {
    way.iter_mut().for_each(|element| *element = cut(elements, *element, shared));
    way.sort_unstable();
    way.dedup();
    if way.len() > 1 {
        let all = way.clone();
        for inner in all {
            for outer in chain(elements, inner).skip(1) {
                looks.take(1)?;
                if let Ok(at) = way.binary_search(&outer) {
                    way.remove(at);
                }
            }
        }
    }
    Ok(way)
}

/// Iterates over the element and its ancestors, ending with the root.
fn chain(elements: &[Element], element: u32) -> impl Iterator<Item = u32> {
    std::iter::successors(Some(element), |element| (*element != 0).then(|| elements[*element as usize].parent))
}

/// Whether the two are never in different elements of the same array. Outer arrays have lower numbers, so both ancestor
/// chains can be walked in step.
fn is_compatible(
    elements: &[Element],
    mut one: u32,
    mut other: u32,
    looks: &mut Looks,
) -> Result<bool, TooManyCombinations> {
    while one != 0 && other != 0 {
        looks.take(1)?;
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
