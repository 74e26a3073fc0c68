//! Compiles a graph of subschemas into units, and computes what each one costs.
//!
//! A unit is all that a schema applies to one value: a subschema, with those that it combines copied into it. Where the
//! schema moves on to a member or an element, the unit has the keyword [`APPLY`] with the number of another unit.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use jsonschema::{PatternCache, PatternOptions, ValidationError, Validator};
use serde_json::{Value, json};

use super::formats::{self, Check, FORMAT};
use super::graph::{self, Graph, Subschema};
use super::meter::{Apply, Metered, Search};
use super::plain::Plain;
use super::regex::Regexes;
use crate::SchemaError;
use crate::limits::{AUTOMATA_LIMIT_BYTES, COMBINATION_LIMIT_LEVELS, EXPANDED_LIMIT_BYTES};

pub(super) const APPLY: &str = "x-apply";
/// Replaces `pattern`, with the number of the regular expression.
pub(super) const SEARCH: &str = "x-search";

/// `multipleOf` converts fractions to decimal digits.
const MULTIPLE_OF_STEPS: u64 = 60;
/// The library tracks up to this many alternatives for `unevaluatedProperties`, and may test each one separately.
const TRACKED_ALTERNATIVES: u64 = 64;

pub(super) struct Units {
    pub all: Vec<Unit>,
    pub root: usize,
    pub regexes: Regexes,
}

pub(super) struct Unit {
    pub validator: Validator<Metered>,
    /// Gives the same verdicts faster.
    pub plain: Option<Plain>,
    pub subschema: usize,
    pub cost: Cost,
}

/// The work of a subschema that the library does without asking the event for anything, so that it is paid in advance.
#[derive(Clone, Default)]
pub(super) struct Cost {
    pub steps: u64,
    /// More steps for each element, each member, and each 16 bytes of a member's name.
    pub steps_per_child: u64,
    /// The patterns of `patternProperties`, and how often each may run on one name.
    pub name_patterns: BTreeMap<usize, u64>,
    /// The size of what the library compiles.
    pub bytes: u64,
    pub levels: u32,
    alternatives: u64,
}

impl Units {
    pub fn compile(graph: &Graph) -> Result<Self, SchemaError> {
        let mut compiler = Compiler {
            graph,
            costs: vec![None; graph.subschemas.len()],
            regexes: Regexes::default(),
            copied: BTreeSet::new(),
            searches: BTreeMap::new(),
            numbers: BTreeMap::new(),
            starts: Vec::new(),
        };
        let patterns = PatternOptions::regex().size_limit(4 * AUTOMATA_LIMIT_BYTES).dfa_size_limit(0);
        let number =
            |value: &Value| value.as_u64().map(|it| it as usize).ok_or(ValidationError::schema("not a number"));
        let options = jsonschema::options_for::<Metered>()
            .offline()
            .with_draft(graph.draft.of_library())
            .with_pattern_options(patterns)
            .with_pattern_cache(PatternCache::new())
            .with_keyword(APPLY, move |_, value, _| Ok(Box::new(Apply(number(value)?))))
            .with_keyword(FORMAT, move |_, value, _| Ok(Box::new(Check(number(value)?))))
            .with_keyword(SEARCH, move |_, value, _| Ok(Box::new(Search(number(value)?))));
        let (root, mut all, mut bytes) = (compiler.unit(0), Vec::new(), 0);
        // Equal units share their compiled form. With many schemas in use, most of the time goes to cache misses.
        let mut compiled: BTreeMap<String, Validator<Metered>> = BTreeMap::new();
        while let Some(subschema) = compiler.starts.get(all.len()).copied() {
            let (cost, pointer) = (compiler.cost(subschema, 1)?, &graph.subschemas[subschema].pointer);
            bytes += cost.bytes;
            if bytes > EXPANDED_LIMIT_BYTES {
                return Err(graph::too_large(pointer));
            }
            let body = compiler.expanded(subschema)?;
            let refuse = |error| SchemaError::new(pointer, format!("cannot compile: {error}"));
            let validator = match compiled.entry(body.to_string()) {
                Entry::Occupied(known) => known.get().clone(),
                Entry::Vacant(new) => new.insert(options.build(&body).map_err(refuse)?).clone(),
            };
            all.push(Unit { validator, plain: Plain::of(&body), subschema, cost });
        }
        Ok(Self { all, root, regexes: compiler.regexes })
    }
}

struct Compiler<'a> {
    graph: &'a Graph,
    costs: Vec<Option<Cost>>,
    regexes: Regexes,
    /// The regular expressions that the library compiles too.
    copied: BTreeSet<usize>,
    /// The regular expression of each subschema that has `pattern`.
    searches: BTreeMap<usize, usize>,
    /// The unit that starts at a subschema, and the reverse.
    numbers: BTreeMap<usize, usize>,
    starts: Vec<usize>,
}

impl Compiler<'_> {
    fn unit(&mut self, subschema: usize) -> usize {
        let subschema = self.graph.without_aliases(subschema);
        *self.numbers.entry(subschema).or_insert_with(|| {
            self.starts.push(subschema);
            self.starts.len() - 1
        })
    }

    /// What the library gets. [`Self::cost`] has limited its size and depth.
    fn expanded(&mut self, index: usize) -> Result<Value, SchemaError> {
        let mut body = self.graph.subschemas[index].filled(|child| match child.descends {
            true => Ok(json!({ APPLY: self.unit(child.index) })),
            false => self.expanded(child.index),
        })?;
        if let (Some(keywords), Some(regex)) = (body.as_object_mut(), self.searches.get(&index)) {
            keywords.remove("pattern");
            keywords.insert(SEARCH.to_owned(), (*regex).into());
        }
        if let Some(keywords) = body.as_object_mut()
            && let Some(position) = keywords.remove("format").as_ref().and_then(formats::position)
        {
            keywords.insert(FORMAT.to_owned(), position.into());
        }
        Ok(body)
    }

    fn cost(&mut self, index: usize, level: u32) -> Result<Cost, SchemaError> {
        let subschema = &self.graph.subschemas[index];
        let known = self.costs[index].clone();
        if level + known.as_ref().map_or(0, |cost| cost.levels - 1) > COMBINATION_LIMIT_LEVELS {
            let cause = format!(
                "refers to itself without moving into a property or an item, or is inside more than \
                 {COMBINATION_LIMIT_LEVELS} levels of `$ref`, `allOf` and similar keywords"
            );
            return Err(SchemaError::new(&subschema.pointer, cause));
        }
        if let Some(cost) = known {
            return Ok(cost);
        }
        let mut cost = self.own_cost(index, subschema)?;
        for child in subschema.children.iter().filter(|child| !child.descends) {
            let inner = self.cost(child.index, level + 1)?;
            cost.steps += inner.steps;
            cost.steps_per_child += inner.steps_per_child;
            cost.bytes += inner.bytes;
            cost.levels = cost.levels.max(inner.levels + 1);
            cost.alternatives += inner.alternatives + u64::from(child.keyword != "allOf");
            for (pattern, runs) in inner.name_patterns {
                *cost.name_patterns.entry(pattern).or_default() += runs;
            }
            if cost.bytes > EXPANDED_LIMIT_BYTES {
                return Err(graph::too_large(&subschema.pointer));
            }
        }
        for _ in subschema.children.iter().filter(|child| child.keyword.starts_with("unevaluated")) {
            // To learn what was evaluated, the library compiles and runs the combined subschemas again.
            let runs = 2 + cost.alternatives.min(TRACKED_ALTERNATIVES);
            cost.steps = cost.steps.saturating_mul(runs).min(u32::MAX.into());
            cost.steps_per_child = (cost.steps_per_child * runs + 2 + cost.alternatives).min(u32::MAX.into());
            cost.name_patterns.values_mut().for_each(|count| *count = (*count * runs).min(u32::MAX.into()));
            cost.bytes *= 3;
        }
        self.costs[index] = Some(cost.clone());
        Ok(cost)
    }

    fn own_cost(&mut self, index: usize, subschema: &Subschema) -> Result<Cost, SchemaError> {
        let body = &subschema.body;
        let refuse = |keyword: &str, cause| SchemaError::new(&format!("{}/{keyword}", subschema.pointer), cause);
        let mut cost = Cost {
            steps: 2 + body.as_object().map_or(0, |keywords| keywords.len() as u64),
            // Compiling a subschema is work even if it is empty.
            bytes: (body.to_string().len() + 16 * (1 + subschema.children.len())) as u64,
            levels: 1,
            ..Cost::default()
        };
        if body.get("multipleOf").is_some() {
            cost.steps += MULTIPLE_OF_STEPS;
        }
        if let Some(pattern) = body["pattern"].as_str() {
            self.searches.insert(index, self.regexes.add(pattern).map_err(|cause| refuse("pattern", cause))?);
        }
        for pattern in body["patternProperties"].as_object().into_iter().flat_map(|all| all.keys()) {
            let refuse = |cause| refuse(&format!("patternProperties/{}", graph::escaped(pattern)), cause);
            let regex = self.regexes.add(pattern).map_err(refuse)?;
            if self.copied.insert(regex) {
                self.regexes.reserve_copy(regex).map_err(refuse)?;
            }
            cost.name_patterns.insert(regex, 1);
        }
        Ok(cost)
    }
}
