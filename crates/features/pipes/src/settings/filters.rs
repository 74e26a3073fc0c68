//! Reads the filters of a pipe, and finds those that no record of its source can match.

use std::sync::Arc;

use serde_json::{Map, Value};

use bascule_api::status::Refusal;
use bascule_api::v1::CreatePipeRequest as Request;
use bascule_handlers::request_fields;
use bascule_ingress::errors;
use bascule_pattern::matcher::{Matcher, Scratch};
use bascule_targets::source::SourceKind;

use crate::limits::FILTERS_LIMIT_COUNT;

/// The filters of a pipe.
pub(crate) struct Filters {
    /// `None` if all records go on.
    pub(crate) matcher: Option<Matcher>,
    /// Says why, for each filter that can never match.
    pub(crate) warnings: Vec<String>,
    /// Set if no filter can match. Such a pipe must not run, because it would remove every record from its source.
    pub(crate) problem: Option<String>,
}

impl Filters {
    pub(super) fn of(request: &Request, source: &SourceKind) -> Result<Self, Refusal> {
        let given = request.filter_criteria.as_ref().map_or(&[][..], |it| &it.filters);
        if given.len() > FILTERS_LIMIT_COUNT {
            let reason = format!("there can be at most {FILTERS_LIMIT_COUNT} filters");
            return Err(errors::field("FilterCriteria", reason, &given.len().to_string()));
        }
        let (mut patterns, mut warnings) = (Vec::new(), Vec::new());
        let (payload, _) = source.record_fields();
        for (number, filter) in (0..).zip(given) {
            let pattern = request_fields::optional_pattern(&filter.pattern)?;
            let empty = || errors::field("FilterCriteria", "a filter needs a pattern; remove the empty one", "");
            patterns.push((number, Arc::new(pattern.ok_or_else(empty)?)));
            if needs_unknown_field(&filter.pattern, source) {
                warnings.push(format!(
                    "filter {} can never match, because it needs a field that no record of this source has. To match the \
                     payload, write `{{\"{payload}\": PATTERN}}`",
                    number + 1
                ));
            }
        }
        let problem = warnings.first().filter(|_| warnings.len() == given.len());
        let problem = problem.map(|why| format!("{why}. Until then, the pipe leaves all records in the source"));
        Ok(Self { matcher: (!patterns.is_empty()).then(|| Matcher::build(patterns)), warnings, problem })
    }
}

/// A condition such as `{"exists": false}` holds without its field, so the matcher decides.
fn needs_unknown_field(pattern: &str, source: &SourceKind) -> bool {
    let Ok(mut unknown) = serde_json::from_str::<Map<String, Value>>(pattern) else { return false };
    let (payload, others) = source.record_fields();
    unknown.retain(|key, _| {
        let field = key.split('.').next().unwrap_or_default();
        !["$or", payload].contains(&field) && !others.split(' ').any(|known| known == field)
    });
    if unknown.is_empty() {
        return false;
    }
    let Ok(Some(rest)) = request_fields::optional_pattern(&Value::Object(unknown).to_string()) else { return false };
    let mut found = Vec::new();
    let searched = Matcher::build(vec![(0, Arc::new(rest))]).find("{}", &mut Scratch::default(), &mut found);
    searched.is_ok() && found.is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_condition_that_needs_an_unknown_field_can_never_match() {
        for (pattern, expected) in [
            (r#"{"state":["paid"]}"#, true),
            (r#"{"detail":{"state":["paid"]},"body":{"a":[1]}}"#, true),
            (r#"{"Body":{"state":["paid"]}}"#, true),
            (r#"{"body":{"state":["paid"]}}"#, false),
            (r#"{"body.state":["paid"]}"#, false),
            (r#"{"messageAttributes":{"a":{"stringValue":["b"]}}}"#, false),
            (r#"{"state":[{"exists":false}]}"#, false),
            (r#"{"$or":[{"state":["paid"]},{"body":["a"]}]}"#, false),
        ] {
            assert_eq!(needs_unknown_field(pattern, &SourceKind::Queue), expected, "{pattern}");
        }
    }
}
