//! Decides whether one event could match two patterns.

use crate::ast::{Conjunction, Pattern};
use crate::lint::cover::are_disjoint;

/// The fields that have exactly one value. Any other could be an array with a value for each pattern.
const SINGLE_VALUED: [&[u8]; 4] = [b"source", b"detail-type", b"account", b"region"];

/// False only if no event matches both. Each comparison uses one of `steps`; when they run out, the answer is true.
pub fn may_overlap(one: &Pattern, other: &Pattern, steps: &mut usize) -> bool {
    !one.alternatives.iter().all(|one| other.alternatives.iter().all(|other| exclude_each_other(one, other, steps)))
}

fn exclude_each_other(one: &Conjunction, other: &Conjunction, steps: &mut usize) -> bool {
    SINGLE_VALUED.into_iter().any(|field| {
        let path = vec![Box::<[u8]>::from(field)];
        let (Some(one), Some(other)) = (one.get(&path), other.get(&path)) else { return false };
        *steps = steps.saturating_sub(one.len() * other.len());
        *steps > 0 && one.iter().all(|one| other.iter().all(|other| are_disjoint(one, other)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_single_valued_fields_separate_patterns() {
        let one = Pattern::parse(r#"{"source":["shop"],"detail":{"kind":["a"]}}"#).unwrap();
        for (text, expected) in [
            (r#"{"source":["bank"]}"#, false),
            (r#"{"source":[{"anything-but":"shop"}]}"#, false),
            (r#"{"source":["bank",{"prefix":"sh"}]}"#, true),
            (r#"{"detail":{"kind":["b"]}}"#, true),
            (r#"{"$or":[{"source":["bank"]},{"detail-type":["x"]}]}"#, true),
        ] {
            let other = Pattern::parse(text).unwrap();
            assert_eq!(
                [may_overlap(&one, &other, &mut 100), may_overlap(&other, &one, &mut 100)],
                [expected; 2],
                "{text}"
            );
            assert!(may_overlap(&one, &other, &mut 0), "{text}");
        }
    }
}
