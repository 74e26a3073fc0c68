//! Decides, without the library, whether a value fits a unit that has only the most common keywords.
//!
//! The library keeps each keyword in an allocation of its own. With many schemas in use, waiting for that memory takes
//! longer than validating. Here a unit is one small value. The library still explains every violation.

use std::ops::RangeInclusive;

use serde_json::{Map, Number, Value};

use super::json::{self, Json, Member};
use super::meter::Meter;
use super::units::{APPLY, SEARCH};

/// The types, in the order of their bits.
const TYPES: [&str; 7] = ["null", "boolean", "integer", "number", "string", "array", "object"];
const NULL: u8 = 1;
const BOOLEAN: u8 = 2;
const INTEGER: u8 = 4;
const NUMBER: u8 = 8;
const STRING: u8 = 16;
const ARRAY: u8 = 32;
const OBJECT: u8 = 64;

/// Below this size, every integer is exact as a float.
const EXACT_BELOW: f64 = (1_u64 << 53) as f64;

/// A unit with only these keywords.
pub(super) struct Plain {
    types: u8,
    numbers: RangeInclusive<f64>,
    characters: RangeInclusive<u32>,
    pattern: Option<u32>,
    /// The texts of `enum`.
    choices: Option<Names<()>>,
    elements: RangeInclusive<u32>,
    items: Option<u32>,
    required: Names<()>,
    properties: Names<u32>,
    other_properties: Option<u32>,
}

/// A map from names, which are sorted by [`json::name_order`] and stored together.
struct Names<T> {
    text: Box<str>,
    /// The start and end of each name.
    entries: Box<[(u32, u32, T)]>,
}

impl<T: Copy> Names<T> {
    fn new(mut all: Vec<(&str, T)>) -> Option<Self> {
        all.sort_by(|left, right| json::name_order(left.0, right.0));
        let (mut text, mut entries) = (String::new(), Vec::new());
        for (name, value) in all {
            let start = text.len().try_into().ok()?;
            text.push_str(name);
            entries.push((start, text.len().try_into().ok()?, value));
        }
        Some(Self { text: text.into(), entries: entries.into() })
    }

    /// Reads an array of texts, and gives each the same value.
    fn of_texts(texts: &Value, value: T) -> Option<Self> {
        Self::new(texts.as_array()?.iter().map(|text| Some((text.as_str()?, value))).collect::<Option<_>>()?)
    }

    fn name(&self, (start, end, _): &(u32, u32, T)) -> &str {
        &self.text[*start as usize..*end as usize]
    }

    fn get(&self, name: &str, meter: &Meter<'_>) -> Option<T> {
        meter.spend_on_search(self.entries.len(), name);
        let at = self.entries.binary_search_by(|entry| json::name_order(self.name(entry), name)).ok()?;
        Some(self.entries[at].2)
    }
}

impl Plain {
    /// Reads the body that the library gets. Returns `None` if it has another keyword, or an unusual value.
    pub fn of(body: &Value) -> Option<Self> {
        let none = Map::new();
        let mut plain = Self {
            types: if body == &Value::Bool(false) { 0 } else { u8::MAX },
            numbers: f64::MIN..=f64::MAX,
            characters: 0..=u32::MAX,
            pattern: None,
            choices: None,
            elements: 0..=u32::MAX,
            items: None,
            required: Names::new(Vec::new())?,
            properties: Names::new(Vec::new())?,
            other_properties: None,
        };
        for (keyword, value) in body.as_object().unwrap_or(&none) {
            match keyword.as_str() {
                "type" => plain.types &= types(value)?,
                "minimum" => plain.numbers = exact(value.as_number()?)?..=*plain.numbers.end(),
                "maximum" => plain.numbers = *plain.numbers.start()..=exact(value.as_number()?)?,
                "minLength" => plain.characters = count(value)?..=*plain.characters.end(),
                "maxLength" => plain.characters = *plain.characters.start()..=count(value)?,
                "minItems" => plain.elements = count(value)?..=*plain.elements.end(),
                "maxItems" => plain.elements = *plain.elements.start()..=count(value)?,
                SEARCH => plain.pattern = Some(count(value)?),
                "enum" => {
                    plain.choices = Some(Names::of_texts(value, ())?);
                    plain.types &= STRING;
                }
                "items" => plain.items = Some(count(&value[APPLY])?),
                "additionalProperties" => plain.other_properties = Some(count(&value[APPLY])?),
                "required" => plain.required = Names::of_texts(value, ())?,
                "properties" => {
                    let units = value.as_object()?.iter().map(|(name, it)| Some((name.as_str(), count(&it[APPLY])?)));
                    plain.properties = Names::new(units.collect::<Option<_>>()?)?;
                }
                _ => return None,
            }
        }
        Some(plain)
    }

    /// Returns whether the value is valid, or `None` for a number that only the library can judge.
    pub fn accepts(&self, value: &Json<'_>, meter: &Meter<'_>) -> Option<bool> {
        let has = |bits: u8| self.types & bits != 0;
        Some(match value {
            Json::Null => has(NULL),
            Json::Bool(_) => has(BOOLEAN),
            // The drafts differ on whether 1.0 is an integer.
            Json::Number(number) if number.is_f64() && has(INTEGER) && !has(NUMBER) => return None,
            Json::Number(number) => has(INTEGER | NUMBER) && self.numbers.contains(&exact(number)?),
            Json::String(text) => has(STRING) && self.accepts_text(text, meter),
            Json::Array(elements) => has(ARRAY) && self.accepts_elements(elements, meter),
            Json::Object(members) => has(OBJECT) && self.accepts_members(members, meter),
        })
    }

    fn accepts_text(&self, text: &str, meter: &Meter<'_>) -> bool {
        let fits = |count: usize| u32::try_from(count).is_ok_and(|count| self.characters.contains(&count));
        // A character has one to four bytes, so most texts need not be read.
        let has_length =
            (fits(text.len()) && fits(text.len().div_ceil(4))) || (meter.spend_on(text) && fits(text.chars().count()));
        has_length
            && self.choices.as_ref().is_none_or(|choices| choices.get(text, meter).is_some())
            && self.pattern.is_none_or(|regex| meter.is_match(regex as usize, text))
    }

    fn accepts_elements(&self, elements: &[Json<'_>], meter: &Meter<'_>) -> bool {
        u32::try_from(elements.len()).is_ok_and(|count| self.elements.contains(&count))
            && self.items.is_none_or(|unit| elements.iter().all(|element| meter.apply(unit as usize, element)))
    }

    fn accepts_members(&self, members: &[Member<'_>], meter: &Meter<'_>) -> bool {
        // These come first. They often tell alternatives apart, and descending into a wrong one can double the work at
        // each level.
        let has_required = self.required.entries.iter().all(|it| meter.get(members, self.required.name(it)).is_some());
        if !has_required || (self.properties.entries.is_empty() && self.other_properties.is_none()) {
            return has_required;
        }
        members.iter().all(|(name, value)| match self.properties.get(name, meter).or(self.other_properties) {
            Some(unit) => meter.apply(unit as usize, value),
            None => meter.stop().is_none(),
        })
    }
}

fn types(value: &Value) -> Option<u8> {
    let names = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
    names.iter().try_fold(0, |bits, name| Some(bits | 1 << TYPES.iter().position(|known| name == known)?))
}

fn count(value: &Value) -> Option<u32> {
    value.as_u64()?.try_into().ok()
}

fn exact(number: &Number) -> Option<f64> {
    number.as_f64().filter(|float| float.abs() < EXACT_BELOW)
}
