//! Turns conditions such as `detail.order.id=42` into the event pattern of a search.

use std::collections::BTreeMap;

use serde_json::Value;

const FORM: &str = "expected a path and a value, such as `detail.order.id=42`";

/// Returns the pattern for events that have all of these fields, or nothing if there are none. A value that is also a
/// number, `true`, `false` or `null` matches both that and the text. A path that is repeated matches any of its values.
///
/// # Errors
/// Says what is wrong with a condition, without its value.
pub fn pattern_of(conditions: &[String]) -> Result<String, String> {
    let mut fields: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for condition in conditions {
        let (path, value) = condition.split_once('=').ok_or(FORM)?;
        let path = path.trim().trim_start_matches("$.");
        if path.split('.').any(str::is_empty) || path.contains('[') {
            return Err(format!("{FORM}; an array needs no index, since any of its items can match"));
        }
        let values = fields.entry(path).or_default();
        values.push(Value::from(value).to_string());
        // The text is kept as it is, because a long number would lose digits.
        if matches!(serde_json::from_str(value), Ok(Value::Number(_) | Value::Bool(_) | Value::Null)) {
            values.push(value.to_owned());
        }
    }
    let members: Vec<String> =
        fields.iter().map(|(path, it)| format!("{}:[{}]", Value::from(*path), it.join(","))).collect();
    Ok(if members.is_empty() { String::new() } else { format!("{{{}}}", members.join(",")) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conditions_become_a_pattern() {
        for (conditions, expected) in [
            (&[][..], Some("")),
            (&["detail.id=42"], Some(r#"{"detail.id":["42",42]}"#)),
            (&["$.detail.a=x=\"y", "source=s", "source=t"], Some(r#"{"detail.a":["x=\"y"],"source":["s","t"]}"#)),
            (&["detail.id=007"], Some(r#"{"detail.id":["007"]}"#)),
            (&["detail.id"], None),
            (&["=1"], None),
            (&["detail.items[0]=1"], None),
        ] {
            let conditions: Vec<String> = conditions.iter().map(|it| (*it).to_owned()).collect();
            assert_eq!(pattern_of(&conditions).ok().as_deref(), expected, "{conditions:?}");
        }
    }
}
