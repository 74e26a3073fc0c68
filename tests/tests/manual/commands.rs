//! Generates docs/reference/cli.md from the programs' help, and checks every command in the manual against that help.

use std::collections::BTreeMap;
use std::fs;
use std::process::Command;

use anyhow::ensure;
use bascule_tests::Outcome;
use bascule_tests::binaries::Program;

use super::pages::{self, root};

/// The part of docs/reference/cli.md after this line is generated.
const MARKER: &str = "<!-- Generated: BASCULE_BLESS=1 ./x cargo test --test daemons manual:: -->\n";

/// The help text of each command, such as `bascule rule put`.
type Help = BTreeMap<String, String>;

fn subcommands(help: &str) -> impl Iterator<Item = &str> {
    let list = help.split_once("\nCommands:\n").unwrap_or_default().1;
    let rows = list.lines().take_while(|line| !line.is_empty()).filter(|line| !line.starts_with("   "));
    rows.filter_map(|line| line.split_whitespace().next()).filter(|name| *name != "help")
}

fn collect_help(program: Program, command: &str, all: &mut Help) -> Outcome {
    let output = Command::new(program.find()?).args(command.split(' ').skip(1)).arg("-h").output()?;
    ensure!(output.status.success(), "`{command} -h` failed");
    let help = String::from_utf8(output.stdout)?;
    for name in subcommands(&help) {
        collect_help(program, &format!("{command} {name}"), all)?;
    }
    all.insert(command.to_owned(), help);
    Ok(())
}

/// The invocations of our programs in one line of shell.
fn invocations(line: &str) -> Vec<Vec<&str>> {
    let line = line.split(" #").next().unwrap_or_default();
    let parts = line.split(['|', ';', '&', '(', ')']).flat_map(|part| part.split(" -- "));
    let words = parts.map(|part| part.split_whitespace().collect::<Vec<_>>());
    words.filter(|words| matches!(words.first(), Some(&"bascule" | &"basculed"))).collect()
}

/// The first word that is neither a subcommand nor a flag of the command.
fn unknown_word<'a>(all: &Help, words: &[&'a str]) -> Option<&'a str> {
    let mut command = words[0].to_owned();
    for pair in words.windows(2) {
        let (previous, word, help) = (pair[0], pair[1], &all[&command]);
        let deeper = format!("{command} {word}");
        if word.starts_with("--") {
            let flag = word.split('=').next().unwrap_or(word);
            if !help.split(|c: char| !c.is_ascii_alphanumeric() && c != '-').any(|known| known == flag) {
                return Some(word);
            }
        } else if all.contains_key(&deeper) {
            command = deeper;
        } else if subcommands(help).count() > 0 && !previous.starts_with('-') && word.starts_with(char::is_lowercase) {
            return Some(word);
        }
    }
    None
}

fn check_reference(all: &Help) -> Outcome {
    let path = root().join("docs/reference/cli.md");
    let page = fs::read_to_string(&path)?;
    let introduction = page.split(MARKER).next().unwrap_or_default();
    let mut expected = format!("{introduction}{MARKER}\n| Command | Purpose |\n|---|---|\n");
    for (command, help) in all.iter().filter(|(_, help)| subcommands(help).count() == 0) {
        expected += &format!("| `{command}` | {} |\n", help.lines().next().unwrap_or_default().replace('|', "\\|"));
    }
    if std::env::var_os("BASCULE_BLESS").is_some() {
        return Ok(fs::write(path, expected)?);
    }
    ensure!(page == expected, "docs/reference/cli.md is out of date: {MARKER}");
    Ok(())
}

#[test]
fn every_command_exists_and_the_reference_is_current() -> Outcome {
    let mut all = Help::new();
    collect_help(Program::Command, "bascule", &mut all)?;
    collect_help(Program::Daemon, "basculed", &mut all)?;
    check_reference(&all)?;
    assert_eq!(unknown_word(&all, &["bascule", "rule", "putt"]), Some("putt"));
    assert_eq!(unknown_word(&all, &["bascule", "rule", "put", "name", "--patern"]), Some("--patern"));

    let (pages, code) = (pages::pages()?, pages::product_code()?);
    // Messages recommend commands too.
    let mut lines: Vec<(&str, &str)> =
        code.split('`').filter(|it| it.starts_with("bascule")).map(|it| ("code", it)).collect();
    for (name, page) in &pages {
        let shell = pages::blocks(page, "sh").into_iter().flat_map(str::lines);
        lines.extend(shell.chain(pages::inline_code(page)).map(|line| (name.as_str(), line)));
    }
    // The magic bytes of the key file, not a command.
    lines.retain(|line| *line != ("code", "bascule keys"));
    let (mut problems, mut checked) = (Vec::new(), 0);
    for (name, line) in lines {
        // A message's placeholder can stand for any words.
        let line = if name == "code" { line.split('{').next().unwrap_or_default() } else { line };
        for words in invocations(line) {
            checked += 1;
            problems.extend(unknown_word(&all, &words).map(|word| format!("{name}: unknown `{word}` in `{line}`")));
        }
    }
    pages::report(&problems, checked, 200)
}
