//! Walks all arguments of all commands, and gives each document in every spelling.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use clap::{Arg, Command, CommandFactory, Parser};

use bascule_cli_io::error::Error;

use super::{render_result, run_parsed};
use crate::args::CliArgs;

/// A word in every document, by which it is found in requests.
const MARK: &str = "marked";

/// Arguments that take any text. A plain path is that text.
const FREE_TEXT: [&str; 4] =
    ["queue send --body", "schedule create --input", "schedule update --input", "target put --input-template"];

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

/// What a command needs besides its required arguments.
const NEEDS: &[(&str, &str)] = &[
    ("analyze change file", "--for a"),
    ("connection create --policy", "--no-login"),
    ("event put --detail", "--source s --detail-type t"),
    ("pattern test --event", "--pattern {}"),
    ("pattern test --events", "--pattern {}"),
    ("pattern test --pattern", "--event {}"),
    ("target put --input", "--id i --arn arn:a"),
    ("target put --input-template", "--id i --arn arn:a"),
];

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
        for arg in self.command.get_arguments().filter(|arg| arg.is_required_set() || **arg == self.arg) {
            let choice = arg.get_possible_values().first().map(|it| it.get_name().to_owned());
            let other = if takes_json(arg) { document(&self.name()).to_owned() } else { "a".to_owned() };
            let value = if *arg == self.arg { value.to_owned() } else { choice.unwrap_or(other) };
            words.push(arg.get_long().map_or_else(|| value.clone(), |long| format!("--{long}={value}")));
        }
        let needs = NEEDS.iter().filter(|(name, _)| *name == self.name()).flat_map(|(_, more)| more.split(' '));
        words.into_iter().chain(needs.map(str::to_owned)).collect()
    }

    async fn run(&self, value: &str, stdin: &str) -> Result<Outcome, String> {
        let arguments = CliArgs::try_parse_from(self.line(value)).map_err(|error| format!("add to NEEDS: {error}"))?;
        let format = arguments.output;
        let (ended, seen, _) = run_parsed(arguments, stdin, Arc::new(|_| None)).await;
        let is_unreadable = matches!(ended, Err(Error::Unreadable { .. }));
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
        "--pattern" => "{\r\n\"source\":[\"marked\"]}",
        "--file" if name.starts_with("target") => "[\r\n{\"Id\":\"marked\",\"Arn\":\"arn:a\"}]",
        "--file" => "{\"Source\":\"marked\",\r\n\"DetailType\":\"t\",\"Detail\":{}}",
        "--event" | "--events" => "{\"source\":\"marked\",\r\n\"detail-type\":\"t\",\"detail\":{}}",
        _ => "{\"Statement\":{\"Sid\":\"marked\",\r\n\"Effect\":\"Deny\",\"Action\":\"*\",\"Resource\":\"*\"}}",
    }
}

async fn check(it: &Argument, folder: &Path) -> Result<(), String> {
    let (text, is_json) = (document(&it.name()), takes_json(&it.arg));
    let marked = format!("\u{feff}{text}\r\n");
    let [file, wide, missing] = ["a", "b", "missing.json"].map(|name| folder.join(name).display().to_string());
    fs::write(&file, &marked).unwrap();
    fs::write(&wide, marked.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>()).unwrap();
    let expected = it.run(text, "").await?;
    if expected.is_unreadable {
        return Err("it does not take the document inline".to_owned());
    }
    let mut spellings = vec![format!("@{file}"), format!("file://{file}"), format!("@{wide}"), "-".to_owned()];
    spellings.extend([file, marked.clone()].into_iter().filter(|_| is_json));
    for value in spellings {
        let found = it.run(&value, &marked).await?;
        if found != expected {
            return Err(format!("`{value}` gives {found:?}, and the document itself {expected:?}"));
        }
    }
    // The mock lacks some operations. This shows that the command gets as far as reading its argument.
    for (value, is_file) in [(format!("@{missing}"), true), (missing, is_json)] {
        if it.run(&value, "").await?.is_unreadable != is_file {
            return Err(format!("is `{value}` a file? Expected {is_file}"));
        }
    }
    Ok(())
}

#[tokio::test]
async fn every_document_can_be_inline_or_in_a_file() {
    let (folder, mut failures, mut count) = (tempfile::tempdir().unwrap(), Vec::new(), 0);
    for it in Argument::all(&CliArgs::command(), &[]) {
        let names = it.arg.get_value_names().unwrap_or_default().iter().map(ToString::to_string).collect::<String>();
        let is_only_file = it.flag().ends_with("-file") || NOT_DOCUMENTS.contains(&it.flag().as_str());
        if takes_json(&it.arg) || FREE_TEXT.contains(&it.name().as_str()) {
            count += 1;
            failures.extend(Box::pin(check(&it, folder.path())).await.err().map(|why| format!("{}: {why}", it.name())));
        } else if names.contains("JSON") || help(&it.arg).contains("@FILE") || names.contains("FILE") && !is_only_file {
            failures.push(format!("{}: say `JSON, a file, or `-` for stdin` in its help, or list it here", it.name()));
        }
    }
    assert!(failures.is_empty() && count > 50, "of {count}:\n{}", failures.join("\n"));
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
