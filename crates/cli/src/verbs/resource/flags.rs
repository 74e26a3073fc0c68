//! Turns the values of flags into the values of request fields.
//!
//! A reader takes the flag's name for errors, its value and the inputs. A type can have readers of its own.

use std::collections::BTreeMap;

use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser, ValueParser};

use bascule_cli_io::error::Error;
use bascule_cli_io::inputs::{Inputs, yaml};

use crate::verbs::pairs::parse_pairs;

/// The parser of a flag of type `i32` that takes a value of an API enum. Aliases follow a word after `|`.
pub fn one_of<E: Into<i32> + 'static>(choices: impl IntoIterator<Item = (&'static str, E)>) -> ValueParser {
    let choice = |(words, value): (&'static str, E)| {
        let mut words = words.split('|');
        (PossibleValue::new(words.next().unwrap_or_default()).aliases(words), value.into())
    };
    let choices: Vec<(PossibleValue, i32)> = choices.into_iter().map(choice).collect();
    let words = PossibleValuesParser::new(choices.iter().map(|(word, _)| word.clone()));
    let number = move |given: String| choices.iter().find(|(word, _)| word.matches(&given, true)).map_or(0, |it| it.1);
    ValueParser::new(words.map(number))
}

/// Reads JSON that is given literally, as a file, or as `-` for stdin.
///
/// # Errors
/// Fails if the input is unreadable, empty, too large or not text.
pub fn document(flag: &'static str, argument: String, inputs: &mut Inputs) -> Result<String, Error> {
    inputs.document(flag, &argument)
}

/// Reads any text that is given literally, as `@FILE` or `file://FILE`, or as `-` for stdin.
///
/// # Errors
/// Fails like [`document`].
pub fn free_text(flag: &'static str, argument: String, inputs: &mut Inputs) -> Result<String, Error> {
    inputs.free_text(flag, &argument)
}

/// Reads a [`document`], and converts it to JSON if it is YAML.
///
/// # Errors
/// Fails like [`document`], or if the YAML is invalid.
pub fn json_or_yaml(flag: &'static str, argument: String, inputs: &mut Inputs) -> Result<String, Error> {
    yaml::mapping_as_json(document(flag, argument, inputs)?).map_err(|it| Error::Argument {
        flag,
        problem: format!("it is neither JSON nor valid YAML: line {}: {}", it.line, it.text),
    })
}

/// Reads repeated `KEY=VALUE` arguments, such as tags.
///
/// # Errors
/// Fails like [`parse_pairs`].
pub fn pairs(flag: &'static str, pairs: Vec<String>, _: &mut Inputs) -> Result<BTreeMap<String, String>, Error> {
    parse_pairs(flag, &pairs)
}

/// Reads a secret from a file, or from stdin for `-`. The flag has the type `PathBuf`, so a secret is never an argument.
///
/// # Errors
/// Fails like [`Inputs::credential`].
pub fn secret(
    flag: &'static str,
    path: std::path::PathBuf,
    inputs: &mut Inputs,
) -> Result<bascule_api::v1::Secret, Error> {
    inputs.credential(flag, &path)
}
