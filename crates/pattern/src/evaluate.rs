//! The simple reference evaluator that the optimized matcher is tested against.

use std::collections::{BTreeMap, BTreeSet};

use crate::address::Address;
use crate::ast::{Conjunction, Matcher, Path, Pattern, Range};
use crate::error::TooManyCombinations;
use crate::event::{Event, Leaf, Value};
use crate::fold;
use crate::limits::ELEMENTS_LIMIT_LOOKS;
use crate::number::Number;
use crate::wildcard;

/// The array elements chosen for the fields so far, in ascending order. None is nested in another.
type Way = Vec<u32>;

impl Pattern {
    /// Whether `event` matches.
    ///
    /// # Errors
    /// Fails if repeated keys or directly nested arrays in the event need too many comparisons.
    pub fn matches(&self, event: &Event) -> Result<bool, TooManyCombinations> {
        let mut looks = 0;
        for conjunction in &self.alternatives {
            if all(conjunction, event, &mut looks)? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Whether all fields match. Two fields may not come from different elements of the same array. Fields are processed in
/// path order, keeping only the element choices within the prefix shared with the next field. This suffices because no
/// later field shares a longer prefix with earlier fields.
fn all(conjunction: &Conjunction, event: &Event, looks: &mut usize) -> Result<bool, TooManyCombinations> {
    let mut ways: BTreeSet<Way> = BTreeSet::from([vec![0]]);
    let mut before = 0;
    let mut fields = conjunction.iter().peekable();
    while let Some((path, matchers)) = fields.next() {
        let shared = fields.peek().map_or(0, |(next, _)| common(path, next));
        let leaves = event.at(path);
        let mut next = BTreeSet::new();
        if leaves.is_empty() {
            if !matchers.contains(&Matcher::Exists(false)) {
                return Ok(false);
            }
            for way in &ways {
                next.insert(above(event, way, shared, looks)?);
            }
        } else {
            let taken: BTreeSet<u32> =
                leaves.iter().filter(|leaf| taken(matchers, leaf)).map(|leaf| leaf.element).collect();
            for element in taken {
                choose(event, &ways, (element, before), looks, |way, looks| {
                    next.insert(above(event, &way, shared, looks)?);
                    Ok(())
                })?;
            }
        }
        if next.is_empty() {
            return Ok(false);
        }
        (ways, before) = (next, shared);
    }
    Ok(true)
}

/// Counts a visit to an element. The limit applies only to irregular events; the work for a regular event is bounded by
/// its size.
fn look(event: &Event, looks: &mut usize) -> Result<(), TooManyCombinations> {
    *looks += 1;
    if event.irregular && *looks > ELEMENTS_LIMIT_LOOKS {
        return Err(TooManyCombinations { limit: ELEMENTS_LIMIT_LOOKS });
    }
    Ok(())
}

/// Calls `add` for each selection that can be extended with `element`.
fn choose(
    event: &Event,
    ways: &BTreeSet<Way>,
    (element, before): (u32, u32),
    looks: &mut usize,
    mut add: impl FnMut(Way, &mut usize) -> Result<(), TooManyCombinations>,
) -> Result<(), TooManyCombinations> {
    // A selection of just this element or one of its ancestors is the least restrictive, so no other needs checking.
    for place in chain(event, cut(event, element, before)) {
        look(event, looks)?;
        if ways.contains(&[place][..]) {
            return add(vec![element], looks);
        }
    }
    // In a regular event a path leads through only one array per element, so every other selection chose a conflicting
    // element.
    if !event.irregular {
        return Ok(());
    }
    for way in ways {
        let mut fits = true;
        for chosen in way {
            look(event, looks)?;
            fits = fits && agree(event, *chosen, element, looks)?;
        }
        if fits {
            let both: BTreeSet<u32> = way.iter().copied().chain([element]).collect();
            add(both.into_iter().collect(), looks)?;
        }
    }
    Ok(())
}

/// Reduces a selection to the elements that matter to fields with the same first `shared` keys.
fn above(event: &Event, way: &Way, shared: u32, looks: &mut usize) -> Result<Way, TooManyCombinations> {
    let mut kept: BTreeSet<u32> = way.iter().map(|element| cut(event, *element, shared)).collect();
    if kept.len() > 1 {
        for inner in kept.clone() {
            for outer in chain(event, inner).skip(1) {
                look(event, looks)?;
                kept.remove(&outer);
            }
        }
    }
    Ok(kept.into_iter().collect())
}

/// Returns `element` or its nearest ancestor whose array is at most `depth` keys deep.
fn cut(event: &Event, element: u32, depth: u32) -> u32 {
    chain(event, element).find(|element| event.elements[*element as usize].depth <= depth).unwrap_or_default()
}

/// Iterates over the element and its ancestors, ending with the root.
fn chain(event: &Event, element: u32) -> impl Iterator<Item = u32> {
    std::iter::successors(Some(element), |element| (*element != 0).then(|| event.elements[*element as usize].parent))
}

/// Whether the two elements are compatible: they are not in different elements of the same array.
fn agree(event: &Event, one: u32, other: u32, looks: &mut usize) -> Result<bool, TooManyCombinations> {
    let mut ones = BTreeMap::new();
    for element in chain(event, one) {
        look(event, looks)?;
        ones.extend([place(event, element)]);
    }
    for element in chain(event, other) {
        look(event, looks)?;
        let (array, index) = place(event, element);
        if ones.get(&array).is_some_and(|known| *known != index) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// An element's array, and its index there.
fn place(event: &Event, element: u32) -> (u32, u32) {
    let element = event.elements[element as usize];
    (element.array, element.index)
}

fn common(one: &Path, other: &Path) -> u32 {
    u32::try_from(one.iter().zip(other).take_while(|(one, other)| one == other).count()).unwrap_or(u32::MAX)
}

fn taken(matchers: &[Matcher], leaf: &Leaf) -> bool {
    matchers.iter().any(|matcher| takes(matcher, &leaf.value))
}

/// Whether a matcher accepts a value.
pub(crate) fn takes(matcher: &Matcher, value: &Value) -> bool {
    match (matcher, value) {
        (Matcher::Exists(exists), _) => *exists,
        (Matcher::AnythingBut(others), value) => !others.iter().any(|other| takes(other, value)),
        (Matcher::Null, Value::Null) => true,
        (Matcher::Boolean(wanted), Value::Boolean(value)) => wanted == value,
        (Matcher::Number(wanted), Value::Number(value)) => wanted == value,
        (Matcher::Numeric(range), Value::Number(Number::Double(value))) => within(range, *value),
        (matcher, Value::String(value)) => takes_string(matcher, value),
        _ => false,
    }
}

fn takes_string(matcher: &Matcher, value: &[u8]) -> bool {
    match matcher {
        Matcher::String(wanted) => **wanted == *value,
        Matcher::Address(wanted) => address(value) == Some(*wanted),
        Matcher::Cidr(block) => address(value).is_some_and(|address| block.contains(address)),
        Matcher::Prefix(prefix) => value.starts_with(prefix),
        Matcher::Suffix(suffix) => value.ends_with(suffix),
        Matcher::EqualsIgnoreCase(text) => fold::matches(text, value, true),
        Matcher::PrefixIgnoreCase(text) => fold::matches(text, value, false),
        Matcher::SuffixIgnoreCase(text) => fold::ends(text, value),
        Matcher::Wildcard(pieces) => wildcard::matches(pieces, value),
        _ => false,
    }
}

fn address(value: &[u8]) -> Option<Address> {
    Address::read(std::str::from_utf8(value).ok()?)
}

fn within(range: &Range, value: f64) -> bool {
    range.bottom.is_none_or(|(bound, included)| value > bound || (included && value == bound))
        && range.top.is_none_or(|(bound, included)| value < bound || (included && value == bound))
}
