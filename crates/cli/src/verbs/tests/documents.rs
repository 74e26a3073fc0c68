//! Walks all arguments of all commands, and gives each document in every spelling.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use clap::{Arg, Command, CommandFactory, Parser};
use futures_util::future::try_join_all;
use futures_util::{StreamExt, stream};

use bascule_cli_io::error::Error;

use super::{render_result, run_parsed};
use crate::args::CliArgs;

/// A word in every document, by which it is found in requests.
const MARK: &str = "marked";

/// Arguments that take any text. A plain path is that text.
const FREE_TEXT: [&str; 11] = [
    "pipe create --enrichment-input-template",
    "pipe create --input-template",
    "pipe update --enrichment-input-template",
    "pipe update --input-template",
    "queue fail --error",
    "queue send --body",
    "reminder put --body",
    "schedule create --input",
    "schedule update --input",
    "target put --input-template",
    "target update --input-template",
];

/// Arguments that name files, but not documents: secrets, keys, certificates, and files of this program or of a node.
const NOT_DOCUMENTS: [&str; 12] = [
    "--ca",
    "--certificate",
    "--config",
    "--context",
    "--earlier",
    "--key",
    "--oauth-secret-parameter",
    "--public-key",
    "--recovery-key",
    "--root-key",
    "--secret-parameter",
    "certificate",
];

/// The other arguments, where `a` for each required one will not do.
const NEEDS: &[(&str, &str)] = &[
    ("analyze change file", "--for a"),
    ("authz simulate --policy", "user/a --action a:b"),
    ("connection create --policy", "a --no-login"),
    ("event put --detail", "--source s --detail-type t"),
    ("pattern test --event", r#"--pattern {"a":[1]}"#),
    ("pattern test --events", r#"--pattern {"a":[1]}"#),
    ("pattern test --pattern", "--event {}"),
    ("pipe create --enrichment-input-template", "a --source arn:a --target arn:b --role-arn arn:r"),
    ("pipe create --filter", "a --source arn:a --target arn:b --role-arn arn:r"),
    ("pipe create --input-template", "a --source arn:a --target arn:b --role-arn arn:r"),
    ("policy version create --document", "arn:aws:iam::000000000000:policy/a"),
    ("region link accept --pattern", "token"),
    ("reminder put --body", "a a --in 1"),
    ("schedule create --input", "a --expression e --target-arn arn:a --role-arn arn:r"),
    ("target put --input", "--rule r --id i --arn arn:a"),
    ("target put --input-template", "--rule r --id i --arn arn:a"),
    ("target update --input", "--rule r --id one"),
    ("target update --input-template", "--rule r --id one"),
];

/// This one first makes a call that the mock lacks. It shares its code with `schedule create`.
const NOT_REACHED: &str = "schedule update --input";

struct Argument {
    command: Command,
    path: Vec<String>,
    arg: Arg,
}

impl Argument {
    fn all(command: &Command, path: &[String]) -> Vec<Self> {
        let own = command.get_arguments().filter(|arg| arg.get_action().takes_values());
        let own = own.map(|arg| Self { command: command.clone(), path: path.to_vec(), arg: arg.clone() });
        let below =
            command.get_subcommands().flat_map(|it| Self::all(it, &[path, &[it.get_name().to_owned()]].concat()));
        own.chain(below).collect()
    }

    fn flag(&self) -> String {
        self.arg.get_long().map_or_else(|| self.arg.get_id().to_string(), |long| format!("--{long}"))
    }

    fn name(&self) -> String {
        format!("{} {}", self.path.join(" "), self.flag())
    }

    /// The command line with `value` for this argument, and something for each other one that it needs.
    fn line(&self, value: &str) -> Vec<String> {
        let mut words = [&["bascule".to_owned()], &self.path[..]].concat();
        let needs = NEEDS.iter().find(|(name, _)| *name == self.name()).map(|(_, others)| others.split(' '));
        let is_given = |arg: &&Arg| **arg == self.arg || (arg.is_required_set() && needs.is_none());
        for arg in self.command.get_arguments().filter(is_given) {
            let choice = arg.get_possible_values().first().map(|it| it.get_name().to_owned());
            let other = if takes_json(arg) { document(&self.name()).to_owned() } else { "a".to_owned() };
            let value = if *arg == self.arg { value.to_owned() } else { choice.unwrap_or(other) };
            words.push(arg.get_long().map_or_else(|| value.clone(), |long| format!("--{long}={value}")));
        }
        words.into_iter().chain(needs.into_iter().flatten().map(str::to_owned)).collect()
    }

    async fn run(&self, value: &str, stdin: &str) -> Result<Outcome, String> {
        let arguments = CliArgs::try_parse_from(self.line(value)).map_err(|error| format!("add to NEEDS: {error}"))?;
        let format = arguments.output;
        let (ended, seen, _) = run_parsed(arguments, stdin, Arc::new(|_| None)).await;
        let is_unreadable = matches!(&ended, Err(Error::Unreadable { path, .. }) if path != Path::new("a"));
        let seen = seen.concat();
        let (is_sent, has_byte_order_mark) = (seen.contains(MARK), seen.contains("feff}"));
        Ok(Outcome { exit: render_result(ended, format).1, is_unreadable, is_sent, has_byte_order_mark })
    }
}

#[derive(Debug, PartialEq)]
struct Outcome {
    exit: u8,
    is_unreadable: bool,
    is_sent: bool,
    has_byte_order_mark: bool,
}

fn help(arg: &Arg) -> String {
    arg.get_long_help().or(arg.get_help()).map(ToString::to_string).unwrap_or_default()
}

fn takes_json(arg: &Arg) -> bool {
    help(arg).contains(", a file, or `-` for stdin")
}

fn document(name: &str) -> &'static str {
    match name.rsplit(' ').next().unwrap_or_default() {
        "--pattern" | "--filter" => "{\r\n\"source\":[\"marked\"]}",
        "--file" if name.starts_with("target") => "[\r\n{\"Id\":\"marked\",\"Arn\":\"arn:a\"}]",
        "--file" => "{\"Source\":\"marked\",\r\n\"DetailType\":\"t\",\"Detail\":{}}",
        "--event" | "--events" => "{\"source\":\"marked\",\r\n\"detail-type\":\"t\",\"detail\":{}}",
        _ => "{\"Statement\":{\"Sid\":\"marked\",\r\n\"Effect\":\"Deny\",\"Action\":\"*\",\"Resource\":\"*\"}}",
    }
}

async fn check(it: &Argument) -> Result<(), String> {
    let folder = tempfile::tempdir().unwrap();
    let (text, is_json) = (document(&it.name()), takes_json(&it.arg));
    let marked = format!("\u{feff}{text}\r\n");
    let [file, wide, missing] = ["a", "b", "missing.json"].map(|name| folder.path().join(name).display().to_string());
    fs::write(&file, &marked).unwrap();
    fs::write(&wide, marked.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>()).unwrap();
    let mut values = vec![text.to_owned(), format!("@{missing}"), missing];
    values.extend([format!("@{file}"), format!("file://{file}"), format!("@{wide}"), "-".to_owned()]);
    values.extend([file, marked.clone()].into_iter().filter(|_| is_json));
    let outcomes = try_join_all(values.iter().map(|value| Box::pin(it.run(value, &marked)))).await?;
    // The mock lacks some operations. The missing files show that the command gets as far as reading its argument.
    let are_unreadable = [0, 1, 2].map(|at| outcomes[at].is_unreadable);
    if are_unreadable != [false, true, is_json] && it.name() != NOT_REACHED {
        return Err(format!("which of {:?} are missing files? {are_unreadable:?}", &values[..3]));
    }
    match values.iter().zip(&outcomes).skip(3).find(|(_, found)| **found != outcomes[0]) {
        Some((value, found)) => Err(format!("`{value}` gives {found:?}, and the document itself {:?}", outcomes[0])),
        None => Ok(()),
    }
}

#[tokio::test]
async fn every_document_can_be_inline_or_in_a_file() {
    let is_document = |it: &Argument| takes_json(&it.arg) || FREE_TEXT.contains(&it.name().as_str());
    let (documents, others): (Vec<_>, Vec<_>) =
        Argument::all(&CliArgs::command(), &[]).into_iter().partition(is_document);
    let checked = stream::iter(&documents).map(|it| Box::pin(check(it))).buffered(16).collect::<Vec<_>>().await;
    let checked = documents.iter().zip(checked);
    let mut failures: Vec<_> =
        checked.filter_map(|(it, result)| Some(format!("{}: {}", it.name(), result.err()?))).collect();
    for it in others {
        let names = it.arg.get_value_names().unwrap_or_default().iter().map(ToString::to_string).collect::<String>();
        let is_only_file = it.flag().ends_with("-file")
            || NOT_DOCUMENTS.contains(&it.flag().as_str())
            || ["backup", "debug"].iter().any(|noun| it.name().starts_with(noun));
        if names.contains("JSON") || help(&it.arg).contains("@FILE") || (names.contains("FILE") && !is_only_file) {
            failures.push(format!("{}: say `JSON, a file, or `-` for stdin` in its help, or list it here", it.name()));
        }
    }
    assert!(failures.is_empty() && documents.len() > 50, "of {}:\n{}", documents.len(), failures.join("\n"));
}

#[tokio::test]
async fn a_secret_that_looks_like_json_is_not_taken_from_the_command_line() {
    for line in [
        "connection create c --basic-user me --basic-password-file",
        "connection create c --token-file",
        "connection create c --nkey-file",
        "connection create c --signing-secret-file",
        "region link accept --account 111111111111 --bus default --token-file",
        "webhook rotate w --secret-file",
    ] {
        let words = std::iter::once("bascule").chain(line.split(' ')).chain([r#"{"secret":"marked"}"#]);
        let (ended, seen, _) = run_parsed(CliArgs::try_parse_from(words).unwrap(), "", Arc::new(|_| None)).await;
        assert!(matches!(ended, Err(Error::Unreadable { .. })) && !seen.concat().contains(MARK), "{line}");
    }
}
