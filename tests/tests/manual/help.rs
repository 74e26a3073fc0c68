//! Collects the help text of every command of both programs.

use std::collections::BTreeMap;
use std::process::Command;

use anyhow::ensure;
use bascule_tests::Outcome;
use bascule_tests::binaries::Program;

/// The help text of each command, such as `bascule rule put`.
pub type Help = BTreeMap<String, String>;

pub fn subcommands(help: &str) -> impl Iterator<Item = &str> {
    let lists = help.split("\n\n").map(str::lines).filter_map(|mut it| is_heading(it.next()?).then_some(it));
    let rows = lists.flatten().filter(|line| !line.starts_with("   "));
    rows.filter_map(|line| line.split_whitespace().next()).filter(|name| *name != "help")
}

/// The main page of `bascule` has several lists, such as "Daily commands:".
fn is_heading(line: &str) -> bool {
    !line.starts_with(' ') && (line == "Commands:" || line.ends_with(" commands:"))
}

fn collect(program: Program, command: &str, all: &mut Help) -> Outcome {
    // Help shows the values of some variables.
    let output = Command::new(program.find()?).args(command.split(' ').skip(1)).arg("--help").env_clear().output()?;
    ensure!(output.status.success(), "`{command} --help` failed");
    let help = String::from_utf8(output.stdout)?;
    for name in subcommands(&help) {
        collect(program, &format!("{command} {name}"), all)?;
    }
    all.insert(command.to_owned(), help);
    Ok(())
}

pub fn of_all_commands() -> Outcome<Help> {
    let mut all = Help::new();
    collect(Program::Command, "bascule", &mut all)?;
    collect(Program::Daemon, "basculed", &mut all)?;
    Ok(all)
}
