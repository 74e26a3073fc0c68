//! Transforms an event into a target's input: a constant, a part of the event, or a filled template.
//!
//! In: a target's input settings, and events.
//! Out: the text to send, or an error.
//! Never: recursing into JSON values, or exceeding the size limit.

mod json;
mod path;
mod read_budget;
mod template;

use std::collections::BTreeMap;

use serde_json::value::RawValue;

use bascule_model::cause::Cause;
use bascule_model::fault::Fault;
use bascule_model::target::{HttpParameters, Input};
use bascule_model::time::Millis;

use read_budget::ReadBudget;

pub use path::Path;
pub use template::{RenderError, Template, TemplateError};

const RULE_ARN: &str = "aws.events.rule-arn";
const RULE_NAME: &str = "aws.events.rule-name";
const INGESTION_TIME: &str = "aws.events.event.ingestion-time";
const EVENT_WITHOUT_DETAIL: &str = "aws.events.event";
const EVENT: &str = "aws.events.event.json";

/// Predefined template variables
/// (<https://docs.aws.amazon.com/eventbridge/latest/userguide/eb-transform-target-input.html>).
pub const RESERVED: [&str; 5] = [RULE_ARN, RULE_NAME, INGESTION_TIME, EVENT_WITHOUT_DETAIL, EVENT];

/// A compiled input transformation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Transform {
    /// The event itself.
    Event,
    /// A constant text.
    Constant(String),
    /// The value at this path.
    Path(Path),
    /// A template over these paths.
    Template(BTreeMap<String, Path>, Template),
}

/// The values of predefined variables that do not come from the event.
#[derive(Debug, Clone, Copy)]
pub struct TransformContext<'a> {
    /// ARN of the rule.
    pub rule_arn: &'a str,
    /// The rule's name.
    pub rule_name: &'a str,
    /// When the event was accepted.
    pub accepted: Millis,
}

/// Why an event could not be transformed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TransformError {
    /// The input path matches nothing.
    #[error("the event has no value at the input path")]
    Missing,
    /// The result is not valid JSON.
    #[error(
        "the transformed input is not valid JSON. A variable inside quotes is not escaped, so its value must not have a \
         quote or a line break. Write `<name>` without quotes around it"
    )]
    NotJson,
    /// The result exceeds the size limit.
    #[error("the transformed input has more than {} bytes", crate::limits::TRANSFORMED_LIMIT_BYTES)]
    TooLong,
    /// The path of an HTTP parameter matches nothing.
    #[error("the event has no value at `{0}`, which an HTTP parameter refers to")]
    Parameter(String),
    /// Evaluating the paths would exceed the read budget.
    #[error(
        "the paths would read the event more than {} times; use fewer or shorter paths",
        crate::limits::TRANSFORM_READ_LIMIT_TIMES
    )]
    ReadBudgetExceeded,
}

impl Transform {
    /// Compiles the input settings of target `id`.
    ///
    /// # Errors
    /// Fails if the settings are invalid, with EventBridge's message where there is one.
    pub fn compile(id: &str, input: &Input) -> Result<Self, Fault> {
        match input {
            Input::Event => Ok(Self::Event),
            Input::Constant(text) => {
                serde_json::from_str::<&RawValue>(text).map_err(|why| {
                    Fault::invalid("Input", format!("it is not valid JSON: {why}"), id).because(Cause::NotJson)
                })?;
                Ok(Self::Constant(text.clone()))
            }
            Input::Path(path) => Ok(Self::Path(compile_path("InputPath", path)?)),
            Input::Template { paths, template } => {
                let read = |(variable, path): &(String, String)| {
                    Ok((variable.clone(), compile_path(&format!("InputPathsMap.{variable}"), path)?))
                };
                let paths = paths.iter().map(read).collect::<Result<BTreeMap<_, _>, Fault>>()?;
                let known = |name: &str| paths.contains_key(name) || RESERVED.contains(&name);
                let template = Template::parse(template, known).map_err(|wrong| wrong_template(id, wrong))?;
                Ok(Self::Template(paths, template))
            }
        }
    }

    /// Returns the text to send for `event`.
    ///
    /// # Errors
    /// Fails if the input path matches nothing, the result is invalid or too large, or the read budget is exceeded.
    pub fn apply(&self, event: &str, about: TransformContext<'_>) -> Result<String, TransformError> {
        let budget = ReadBudget::of(event);
        let made = match self {
            Self::Event => Ok(event.to_owned()),
            Self::Constant(text) => Ok(text.clone()),
            Self::Path(path) => path.find(event, &budget).ok_or(TransformError::Missing),
            Self::Template(paths, template) => {
                let value = |name: &str| match paths.get(name) {
                    Some(path) => path.find(event, &budget),
                    None => reserved(name, event, about),
                };
                template.render(&value).map_err(|unfit| match unfit {
                    RenderError::NotJson => TransformError::NotJson,
                    RenderError::TooLong => TransformError::TooLong,
                })
            }
        };
        if budget.is_spent() { Err(TransformError::ReadBudgetExceeded) } else { made }
    }
}

/// Whether a value of an HTTP parameter is a path into the event
/// (<https://docs.aws.amazon.com/eventbridge/latest/userguide/eb-api-destinations.html>).
#[must_use]
pub fn is_path(value: &str) -> bool {
    value.starts_with("$.")
}

/// Checks the paths among the values of HTTP parameters.
///
/// # Errors
/// Fails if a path is malformed.
pub fn check_parameters(parameters: &HttpParameters) -> Result<(), Fault> {
    let HttpParameters { path_values, headers, query } = parameters;
    let named = headers.iter().chain(query).map(|(name, value)| (name.as_str(), value));
    let mut values = path_values.iter().map(|value| ("PathParameterValues", value)).chain(named);
    values.try_for_each(|(name, value)| check_parameter(&format!("HttpParameters.{name}"), value))
}

/// Validates a parameter that is either text or a path into the event.
///
/// # Errors
/// Fails if it begins like a path but is not a valid one.
pub fn check_parameter(field: &str, value: &str) -> Result<(), Fault> {
    if is_path(value) { compile_path(field, value).map(drop) } else { Ok(()) }
}

/// Replaces paths in HTTP parameters with values from the event. Strings are unquoted; other values stay JSON.
///
/// # Errors
/// Fails if a path matches nothing or the read budget is exceeded.
pub fn parameters(given: &HttpParameters, event: &str) -> Result<HttpParameters, TransformError> {
    let budget = ReadBudget::of(event);
    let one = |value: &String| {
        if !is_path(value) {
            return Ok(value.clone());
        }
        let found = Path::parse(value).ok().and_then(|path| path.find(event, &budget));
        match found {
            Some(raw) => Ok(serde_json::from_str::<String>(&raw).unwrap_or(raw)),
            None if budget.is_spent() => Err(TransformError::ReadBudgetExceeded),
            None => Err(TransformError::Parameter(value.clone())),
        }
    };
    // Not for path values: an empty segment would address another resource, as in `DELETE /orders/`.
    let or_empty = |value: &String| match one(value) {
        Err(TransformError::Parameter(_)) => Ok(String::new()),
        other => other,
    };
    let pairs = |pairs: &[(String, String)]| {
        pairs
            .iter()
            .map(|(name, value)| Ok((name.clone(), or_empty(value)?)))
            .collect::<Result<Vec<_>, TransformError>>()
    };
    Ok(HttpParameters {
        path_values: given.path_values.iter().map(one).collect::<Result<_, _>>()?,
        headers: pairs(&given.headers)?,
        query: pairs(&given.query)?,
    })
}

fn reserved(name: &str, event: &str, about: TransformContext<'_>) -> Option<String> {
    let text = |value: &str| serde_json::Value::from(value).to_string();
    match name {
        RULE_ARN => Some(text(about.rule_arn)),
        RULE_NAME => Some(text(about.rule_name)),
        INGESTION_TIME => Some(text(&about.accepted.rfc3339_seconds())),
        EVENT => Some(event.to_owned()),
        EVENT_WITHOUT_DETAIL => {
            let fields = json::fields(event)?.into_iter().filter(|(key, _)| key != "detail");
            // EventBridge spells this field differently here than in the event.
            let spelled = |key: &str| text(if key == "detail-type" { "detailType" } else { key });
            let fields: Vec<_> = fields.map(|(key, raw)| format!("{}:{raw}", spelled(&key))).collect();
            Some(format!("{{{}}}", fields.join(",")))
        }
        _ => None,
    }
}

fn compile_path(field: &str, path: &str) -> Result<Path, Fault> {
    Path::parse(path).map_err(|why| Fault::invalid(field, why, path))
}

fn wrong_template(id: &str, wrong: TemplateError) -> Fault {
    let reason = match wrong {
        TemplateError::Placeholder(name) => {
            format!("InputTemplate for target {id} contains invalid placeholder {name}.")
        }
        TemplateError::Key(name) => {
            format!("InputTemplate for target {id} has the placeholder {name} in an object key.")
        }
        TemplateError::Json(why) => format!("Invalid InputTemplate for target {id} : {why}"),
    };
    Fault::invalid("InputTemplate", reason, "")
}

#[cfg(test)]
mod tests;
