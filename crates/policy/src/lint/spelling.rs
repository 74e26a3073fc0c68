//! Edit distance between names, for spelling suggestions.

/// Longer names are not compared, because they cannot be misspellings of a known name.
const COMPARED_LIMIT_CHARS: usize = 64;

/// Returns the case-insensitive edit distance (insertions, deletions, substitutions and adjacent swaps), or `None` if
/// it exceeds `limit`.
pub fn distance(one: &str, other: &str, limit: usize) -> Option<usize> {
    if one.len().max(other.len()) > COMPARED_LIMIT_CHARS || one.len().abs_diff(other.len()) > limit {
        return None;
    }
    Some(strsim::osa_distance(&one.to_ascii_lowercase(), &other.to_ascii_lowercase())).filter(|far| *far <= limit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn letters_are_counted() {
        for (one, other, expected) in [
            ("", "", 0),
            ("PutEvents", "putevents", 0),
            ("PutEvent", "PutEvents", 1),
            ("PutEvnets", "PutEvents", 1),
            ("PetEvents", "PutEvents", 1),
            ("utEvent", "PutEvents", 2),
            ("abc", "", 3),
            ("ca", "abc", 3),
        ] {
            assert_eq!(distance(one, other, 3), Some(expected), "{one} {other}");
            assert_eq!(distance(other, one, 3), Some(expected), "{other} {one}");
            assert_eq!(distance(one, other, expected.saturating_sub(1)).is_none(), expected > 0, "{one} {other}");
        }
        assert_eq!(distance(&"a".repeat(65), &"a".repeat(65), 9), None);
    }
}
