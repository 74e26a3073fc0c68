//! Case-insensitive matching as in EventBridge: a pattern character matches only itself and its lower and upper case.

use crate::event::characters;

/// Maximum size of a character after case conversion: three characters of four bytes each.
const FORM_MAX_BYTES: usize = 12;

/// Whether `value` starts with `pattern` (or equals it, if `whole` is set), ignoring case.
pub fn matches(pattern: &[u8], value: &[u8], whole: bool) -> bool {
    let behind = |place: usize, form: &[u8]| value[place..].starts_with(form).then_some(place + form.len());
    follow(characters(pattern), 0, behind).is_some_and(|place| !whole || place == value.len())
}

/// Whether `value` ends with `pattern`, ignoring case. Compares backwards, so the time does not depend on the length of
/// `value`.
pub fn ends(pattern: &[u8], value: &[u8]) -> bool {
    let before = |place: usize, form: &[u8]| value[..place].ends_with(form).then(|| place - form.len());
    follow(backwards(pattern), value.len(), before).is_some()
}

/// Matches the pattern character by character, starting at `from`, and returns the position reached. Needs no
/// backtracking, because no case form of a character is a prefix or suffix of another.
fn follow<'p>(
    mut pattern: impl Iterator<Item = &'p [u8]>,
    from: usize,
    step: impl Fn(usize, &[u8]) -> Option<usize>,
) -> Option<usize> {
    pattern.try_fold(from, |place, character| {
        step(place, character).or_else(|| {
            let plain = std::str::from_utf8(character).ok()?.chars().next()?;
            let lower = step(place, CaseForm::of(plain.to_lowercase()).bytes());
            lower.or_else(|| step(place, CaseForm::of(plain.to_uppercase()).bytes()))
        })
    })
}

/// The lower-case or upper-case form of a character.
struct CaseForm {
    all: [u8; FORM_MAX_BYTES],
    len: usize,
}

impl CaseForm {
    fn of(characters: impl Iterator<Item = char>) -> Self {
        let mut form = Self { all: [0; FORM_MAX_BYTES], len: 0 };
        for character in characters {
            form.len += character.encode_utf8(&mut form.all[form.len..]).len();
        }
        form
    }

    fn bytes(&self) -> &[u8] {
        &self.all[..self.len]
    }
}

/// Iterates backwards over the characters of a string. A lone surrogate counts as one character.
fn backwards(mut text: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let first = text.iter().rposition(|byte| byte & 0xC0 != 0x80)?;
        let (rest, character) = text.split_at(first);
        text = rest;
        Some(character)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefix_and_suffix_matching_ignore_case() {
        let rows = [
            ("straße", "STRASSE", true, true, true),
            ("sse", "Straße", false, false, false),
            ("ße", "StraSSE", false, false, true),
            ("ab", "ABc", true, false, false),
            ("", "x", true, false, true),
            ("İ", "x i\u{307}", false, false, true),
            ("é", "É", true, true, true),
        ];
        for (pattern, value, begins, is, ends_so) in rows {
            let (pattern, value) = (pattern.as_bytes(), value.as_bytes());
            let found = (matches(pattern, value, false), matches(pattern, value, true), ends(pattern, value));
            assert_eq!(found, (begins, is, ends_so), "{pattern:?} {value:?}");
        }
    }

    #[test]
    fn no_form_of_a_character_begins_or_ends_with_another() {
        for character in char::MIN..=char::MAX {
            let own = character.to_string();
            let forms = [own.clone(), character.to_lowercase().collect(), character.to_uppercase().collect()];
            for (one, other) in [(0, 1), (0, 2), (1, 2)].map(|(one, other)| (&forms[one], &forms[other])) {
                let apart = |one: &String, other: &String| !one.starts_with(&other[..]) && !one.ends_with(&other[..]);
                assert!(one == other || (apart(one, other) && apart(other, one)), "{own}: {forms:?}");
            }
        }
    }

    /// Trying every start position would take hours here.
    #[test]
    fn suffix_match_is_fast_on_long_values() {
        let value = "ß".repeat(500_000);
        assert!(ends("ß".repeat(4_000).as_bytes(), value.as_bytes()));
        assert!(!ends(format!("b{}", "ß".repeat(4_000)).as_bytes(), value.as_bytes()));
    }
}
