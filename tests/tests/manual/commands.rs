//! Checks every command in the manual and in messages against the programs' help.

use bascule_tests::Outcome;

use super::help::{self, Help, subcommands};
use super::pages;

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
        if word == "help" {
            // It can stand before any command.
        } else if word.starts_with("--") {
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

#[test]
fn every_command_exists() -> Outcome {
    let all = help::of_all_commands()?;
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
    // The first bytes of the key file and of an audit export's files are not commands.
    lines.retain(|line| *line != ("code", "bascule keys") && !line.1.ends_with(" v1"));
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
