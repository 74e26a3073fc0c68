//! Policy strings with wildcards and variables, parsed once and matched without allocation.
//!
//! Sources: `reference_policies_variables`, `reference_policies_elements_resource`,
//! `reference_policies_elements_condition_operators`. AWS does not specify whether wildcards in a variable's value are
//! active. Here they are literal, so that a crafted name cannot widen a policy.

use crate::glob;
use crate::key::Key;
use crate::kind::Version;
use crate::limits::{TEXT_LIMIT_BYTES, VARIABLES_LIMIT_COUNT, WILDCARD_VALUE_LIMIT_BYTES};
use crate::meter::Metered;
use crate::piece::{Case, Piece};
use crate::request::{Found, Scratch};

/// The step cost of an allocation.
const ALLOCATION_STEPS: usize = 64;
/// The step cost of substituting a variable, excluding the key lookup.
const VARIABLE_STEPS: usize = 8;
/// The fixed step cost of a case-insensitive comparison, excluding the per-byte cost.
const FOLDING_STEPS: usize = 16;

#[derive(Debug, Clone)]
struct Variable {
    key: Key,
    default: Option<Box<str>>,
}

/// Whether `*` and `?` are wildcards or literal characters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Wildcards {
    Count,
    AreText,
}

/// The result of matching a value against a template.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fit {
    Yes,
    No,
    /// A variable has no value.
    Unresolved,
    /// The match cannot be evaluated: a variable has several values, the value is too long for wildcards, or the step
    /// budget is exhausted.
    Unclear,
}

/// A parsed policy string with wildcards and variables.
#[derive(Debug, Clone)]
pub struct Template {
    pieces: Box<[Piece]>,
    variables: Box<[Variable]>,
}

/// A variable's value: borrowed from the request, or formatted into a stack buffer.
enum Filled<'r> {
    Text(&'r str),
    Short(Scratch),
}

impl Filled<'_> {
    fn text(&self) -> &str {
        match self {
            Self::Text(text) => text,
            Self::Short(scratch) => scratch.text(),
        }
    }
}

impl Template {
    /// Parses a policy string. The error describes the violated rule.
    pub fn read(text: &str, version: Version, wildcards: Wildcards) -> Result<Self, String> {
        if text.len() > TEXT_LIMIT_BYTES {
            return Err(format!("it has {} bytes, the limit is {TEXT_LIMIT_BYTES}", text.len()));
        }
        let mut building = Building { wildcards, text: String::new(), pieces: Vec::new(), variables: Vec::new() };
        let mut rest = text;
        while let Some(letter) = rest.chars().next() {
            rest = match rest.strip_prefix("${") {
                Some(inside) if version == Version::V2012 => building.variable(inside)?,
                _ => {
                    building.letter(letter);
                    &rest[letter.len_utf8()..]
                }
            };
        }
        Ok(building.done())
    }

    /// Returns the text if the template has no wildcards or variables.
    pub fn literal(&self) -> Option<&str> {
        match &*self.pieces {
            [] => Some(""),
            [Piece::Text(text)] => Some(text),
            _ => None,
        }
    }

    pub fn pieces(&self) -> &[Piece] {
        &self.pieces
    }

    pub fn has_variables(&self) -> bool {
        !self.variables.is_empty()
    }

    /// Returns whether the template is `*`.
    pub fn is_everything(&self) -> bool {
        *self.pieces == [Piece::Many]
    }

    /// Matches `value` against the template.
    pub fn fits(&self, value: &str, case: Case, request: &Metered<'_, '_>) -> Fit {
        if !request.pay(1) {
            return Fit::Unclear;
        }
        if self.is_everything() {
            return Fit::Yes;
        }
        if let [Piece::Text(own)] = &*self.pieces {
            // Fast path: most templates are literals, and most mismatches already differ in length.
            let same = match case {
                Case::Sensitive => **own == *value,
                Case::Ignored => own.eq_ignore_ascii_case(value),
            };
            return if same { Fit::Yes } else { Fit::No };
        }
        if self.variables.is_empty() {
            return self.tried(value, case, &[], request);
        }
        let mut filled = [const { Filled::Text("") }; VARIABLES_LIMIT_COUNT];
        if let Err(unfilled) = self.fill(&mut filled, request) {
            return unfilled;
        }
        self.tried(value, case, &filled.each_ref().map(Filled::text), request)
    }

    fn tried(&self, value: &str, case: Case, texts: &[&str], request: &Metered<'_, '_>) -> Fit {
        // The length limit applies only with wildcards; otherwise a single pass decides.
        let wild = || self.pieces.iter().any(|piece| matches!(piece, Piece::One | Piece::Many));
        if value.len() > WILDCARD_VALUE_LIMIT_BYTES && wild() {
            return Fit::Unclear;
        }
        let fits = glob::fits(&self.pieces, texts, value, case, request);
        match fits {
            _ if request.is_spent() => Fit::Unclear,
            true => Fit::Yes,
            false => Fit::No,
        }
    }

    /// Looks up each variable's value, falling back to its default.
    fn fill<'r>(&'r self, filled: &mut [Filled<'r>], request: &Metered<'_, 'r>) -> Result<(), Fit> {
        self.variables.iter().zip(filled).try_for_each(|(variable, place)| {
            if !request.pay_search() || !request.pay(VARIABLE_STEPS) {
                return Err(Fit::Unclear);
            }
            let found = variable.key.find(request);
            *place = match (found.only(), found, &variable.default) {
                (Some(value), ..) => match value.borrowed() {
                    Some(text) => Filled::Text(text),
                    None => Filled::Short(value.shown()),
                },
                (None, Found::Nothing, Some(default)) => Filled::Text(default),
                (None, Found::Nothing, None) => return Err(Fit::Unresolved),
                (None, ..) => return Err(Fit::Unclear),
            };
            Ok(())
        })
    }

    /// Returns an allocated copy with the variables substituted. Fails if a variable has no value or several.
    pub fn resolved(&self, request: &Metered<'_, '_>) -> Result<Self, Fit> {
        request.pay(ALLOCATION_STEPS * (1 + self.pieces.len()));
        let mut filled = [const { Filled::Text("") }; VARIABLES_LIMIT_COUNT];
        self.fill(&mut filled, request)?;
        let length = |piece: &Piece| match piece {
            Piece::Variable(at) => filled.get(*at).map_or(0, |text| text.text().len()),
            Piece::Text(text) => text.len(),
            Piece::One | Piece::Many => 0,
        };
        if !request.pay(self.pieces.iter().map(length).sum()) {
            return Err(Fit::Unclear);
        }
        let plain = |piece: &Piece| match piece {
            Piece::Variable(at) => Piece::Text(filled.get(*at).map_or("", Filled::text).into()),
            other => other.clone(),
        };
        Ok(Self { pieces: self.pieces.iter().map(plain).collect(), variables: Box::default() })
    }

    /// Compares with `value`, ignoring Unicode case.
    pub fn equals_folded(&self, value: &str, request: &Metered<'_, '_>) -> Fit {
        // The comparison stops at the end of the shorter string.
        let read = self.literal().map_or(value.len(), |own| own.len().min(value.len()));
        if !request.pay(FOLDING_STEPS + 2 * read) {
            return Fit::Unclear;
        }
        let equal = match self.literal() {
            Some(own) => folded(own).eq(folded(value)),
            None => match self.resolved(request) {
                Ok(own) => own.texts().flat_map(folded).eq(folded(value)),
                Err(unfilled) => return unfilled,
            },
        };
        if equal { Fit::Yes } else { Fit::No }
    }

    fn texts(&self) -> impl Iterator<Item = &str> {
        self.pieces.iter().filter_map(|piece| match piece {
            Piece::Text(text) => Some(&**text),
            _ => None,
        })
    }

    /// Splits at the first `cuts` colons outside variables. Returns `None` if there are fewer.
    pub fn split(&self, cuts: usize) -> Option<Vec<Self>> {
        let mut parts = vec![Vec::new()];
        for piece in &self.pieces {
            let Piece::Text(text) = piece else {
                parts.last_mut()?.push(piece.clone());
                continue;
            };
            let mut rest: &str = text;
            while parts.len() <= cuts
                && let Some((before, after)) = rest.split_once(':')
            {
                parts.last_mut()?.push(Piece::Text(before.into()));
                parts.push(Vec::new());
                rest = after;
            }
            parts.last_mut()?.push(Piece::Text(rest.into()));
        }
        let whole = |pieces: Vec<Piece>| {
            let varies = pieces.iter().any(|piece| matches!(piece, Piece::Variable(_)));
            let says = |piece: &Piece| !matches!(piece, Piece::Text(text) if text.is_empty());
            Self {
                pieces: pieces.into_iter().filter(says).collect(),
                // A part without variables must not fail because another part's variable is unset.
                variables: if varies { self.variables.clone() } else { Box::default() },
            }
        };
        (parts.len() == cuts + 1).then(|| parts.into_iter().map(whole).collect())
    }

    /// Converts the literal text to lower case, for case-insensitive names.
    pub fn lowered(mut self) -> Self {
        for piece in &mut self.pieces {
            if let Piece::Text(text) = piece {
                text.make_ascii_lowercase();
            }
        }
        self
    }
}

fn folded(text: &str) -> impl Iterator<Item = char> {
    text.chars().flat_map(char::to_lowercase)
}

struct Building {
    wildcards: Wildcards,
    text: String,
    pieces: Vec<Piece>,
    variables: Vec<Variable>,
}

impl Building {
    fn letter(&mut self, letter: char) {
        match letter {
            '*' if self.wildcards == Wildcards::Count => self.piece(Piece::Many),
            '?' if self.wildcards == Wildcards::Count => self.piece(Piece::One),
            other => self.text.push(other),
        }
    }

    fn piece(&mut self, piece: Piece) {
        self.flush();
        // `**` is equivalent to `*`.
        if piece != Piece::Many || self.pieces.last() != Some(&Piece::Many) {
            self.pieces.push(piece);
        }
    }

    fn flush(&mut self) {
        if !self.text.is_empty() {
            self.pieces.push(Piece::Text(std::mem::take(&mut self.text).into()));
        }
    }

    /// Parses a variable that starts after `${`, and returns the text after its `}`.
    fn variable<'t>(&mut self, inside: &'t str) -> Result<&'t str, String> {
        let (name, default, rest) = match variable_parts(inside) {
            Some(parts) => parts,
            None => return Err("a variable must be `${key}` or `${key, 'default'}`".to_owned()),
        };
        if let ("*" | "?" | "$", None) = (name, default) {
            self.text.push_str(name);
            return Ok(rest);
        }
        let key = Key::read(name).map_err(|reason| format!("invalid variable key: {reason}"))?;
        if self.variables.len() == VARIABLES_LIMIT_COUNT {
            return Err(format!("it has more than {VARIABLES_LIMIT_COUNT} variables"));
        }
        let at = self.variables.len();
        self.variables.push(Variable { key, default: default.map(Into::into) });
        self.piece(Piece::Variable(at));
        Ok(rest)
    }

    fn done(mut self) -> Template {
        self.flush();
        Template { pieces: self.pieces.into(), variables: self.variables.into() }
    }
}

/// Splits a variable into its name, its default, and the text after the closing brace.
fn variable_parts(inside: &str) -> Option<(&str, Option<&str>, &str)> {
    let end = inside.find(['}', ','])?;
    let name = &inside[..end];
    if name.contains("${") {
        return None;
    }
    let rest = &inside[end..];
    if let Some(rest) = rest.strip_prefix('}') {
        return Some((name, None, rest));
    }
    let quoted = rest[1..].trim_start_matches(' ').strip_prefix('\'')?;
    let (default, rest) = quoted.split_once('\'')?;
    Some((name.trim_end_matches(' '), Some(default), rest.strip_prefix('}')?))
}
