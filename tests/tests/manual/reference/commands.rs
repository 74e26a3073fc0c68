//! The reference of the programs: a page for each group of commands, from their `--help`.

use bascule_tests::Outcome;

use super::markdown::{self, item, text};
use crate::manual::help::{self, subcommands};
use crate::manual::pages::Files;

const GLOBAL: &str = "Global options:";
/// The description of an argument is indented at least this far, and its name less.
const DESCRIPTION_INDENT: &str = "          ";

/// Splits a help text at its lines that are not indented. Each part is such a line and the lines below it.
fn parts(help: &str) -> Vec<(&str, Vec<&str>)> {
    let mut parts: Vec<(&str, Vec<&str>)> = Vec::new();
    for line in help.lines() {
        match parts.last_mut() {
            Some((_, body)) if line.is_empty() || line.starts_with(' ') => body.push(line),
            _ => parts.push((line, Vec::new())),
        }
    }
    parts
}

fn arguments(lines: &[&str]) -> String {
    let mut found: Vec<(&str, String)> = Vec::new();
    for line in lines {
        if let Some((_, about)) = found.last_mut().filter(|_| line.is_empty() || line.starts_with(DESCRIPTION_INDENT)) {
            *about += &format!("\n{}", line.trim());
        } else {
            let (name, about) = line.trim().split_once("  ").unwrap_or((line.trim(), ""));
            found.push((name, about.to_owned()));
        }
    }
    found
        .iter()
        .filter(|(name, _)| *name != "-h, --help")
        .map(|(name, about)| item(&format!("`{name}`"), &about.replace("\n\n[", " [")))
        .collect()
}

fn describe(help: &str, with_global_options: bool) -> String {
    let mut page = String::new();
    for (line, body) in parts(help) {
        let block = body.join("\n").trim_matches('\n').to_owned();
        let is_list = line.ends_with(':') && block.trim_start().starts_with(['-', '<', '[']);
        page += &match line.strip_prefix("Usage: ") {
            Some(usage) => format!("```text\n{}\n```\n\n", format!("{usage}\n{block}").trim_end()),
            None if line == "Commands:" || (line == GLOBAL && !with_global_options) => continue,
            None if ["Arguments:", "Options:"].contains(&line) => format!("{}\n", arguments(&body)),
            None if is_list => format!("{line}\n\n{}\n", arguments(&body)),
            None if block.is_empty() => format!("{}\n{}", text(line), if body.is_empty() { "" } else { "\n" }),
            None => format!("{}\n\n```text\n{block}\n```\n\n", text(line)),
        };
    }
    page.trim_end().to_owned() + "\n"
}

pub fn pages() -> Outcome<Files> {
    let all = help::of_all_commands()?;
    let mut index = format!(
        "# Commands\n\n[Using the CLI](../cli.md) has the rules that all commands share.\n\n{}\n\
         | Command | Purpose |\n|---|---|\n",
        describe(&all["bascule"], true)
    );
    let mut pages = Files::new();
    for (command, help) in all.iter().filter(|(command, _)| *command != "bascule") {
        let mut words = command.strip_prefix("bascule ").unwrap_or(command).split(' ');
        let (group, is_top) = (words.next().unwrap_or_default(), words.next().is_none());
        let page = pages.entry(format!("docs/reference/commands/{group}.md")).or_default();
        *page += &format!("{} {command}\n\n{}\n", if is_top { "#" } else { "##" }, describe(help, false));
        if subcommands(help).count() == 0 {
            let (anchor, purpose) =
                (command.replace(' ', "-"), markdown::cell(help.lines().next().unwrap_or_default()));
            index += &format!("| [`{command}`]({group}.md#{anchor}) | {} |\n", purpose.trim_end_matches('.'));
        }
    }
    pages.insert("docs/reference/commands/README.md".to_owned(), index);
    Ok(pages)
}

#[test]
fn both_layouts_of_help_are_read() {
    let start = "Do it\n\nUsage: a b <NAME>\n\nOptions:\n";
    let long = "      --size <N>\n          The size\n\n          More\n\n  -h, --help\n          Print help\n";
    let short = "      --size <N>  The size\n  -h, --help      Print help\n";
    for (options, about) in [(long, "The size\n\n  More"), (short, "The size")] {
        let expected = format!("Do it\n\n```text\na b <NAME>\n```\n\n- `--size <N>`: {about}\n");
        assert_eq!(describe(&format!("{start}{options}\n{GLOBAL}\n  -o  Output\n"), false), expected);
    }
}
