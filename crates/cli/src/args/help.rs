//! The main help page, which lists the commands by task.

use std::fmt::Write as _;

use clap::Command;

/// The headings and their commands. Each heading ends in "commands:", which tools that read the help rely on.
const GROUPS: [(&str, &[&str]); 9] = [
    ("Daily", &["event", "queue", "rule", "target", "bus", "dead-letter", "top", "console"]),
    (
        "Routing and scheduling",
        &["pattern", "schedule", "schedule-group", "reminder", "pipe", "archive", "replay", "tag"],
    ),
    (
        "Integration",
        &["webhook", "destination", "service-destination", "connection", "event-source", "partner", "role-token"],
    ),
    ("Schema", &["schema", "registry", "validator", "discoverer"]),
    ("Monitoring", &["delivery", "metric", "alarm", "log-group", "log-delivery", "log-policy"]),
    ("Configuration", &["plan", "apply", "export", "import"]),
    (
        "Access and security",
        &[
            "user",
            "role",
            "policy",
            "key",
            "oidc-provider",
            "account",
            "org",
            "authz",
            "analyze",
            "audit",
            "finding",
            "encryption-key",
            "key-alias",
        ],
    ),
    ("Cluster", &["cluster", "node", "backup", "certificate", "quota", "region", "debug"]),
    ("Setup", &["context", "login", "whoami", "completion", "man", "version"]),
];

const EXAMPLE: &str = r#"  bascule queue create orders
  bascule rule put paid --pattern '{"detail":{"state":["paid"]}}'
  bascule target put --rule paid --id q --arn orders
  bascule event put --source shop --detail-type Order --detail '{"state":"paid"}'
  bascule queue receive orders"#;

/// Replaces the single list of commands, which is all that clap offers, with the groups.
pub fn with_groups(command: Command) -> Command {
    let (header, literal) = (*command.get_styles().get_header(), *command.get_styles().get_literal());
    let width = command.get_subcommands().map(|it| it.get_name().len()).max().unwrap_or_default();
    // Writing to a `String` cannot fail.
    let mut lists = String::new();
    for (heading, names) in GROUPS {
        let _ = write!(lists, "\n\n{header}{heading} commands:{header:#}");
        for inner in names.iter().filter_map(|name| command.find_subcommand(name)) {
            let (name, about) = (inner.get_name(), inner.get_about().map(ToString::to_string).unwrap_or_default());
            let _ = write!(lists, "\n  {literal}{name}{literal:#}{:1$}  {about}", "", width - name.len());
        }
    }
    // A template cannot hold the example, because its braces would be read as placeholders.
    let text = format!("{header}Example, which sends paid orders to a queue:{header:#}\n{EXAMPLE}{lists}");
    let template = format!(
        "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{{before-help}}{header}Global options:{header:#}\n\
         {{options}}{{after-help}}"
    );
    command.before_help(text).help_template(template)
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::args::{CliArgs, Color, parse};

    fn shown(line: &str) -> String {
        parse(line.split(' ').map(Into::into).collect(), Color::Never).unwrap_err().to_string()
    }

    #[test]
    fn every_command_is_in_exactly_one_group() {
        let command = CliArgs::command();
        let mut commands: Vec<&str> = command.get_subcommands().map(Command::get_name).collect();
        let mut grouped: Vec<&str> = GROUPS.iter().flat_map(|(_, names)| names.iter().copied()).collect();
        commands.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, commands, "add a new command to `GROUPS`");
    }

    #[test]
    fn every_way_to_ask_shows_the_example_and_then_the_daily_commands() {
        for line in ["bascule", "bascule -h", "bascule --help", "bascule help", "bascule --context help help"] {
            let help = shown(line);
            let parts =
                ["Usage: ", EXAMPLE, "\nDaily commands:\n  event  ", "\nSetup commands:\n", "--output", "Exit codes"];
            let places = parts.map(|part| help.find(part));
            assert!(places[0].is_some() && places.is_sorted(), "{line}: {help}");
        }
        for line in ["bascule help rule put", "bascule rule help put"] {
            assert_eq!(shown(line), shown("bascule rule put --help"));
        }
        assert!(shown("bascule help rle").starts_with("error: unrecognized subcommand 'rle'"));
        assert!(shown("bascule rule --help").contains("\nCommands:\n  put"));
    }

    #[test]
    fn the_example_parses() {
        for line in EXAMPLE.lines() {
            let words = line.split_whitespace().map(|word| word.trim_matches('\'').into());
            assert!(parse(words.collect(), Color::Never).is_ok(), "{line}");
        }
    }
}
