//! Finds one string for each combination of wildcard patterns that can match together, by exploring their product
//! automaton.

use std::collections::{BTreeSet, VecDeque};

use crate::analysis::answer::{Budget, Undecided};
use crate::limits::ANALYSIS_PATTERN_LIMIT_STEPS;

/// The only character outside ASCII whose lower case is ASCII.
const KELVIN_SIGN: char = '\u{212a}';
/// The fixed cost of computing one transition.
const TRANSITION_STEPS: usize = 8;

/// A set of characters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Class {
    Exactly(char),
    /// A lower-case ASCII character in any case.
    Folded(char),
    Digit,
    NoColon,
    NoSlash,
    /// Anything but a colon or slash.
    Name,
    Any,
}

impl Class {
    fn contains(self, letter: char) -> bool {
        match self {
            Self::Exactly(own) => own == letter,
            Self::Folded(own) => letter.to_lowercase().eq([own]),
            Self::Digit => letter.is_ascii_digit(),
            Self::NoColon => letter != ':',
            Self::NoSlash => letter != '/',
            Self::Name => letter != ':' && letter != '/',
            Self::Any => true,
        }
    }
}

/// One character of a class, or any number of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Token {
    One(Class),
    Many(Class),
}

pub type Pattern = Vec<Token>;

pub fn literal(text: &str) -> Pattern {
    text.chars().map(|letter| Token::One(Class::Exactly(letter))).collect()
}

/// Parses the notation for the form of a value: `#` is a digit, `%` a name, `~` a field of an ARN, `?` any character and
/// `*` any text.
pub fn form(text: &str) -> Pattern {
    let mut pattern = Vec::new();
    for letter in text.chars() {
        match letter {
            '#' => pattern.push(Token::One(Class::Digit)),
            '%' => pattern.extend([Token::One(Class::Name), Token::Many(Class::Name)]),
            '~' => pattern.push(Token::Many(Class::NoColon)),
            '?' => pattern.push(Token::One(Class::Any)),
            '*' => pattern.push(Token::Many(Class::Any)),
            _ => pattern.push(Token::One(Class::Exactly(letter))),
        }
    }
    pattern
}

/// Returns a string for each set of `patterns` that a string of one of the `forms` can match, and whether the list is
/// complete. Strings of earlier forms come first, then shorter ones.
pub fn representatives(
    forms: &[Pattern],
    patterns: &BTreeSet<Pattern>,
    budget: &mut Budget,
) -> Result<(Vec<String>, bool), Undecided> {
    // A state is a sorted set of positions in `tokens`, where `None` ends a pattern.
    let (mut tokens, mut start) = (Vec::new(), Vec::new());
    for pattern in forms.iter().chain(patterns) {
        let position = tokens.len();
        tokens.extend(pattern.iter().copied().map(Some).chain([None]));
        enter(&tokens, position, &mut start);
    }
    budget.charge(tokens.len())?;
    let forms_end: usize = forms.iter().map(|form| form.len() + 1).sum();
    let limit = budget.used() + ANALYSIS_PATTERN_LIMIT_STEPS;
    let (mut seen, mut outcomes, mut found) = (BTreeSet::new(), BTreeSet::new(), Vec::new());
    let mut queue = VecDeque::from([(start, String::new())]);
    while budget.used() < limit
        && let Some((state, text)) = queue.pop_front()
    {
        let matched: Vec<usize> = state.iter().copied().filter(|at| tokens[*at].is_none()).collect();
        if let Some(first) = matched.first().copied().filter(|at| *at < forms_end)
            && outcomes.insert(matched)
        {
            found.push((first, text.clone()));
        }
        for letter in alphabet(&tokens, &state) {
            budget.charge(TRANSITION_STEPS + state.len() + text.len() / 16)?;
            let next = step(&tokens, &state, letter);
            if next.first().is_some_and(|at| *at < forms_end) && seen.insert(next.clone()) {
                queue.push_back((next, format!("{text}{letter}")));
            }
        }
    }
    found.sort_by_key(|(form, _)| *form);
    Ok((found.into_iter().map(|(_, text)| text).collect(), queue.is_empty()))
}

/// Adds a position, and those that follow when repetitions match nothing.
fn enter(tokens: &[Option<Token>], mut position: usize, state: &mut Vec<usize>) {
    state.push(position);
    while let Some(Token::Many(_)) = tokens[position] {
        position += 1;
        state.push(position);
    }
}

fn step(tokens: &[Option<Token>], state: &[usize], letter: char) -> Vec<usize> {
    let mut next = Vec::new();
    for &at in state {
        match tokens[at] {
            Some(Token::One(class)) if class.contains(letter) => enter(tokens, at + 1, &mut next),
            Some(Token::Many(class)) if class.contains(letter) => enter(tokens, at, &mut next),
            _ => {}
        }
    }
    next.sort_unstable();
    next.dedup();
    next
}

/// Returns one character for each group of characters that the state can tell apart.
fn alphabet(tokens: &[Option<Token>], state: &[usize]) -> Vec<char> {
    let (mut named, mut has_wildcard) = (BTreeSet::new(), false);
    for token in state.iter().filter_map(|at| tokens[*at]) {
        let (Token::One(class) | Token::Many(class)) = token;
        match class {
            Class::Exactly(letter) => named.extend([letter]),
            Class::Folded('k') => named.extend(['k', 'K', KELVIN_SIGN]),
            Class::Folded(letter) => named.extend([letter, letter.to_ascii_uppercase()]),
            _ => has_wildcard = true,
        }
    }
    let mut letters = Vec::new();
    if has_wildcard {
        named.extend([':', '/']);
        letters.extend(('x'..='z').chain('a'..=char::MAX).find(|letter| !named.contains(letter)));
        letters.extend(('0'..='9').rev().find(|digit| !named.contains(digit)));
    }
    // Reversed, so that examples prefer lower case.
    letters.extend(named.iter().rev().filter(|letter| letter.is_ascii()));
    letters.extend(named.iter().filter(|letter| !letter.is_ascii()));
    letters
}
