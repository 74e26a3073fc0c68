//! Finds the names on a command line, and parses it again with their ARNs and ids, so that no command has to.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::ffi::OsString;
use std::path::Path;

use clap::{Arg, ArgMatches, Command, CommandFactory, FromArgMatches};

use bascule_cli_io::client::ClientConnector;
use bascule_cli_io::error::Error;
use bascule_cli_io::inputs;
use bascule_cli_io::output::{OutputBlock, escape_controls};

use super::accepted::{self, Accepted};
use super::assumed::Correction;
use super::{Resolver, rule_arn};
use crate::args::CliArgs;
use crate::verbs::streaming::write_flushed;
use crate::verbs::{CliContext, CliOutcome, Noun, run};

/// Returns the names that an argument takes, if its value name says that it takes any.
pub fn accepted_by(argument: &Arg) -> Option<&'static Accepted> {
    let value_name = argument.get_value_names()?.first()?;
    accepted::ALL.iter().copied().find(|it| value_name == it.value_name)
}

/// One value that is a name.
#[derive(Debug)]
struct Name {
    argument_id: String,
    flag: String,
    accepted: &'static Accepted,
    /// The value as clap gets it.
    written: String,
    /// The value to resolve.
    text: String,
}

/// The names on a command line.
#[derive(Debug, Default)]
pub struct Names {
    words: Vec<OsString>,
    /// The subcommands that lead to the arguments.
    path: Vec<String>,
    names: Vec<Name>,
}

impl Names {
    /// Finds the names among `words`, which `command` has parsed into `matches`.
    pub fn find(words: Vec<OsString>, mut command: &Command, mut matches: &ArgMatches) -> Self {
        let mut found = Self { words, ..Self::default() };
        while let Some((name, inner_matches)) = matches.subcommand()
            && let Some(inner) = command.find_subcommand(name)
        {
            found.path.push(name.to_owned());
            (command, matches) = (inner, inner_matches);
        }
        for argument in command.get_arguments() {
            let Some(accepted) = accepted_by(argument) else { continue };
            let id = argument.get_id().as_str();
            let flag = argument.get_long().map_or_else(|| accepted.value_name.to_owned(), |long| format!("--{long}"));
            let values = matches.try_get_many::<String>(id).ok().flatten().into_iter().flatten();
            for (value, written) in values.zip(matches.get_raw(id).into_iter().flatten()) {
                if accepted.is_name(value) {
                    let is_rule = accepted.value_name == accepted::RULE.value_name;
                    let bus = matches.try_get_one::<String>("bus").ok().flatten().filter(|_| is_rule);
                    found.names.push(Name {
                        argument_id: id.to_owned(),
                        flag: flag.clone(),
                        accepted,
                        written: written.to_string_lossy().into_owned(),
                        text: bus.map_or_else(|| value.clone(), |bus| on_bus(value, bus)),
                    });
                }
            }
        }
        found
    }

    /// Runs the command with ARNs and ids in place of its names, and once more if a name proves to mean something else.
    ///
    /// # Errors
    /// Fails like [`Resolver::resolve`] or [`run`], or if the cluster cannot be reached.
    pub async fn run(self, noun: Noun, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
        if self.names.is_empty() {
            return run(noun, ctx).await;
        }
        let source = ctx.connector.source().clone();
        let client = ctx.connector.connect().await.map_err(|error| source.annotate_error(error))?;
        let (mut resolver, mut values) = (Resolver::new(&client), Values::new());
        for Name { argument_id, flag, accepted, written, text } in &self.names {
            let value = resolver.resolve(flag, accepted, text).await.map_err(|error| source.annotate_error(error))?;
            values.entry(argument_id.clone()).or_default().insert(written.clone(), value);
        }
        // A second connection would read the token again, which a pipe does not allow, and assume a role again.
        ctx.connector = ClientConnector::Connected(client.clone(), source);
        let mut ended = run(self.parse(&values)?, ctx).await;
        let mut corrections = resolver.corrections(ended.as_ref()).await;
        if corrections.iter().any(|it| it.replacement.is_some()) && self.may_repeat(ended.is_ok()) {
            let replacements: BTreeMap<_, _> = corrections.iter().filter_map(|it| it.replacement.clone()).collect();
            for value in values.values_mut().flat_map(BTreeMap::values_mut) {
                if let Some(replacement) = replacements.get(value.as_str()) {
                    value.clone_from(replacement);
                }
            }
            corrections.retain(|it| it.replacement.is_none());
            ended = run(self.parse(&values)?, ctx).await;
        }
        for Correction { hint, .. } in corrections {
            match &mut ended {
                Ok(outcome) => outcome.view.add(OutputBlock::Line(hint)),
                Err(_) if ctx.format.is_human_readable() => {
                    // A hint that cannot be written must not hide the error.
                    let _ = write_flushed(&mut ctx.stderr, format!("{}\n", escape_controls(&hint)).as_bytes()).await;
                }
                Err(_) => {}
            }
        }
        ended
    }

    fn parse(&self, values: &Values) -> Result<Noun, Error> {
        let matches = with_values(CliArgs::command(), &self.path, values).try_get_matches_from(&self.words);
        let parsed = matches.and_then(|matches| Noun::from_arg_matches(&matches));
        parsed.map_err(|error| Error::Argument { flag: "NAME", problem: error.to_string() })
    }

    /// Whether a second run reads the same input, and takes the place of what the first one has written.
    fn may_repeat(&self, has_written: bool) -> bool {
        let words = || self.words.iter().filter_map(|word| word.to_str()).flat_map(|word| word.splitn(2, '='));
        let reads_stream = words().map(Path::new).any(|it| inputs::is_stream(it) && !it.is_dir());
        // A request id is used up, and what `--url` has created or dropped would not be reported again.
        let overwrites = self.path.last().is_some_and(|verb| verb == "put" || verb == "update")
            && !words().any(|word| word == "--request-id" || word == "--url");
        !reads_stream && (overwrites || !has_written)
    }
}

/// For each argument, what its written values stand for.
type Values = BTreeMap<String, BTreeMap<String, String>>;

fn with_values(command: Command, path: &[String], values: &Values) -> Command {
    match path.split_first() {
        Some((first, rest)) => command.mut_subcommand(first, |inner| with_values(inner, rest, values)),
        // Unlike `mut_arg`, this keeps the order of positional arguments.
        None => command.mut_args(|argument| match values.get(argument.get_id().as_str()).cloned() {
            // The argument's own parser has checked every value, and at most trims one.
            Some(known) => argument.value_parser(move |text: &str| {
                Ok::<_, Infallible>(known.get(text).map_or_else(|| text.trim().to_owned(), String::clone))
            }),
            None => argument,
        }),
    }
}

/// A rule that is given without a bus is on the bus that the command works on.
fn on_bus(rule: &str, bus: &str) -> String {
    match bus {
        _ if rule.contains('/') || bus.is_empty() => rule.to_owned(),
        _ if bus.starts_with("arn:") => rule_arn(bus, rule),
        _ => format!("rule/{bus}/{rule}"),
    }
}
