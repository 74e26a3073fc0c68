//! Shows an event to `jsonschema`, and counts a step for everything that it reads.
//!
//! The library cannot be interrupted. Once the steps are used up, strings and containers look empty and no unit starts,
//! so it ends with the work that was paid in advance.

use std::borrow::Cow;
use std::cell::{Cell, RefCell};
use std::ops::ControlFlow;
use std::{iter, slice};

use jsonschema::json::{self as library, NodeIdentity, cmp};
use jsonschema::{JsonType, Keyword, ValidationError};
use serde_json::{Number, Value};

use super::json::{self, Json, Member};
use super::regex::Scratch;
use super::units::Units;
use crate::limits::STACK_LIMIT_LEVELS;

/// Comparing, hashing or counting this many bytes is one step.
const BYTES_PER_STEP: usize = 16;
/// Draft 4 decides `integer` by printing the number.
const FRACTION_STEPS: u64 = 8;

/// The limit that ended a validation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stop {
    Steps,
    Stack,
}

/// The state of one validation.
pub(super) struct Meter<'a> {
    pub units: &'a Units,
    steps_left: Cell<u64>,
    levels: Cell<u32>,
    stop: Cell<Option<Stop>>,
    scratch: RefCell<Scratch>,
}

impl<'a> Meter<'a> {
    pub fn new(units: &'a Units, steps: u64) -> Self {
        Self { units, steps_left: steps.into(), levels: 0.into(), stop: None.into(), scratch: RefCell::default() }
    }

    pub fn stop(&self) -> Option<Stop> {
        self.stop.get()
    }

    /// Takes steps, and returns whether there were enough.
    pub fn spend(&self, steps: u64) -> bool {
        let left = self.steps_left.get().checked_sub(steps);
        match left {
            Some(left) => self.steps_left.set(left),
            None => self.end(Stop::Steps),
        }
        left.is_some()
    }

    /// Takes the steps for reading a text.
    pub fn spend_on(&self, text: &str) -> bool {
        self.spend(1 + (text.len() / BYTES_PER_STEP) as u64)
    }

    /// Takes the steps for finding a name among `count` sorted ones.
    pub fn spend_on_search(&self, count: usize, name: &str) -> bool {
        let comparisons = 1 + u64::from((count + 1).ilog2());
        self.spend(comparisons * (1 + (name.len() / BYTES_PER_STEP) as u64))
    }

    fn end(&self, stop: Stop) {
        self.steps_left.set(0);
        self.stop.set(self.stop.get().or(Some(stop)));
    }

    /// Whether the value is valid for the unit.
    pub fn apply(&self, unit: usize, value: &Json<'_>) -> bool {
        let (outer, own) = (self.levels.get(), &self.units.all[unit]);
        if outer + own.cost.levels > STACK_LIMIT_LEVELS {
            self.end(Stop::Stack);
        }
        self.levels.set(outer + own.cost.levels);
        let is_valid = self.pay(unit, value, 1) && {
            let verdict = own.plain.as_ref().and_then(|plain| plain.accepts(value, self));
            verdict.unwrap_or_else(|| own.validator.is_valid(self.node(value)))
        };
        self.levels.set(outer);
        is_valid
    }

    /// Pays in advance for running the unit on the value this many times.
    pub fn pay(&self, unit: usize, value: &Json<'_>, times: u64) -> bool {
        let cost = &self.units.all[unit].cost;
        let per_child = cost.steps_per_child * times;
        self.spend(cost.steps * times)
            && match value {
                Json::Array(elements) => self.spend(per_child.saturating_mul(elements.len() as u64)),
                Json::Object(members) if per_child > 0 || !cost.name_patterns.is_empty() => {
                    members.iter().all(|(name, _)| {
                        self.spend(per_child.saturating_mul(1 + (name.len() / BYTES_PER_STEP) as u64))
                            && cost
                                .name_patterns
                                .iter()
                                .all(|(regex, runs)| self.pay_for_name(*regex, name, runs * times))
                    })
                }
                _ => true,
            }
    }

    /// The library runs `patternProperties` itself, so a search of our own measures what that will cost.
    fn pay_for_name(&self, regex: usize, name: &str, runs: u64) -> bool {
        let (_, steps) = self.search(regex, name);
        // One of its engines first clears a bit for each state and byte.
        let clearing = self.units.regexes.states(regex) * (name.len() as u64 + 1) / 1024;
        self.spend(steps + (2 * steps + clearing).saturating_mul(runs))
    }

    /// Whether the regular expression matches somewhere in the text.
    pub fn is_match(&self, regex: usize, text: &str) -> bool {
        self.spend(1) && {
            let (is_match, steps) = self.search(regex, text);
            self.spend(steps) && is_match
        }
    }

    fn search(&self, regex: usize, text: &str) -> (bool, u64) {
        self.units.regexes.search(regex, text.as_bytes(), &mut self.scratch.borrow_mut(), self.steps_left.get())
    }

    pub fn node<'b>(&'b self, value: &'b Json<'b>) -> Node<'b> {
        Node { meter: Some(self), value }
    }

    fn equal(&self, value: &Json<'_>, expected: &Value) -> bool {
        self.spend(1)
            && match (value, expected) {
                (Json::Null, Value::Null) => true,
                (Json::Bool(left), Value::Bool(right)) => left == right,
                (Json::Number(left), Value::Number(right)) => cmp::equal_numbers(left, right),
                (Json::String(left), Value::String(right)) => self.spend_on(right) && left == right,
                (Json::Array(left), Value::Array(right)) => {
                    left.len() == right.len() && iter::zip(left, right).all(|(left, right)| self.equal(left, right))
                }
                (Json::Object(left), Value::Object(right)) => {
                    left.len() == right.len()
                        && right
                            .iter()
                            .all(|(name, right)| self.get(left, name).is_some_and(|left| self.equal(left, right)))
                }
                _ => false,
            }
    }

    /// Finds a member of an object.
    pub fn get<'b>(&self, members: &'b [Member<'b>], name: &str) -> Option<&'b Json<'b>> {
        self.spend_on_search(members.len(), name).then(|| json::member(members, name))?
    }

    /// Sorts a canonical form of each element. Unlike hashing, that has no input on which it is slow.
    fn is_unique(&self, elements: &[Json<'_>]) -> bool {
        if elements.len() < 2 {
            return true;
        }
        let rounds = u64::from(elements.len().ilog2());
        let (mut bytes, mut ranges) = (Vec::new(), Vec::new());
        for element in elements {
            let start = bytes.len();
            let values = write_canonical(element, &mut bytes);
            if !self.spend(2 * values + (1 + rounds) * (1 + ((bytes.len() - start) / BYTES_PER_STEP) as u64)) {
                return false;
            }
            ranges.push(start..bytes.len());
        }
        let mut forms: Vec<&[u8]> = ranges.into_iter().map(|range| &bytes[range]).collect();
        forms.sort_unstable();
        forms.windows(2).all(|pair| pair[0] != pair[1])
    }
}

/// Appends bytes that are equal exactly for equal values, and returns the number of values.
fn write_canonical(value: &Json<'_>, out: &mut Vec<u8>) -> u64 {
    fn head(out: &mut Vec<u8>, kind: u8, number: u64) {
        out.push(kind);
        out.extend(number.to_le_bytes());
    }
    fn text(out: &mut Vec<u8>, text: &str) {
        head(out, b's', text.len() as u64);
        out.extend(text.as_bytes());
    }
    match value {
        Json::Null => out.push(b'n'),
        Json::Bool(value) => out.push(u8::from(*value)),
        Json::Number(number) => {
            let float = number.as_f64().unwrap_or_default();
            let whole = number.as_i128().or((float.fract() == 0.0).then_some(float as i128));
            match whole.and_then(|whole| u64::try_from(whole.unsigned_abs()).ok()) {
                Some(size) => head(out, if float < 0.0 { b'-' } else { b'+' }, size),
                None => head(out, b'.', float.to_bits()),
            }
        }
        Json::String(value) => text(out, value),
        Json::Array(elements) => {
            head(out, b'[', elements.len() as u64);
            return 1 + elements.iter().map(|element| write_canonical(element, out)).sum::<u64>();
        }
        Json::Object(members) => {
            head(out, b'{', members.len() as u64);
            return members.iter().fold(1, |count, (name, value)| {
                text(out, name);
                count + 1 + write_canonical(value, out)
            });
        }
    }
    1
}

/// The keyword that applies another unit.
pub(super) struct Apply(pub usize);

impl<'a> Keyword<'a, Metered> for Apply {
    fn is_valid(&self, node: Node<'a>) -> bool {
        node.meter.is_some_and(|meter| meter.apply(self.0, node.value))
    }

    /// The message tells `explain` where to go on.
    fn validate(&self, node: Node<'a>) -> Result<(), ValidationError<'a>> {
        if self.is_valid(node) { Ok(()) } else { Err(ValidationError::custom(self.0.to_string())) }
    }

    /// The library calls this to list why each alternative failed. That is not shown, and could be an error per element.
    fn iter_errors(&self, _: Node<'a>) -> Box<dyn Iterator<Item = ValidationError<'a>> + 'a> {
        Box::new(iter::empty())
    }
}

/// The keyword that replaces `pattern`.
pub(super) struct Search(pub usize);

impl<'a> Keyword<'a, Metered> for Search {
    fn is_valid(&self, node: Node<'a>) -> bool {
        let Json::String(text) = node.value else { return true };
        node.meter.is_some_and(|meter| meter.is_match(self.0, text))
    }

    fn validate(&self, node: Node<'a>) -> Result<(), ValidationError<'a>> {
        if self.is_valid(node) { Ok(()) } else { Err(ValidationError::custom("")) }
    }
}

/// Names this representation of JSON to the library.
pub(super) struct Metered;

impl library::Json for Metered {
    type Node<'a> = Node<'a>;
    type PreparedKey = Box<str>;
    type StringBuffer = ();

    const ACYCLIC: bool = true;

    fn prepare_key(key: &str) -> Box<str> {
        key.into()
    }

    /// The library uses `try_for_each_name_node` instead, which has the meter. Without one, nothing is valid.
    fn with_string_node<T>((): &mut (), string: &str, f: impl FnOnce(Node<'_>) -> T) -> T {
        f(Node { meter: None, value: &Json::String(Cow::Borrowed(string)) })
    }
}

#[derive(Clone, Copy)]
pub(super) struct Node<'a> {
    pub meter: Option<&'a Meter<'a>>,
    pub value: &'a Json<'a>,
}

/// The members of an object or the elements of an array.
pub(super) struct Children<'a, T>(&'a Meter<'a>, slice::Iter<'a, T>);

impl<'a> library::Node<'a, Metered> for Node<'a> {
    type Object = Children<'a, Member<'a>>;
    type Array = Children<'a, Json<'a>>;
    type Number = &'a Number;

    fn as_object(&self) -> Option<Self::Object> {
        let Json::Object(members) = self.value else { return None };
        Some(Children(self.meter?, members.iter()))
    }

    fn as_array(&self) -> Option<Self::Array> {
        let Json::Array(elements) = self.value else { return None };
        Some(Children(self.meter?, elements.iter()))
    }

    fn as_string(&self) -> Option<Cow<'a, str>> {
        let Json::String(text) = self.value else { return None };
        Some(Cow::Borrowed(if self.meter?.spend_on(text) { text } else { "" }))
    }

    fn as_number(&self) -> Option<&'a Number> {
        let Json::Number(number) = self.value else { return None };
        if number.is_f64() {
            self.meter?.spend(FRACTION_STEPS);
        }
        Some(number)
    }

    fn as_boolean(&self) -> Option<bool> {
        let Json::Bool(value) = self.value else { return None };
        Some(*value)
    }

    fn is_null(&self) -> bool {
        matches!(self.value, Json::Null)
    }

    fn is_number(&self) -> bool {
        matches!(self.value, Json::Number(_))
    }

    fn json_type(&self) -> JsonType {
        self.value.json_type()
    }

    fn equals_value(&self, expected: &Value) -> bool {
        // After a stop, the rest of a long `enum` would go uncounted. A match ends it.
        self.meter.is_some_and(|meter| meter.equal(self.value, expected) || meter.stop().is_some())
    }

    /// The library copies values only into errors, which must not hold them.
    fn to_value(&self) -> Cow<'a, Value> {
        Cow::Owned(Value::Null)
    }

    /// The library needs identities only for references.
    fn identity(&self) -> Option<NodeIdentity> {
        None
    }
}

impl<'a> library::Object<'a, Metered> for Children<'a, Member<'a>> {
    type Node = Node<'a>;
    type MemberName = &'a str;
    type MembersIter = Self;

    fn len(&self) -> usize {
        self.1.len()
    }

    fn get(&self, key: &Box<str>) -> Option<Node<'a>> {
        self.0.get(self.1.as_slice(), key).map(|value| self.0.node(value))
    }

    fn members(&self) -> Self {
        Self(self.0, self.1.clone())
    }

    fn try_for_each_name_node<B>(&self, (): &mut (), mut f: impl FnMut(Node<'_>) -> ControlFlow<B>) -> ControlFlow<B> {
        self.members().try_for_each(|(name, _)| f(self.0.node(&Json::String(Cow::Borrowed(name)))))
    }
}

impl<'a> Iterator for Children<'a, Member<'a>> {
    type Item = (&'a str, Node<'a>);

    fn next(&mut self) -> Option<Self::Item> {
        let (name, value) = self.1.next()?;
        (self.0.spend(1) && self.0.spend_on(name)).then(|| (name.as_ref(), self.0.node(value)))
    }
}

impl<'a> library::Array<'a, Metered> for Children<'a, Json<'a>> {
    type Node = Node<'a>;
    type ElementsIter = Self;

    fn len(&self) -> usize {
        self.1.len()
    }

    fn elements(&self) -> Self {
        Self(self.0, self.1.clone())
    }

    fn is_unique(&self) -> bool {
        self.0.spend(1) && self.0.is_unique(self.1.as_slice())
    }
}

impl<'a> Iterator for Children<'a, Json<'a>> {
    type Item = Node<'a>;

    fn next(&mut self) -> Option<Node<'a>> {
        self.1.next().filter(|_| self.0.spend(1)).map(|value| self.0.node(value))
    }
}
