//! The top-level command line: global options and the subcommand.
//!
//! In: the words of a command line.
//! Out: the parsed command, or help or a usage error.
//! Never: reads a file or calls the cluster.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{ColorChoice, CommandFactory, FromArgMatches, Parser, ValueEnum};

use bascule_cli_io::limits::TIMEOUT_MAX_SECONDS;
use bascule_cli_io::output::OutputFormat;

use crate::verbs::Noun;
use crate::verbs::names::arguments::Names;

mod help;

/// The end of `--help`.
const AFTER_HELP: &str = "`bascule help COMMAND` explains a command. In place of an ARN, give the name that `list` \
     prints.\n\n\
     Exit codes: 0 success; 1 negative result, some entries failed, or interrupted; 2 invalid arguments, files or \
     context; 3 refused by the cluster; 4 cluster unreachable or timed out; 5 outcome unknown.";

/// Help heading for the options that every command accepts.
const GLOBAL_HEADING: &str = "Global options";

/// When to use colour.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Color {
    /// Only when writing to a terminal.
    Auto,
    /// Always use colour.
    Always,
    /// Never use colour.
    Never,
}

/// Manage a Bascule cluster: buses, rules, targets, queues, events and permissions.
#[derive(Debug, Parser)]
#[command(name = "bascule", version, after_help = AFTER_HELP, disable_help_subcommand = true)]
pub struct CliArgs {
    /// Output format
    #[arg(short, long, global = true, help_heading = GLOBAL_HEADING, value_name = "FORMAT", default_value = "table")]
    pub output: OutputFormat,
    /// Context to use, by name or file path. A context holds the cluster address and your credentials [default:
    /// $BASCULE_CONTEXT, then the current context, then bascule/context.toml in your configuration folder]
    #[arg(long, global = true, help_heading = GLOBAL_HEADING, value_name = "NAME|FILE")]
    pub context: Option<PathBuf>,
    /// File with a session token for acting as a role; must be readable only by you. Without a token, you act as the
    /// identity in your certificate [default: the token in $BASCULE_SESSION_TOKEN]
    #[arg(long, global = true, help_heading = GLOBAL_HEADING, value_name = "FILE")]
    pub session_token_file: Option<PathBuf>,
    /// Timeout for each call, 1 to 60 seconds [default: 10 per attempt, 30 in total]
    #[arg(long, global = true, help_heading = GLOBAL_HEADING, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(1..=TIMEOUT_MAX_SECONDS))]
    pub timeout: Option<u64>,
    /// When to use colour
    #[arg(long, global = true, help_heading = GLOBAL_HEADING, value_name = "WHEN", default_value = "auto")]
    pub color: Color,
    #[command(subcommand)]
    pub noun: Noun,
    /// The values that stand for an ARN or id.
    #[arg(skip)]
    pub names: Names,
}

/// Parses a command line.
///
/// # Errors
/// Fails with a usage error, or with the help that was asked for.
pub fn parse(mut words: Vec<OsString>, color: Color) -> Result<CliArgs, clap::Error> {
    let choice = match color {
        Color::Auto => ColorChoice::Auto,
        Color::Always => ColorChoice::Always,
        Color::Never => ColorChoice::Never,
    };
    let mut command = help::with_groups(CliArgs::command()).color(choice);
    let matches = match command.try_get_matches_from_mut(&words) {
        // clap's own `help` would repeat every command below itself, in completions and man pages too.
        Err(error) if asks_for_help(&error) => {
            if let Some(at) = words.iter().rposition(|word| word == "help") {
                words.remove(at);
            }
            words.push("--help".into());
            command.try_get_matches_from_mut(&words)?
        }
        other => other?,
    };
    let arguments = CliArgs::from_arg_matches(&matches).map_err(|error| error.format(&mut command))?;
    Ok(CliArgs { names: Names::find(words, &command, &matches), ..arguments })
}

fn asks_for_help(error: &clap::Error) -> bool {
    let word = error.get(ContextKind::InvalidSubcommand);
    error.kind() == ErrorKind::InvalidSubcommand && matches!(word, Some(ContextValue::String(it)) if it == "help")
}

/// The output options needed to report an error, even if the rest of the command line is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OutputOptions {
    /// The value of `--output`.
    pub format: OutputFormat,
    /// The value of `--color`.
    pub color: Color,
}

/// Extracts `--output` and `--color`, ignoring all other arguments.
pub fn scan_output_options(arguments: &[OsString]) -> OutputOptions {
    let mut output_options = OutputOptions { format: OutputFormat::Table, color: Color::Auto };
    let words: Vec<&str> = arguments.iter().skip(1).map(|word| word.to_str().unwrap_or_default()).collect();
    for (at, word) in words.iter().enumerate() {
        let next = words.get(at + 1).copied().unwrap_or_default();
        let (name, value) = match (word.split_once('='), word.strip_prefix("-o")) {
            (Some((name, value)), _) => (name, value),
            (None, Some(value)) if !value.is_empty() => ("-o", value),
            _ => (*word, next),
        };
        match name {
            "--" => break,
            "-o" | "--output" => {
                // The last value wins, as in the full parser.
                output_options.format = OutputFormat::from_str(value, true).unwrap_or(output_options.format);
            }
            "--color" => output_options.color = Color::from_str(value, true).unwrap_or(output_options.color),
            _ => {}
        }
    }
    output_options
}

/// Whether to colour a stream.
pub fn should_colour(color: Color, is_terminal: bool, variable: impl Fn(&str) -> Option<OsString>) -> bool {
    match color {
        Color::Always => true,
        Color::Never => false,
        Color::Auto => {
            // https://no-color.org: set and not empty.
            let no_color = variable("NO_COLOR").is_some_and(|value| !value.is_empty());
            is_terminal && !no_color && variable("TERM").is_none_or(|term| term != "dumb")
        }
    }
}

#[cfg(test)]
mod tests;
