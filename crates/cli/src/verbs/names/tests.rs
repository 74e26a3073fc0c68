//! Tests that every argument for an ARN or id takes a name, and how names are resolved.

use std::any::TypeId;
use std::collections::BTreeSet;

use clap::{Arg, Command, CommandFactory};

use super::arguments::accepted_by;
use super::*;
use crate::args::CliArgs;
use crate::verbs::tests::run_line;

/// The arguments that mention an ARN or an id but take no name, as the start of the command and the argument.
const WITHOUT_NAMES: &[(&str, &[&str])] = &[
    // What these identify has no name.
    ("", &["--request-id", "--event-id", "event_id", "--access-key-id", "--statement-id", "--organization"]),
    ("", &["--message-deduplication-id", "--fallback-target", "--external-id", "--source-identity", "--identity"]),
    ("cluster", &["node", "--nodes", "id"]),
    ("node", &["node"]),
    ("dead-letter", &["ids"]),
    ("delivery", &["--target"]),
    ("replay start", &["--target"]),
    ("target", &["--id"]),
    ("event", &["id", "--id"]),
    ("key ", &["id"]),
    ("policy version", &["version"]),
    ("queue", &["--task-id", "--attempt-id"]),
    ("user identity", &["identity"]),
    // It takes a name; its help is about the event's id.
    ("event explain", &["--schedule-group"]),
    // The value is new, or is only data.
    ("account create", &["id"]),
    ("", &["--resource", "--event-resource", "--message-group-id"]),
    // These belong to another system or region.
    ("", &["--aws-account", "--aws-role-arn", "--aws-access-key-id", "--oauth-client-id"]),
    ("oidc-provider", &["--client-id", "--add-client-id", "--remove-client-id"]),
    ("region link", &["--account"]),
    // These commands work without a cluster, or before the caller has an identity.
    ("analyze", &["--account"]),
    ("import", &["--account", "--source-account"]),
    ("login", &["--role"]),
];

fn arguments(command: &Command, path: &str, all: &mut Vec<(String, Arg)>) {
    all.extend(command.get_arguments().map(|argument| (path.trim().to_owned(), argument.clone())));
    for inner in command.get_subcommands() {
        arguments(inner, &format!("{path} {}", inner.get_name()), all);
    }
}

fn all_arguments() -> Vec<(String, Arg)> {
    let mut all = Vec::new();
    arguments(&CliArgs::command(), "", &mut all);
    let is_switch = |argument: &Arg| argument.get_value_parser().type_id() == TypeId::of::<bool>();
    all.retain(|(_, argument)| !is_switch(argument));
    all
}

fn spelling(argument: &Arg) -> String {
    argument.get_long().map_or_else(|| argument.get_id().to_string(), |long| format!("--{long}"))
}

/// Whether its name, its value name or the start of its help says that it takes an ARN or an id.
fn takes_identifier(argument: &Arg, help: &str) -> bool {
    let value_names = argument.get_value_names().unwrap_or_default().iter().map(ToString::to_string);
    let names: Vec<String> = value_names.chain([spelling(argument)]).map(|it| it.to_lowercase()).collect();
    let last_words = names.iter().flat_map(|name| name.split('|')).filter_map(|name| name.rsplit(['-', '_']).next());
    let first_words = help.split(' ').take(3).map(|word| word.trim_matches(|it: char| !it.is_alphabetic()));
    last_words.chain(first_words).any(|word| matches!(word, "arn" | "arns" | "id" | "ids"))
}

/// Whether its help says that the cluster or the command takes both.
fn takes_name_by_itself(argument: &Arg, help: &str) -> bool {
    let says_both = ["name or arn", "name, arn or", "`bus/rule` or an arn"].iter().any(|words| help.contains(words));
    says_both || argument.get_value_names().is_some_and(|names| names[0] == "NAME|ARN")
}

#[test]
fn every_argument_for_an_arn_or_id_takes_a_name() {
    let (mut missing, mut used) = (Vec::new(), BTreeSet::new());
    for (command, argument) in all_arguments() {
        let help = argument.get_help().map(ToString::to_string).unwrap_or_default().to_lowercase();
        if accepted_by(&argument).is_some()
            || !takes_identifier(&argument, &help)
            || takes_name_by_itself(&argument, &help)
        {
            continue;
        }
        let name = spelling(&argument);
        let excuses = WITHOUT_NAMES.iter().filter(|(start, _)| command.starts_with(start));
        match excuses.flat_map(|(start, names)| names.iter().map(move |it| (*start, *it))).find(|it| it.1 == name) {
            Some(excuse) => drop(used.insert(excuse)),
            None => missing.push(format!("{command} {name}")),
        }
    }
    assert!(missing.is_empty(), "give these a value name from `accepted::ALL`, such as `ROLE|ARN`: {missing:#?}");
    let listed = WITHOUT_NAMES.iter().flat_map(|(start, names)| names.iter().map(move |it| (*start, *it)));
    assert_eq!(listed.filter(|it| !used.contains(it)).collect::<Vec<_>>(), [], "remove these from `WITHOUT_NAMES`");
}

#[test]
fn names_can_replace_the_values_of_the_arguments_that_take_them() {
    let mut used = BTreeSet::new();
    for (command, argument) in all_arguments() {
        if let Some(accepted) = accepted_by(&argument) {
            let is_text = argument.get_value_parser().type_id() == TypeId::of::<String>();
            assert!(is_text, "`{command} {}` must be parsed as a `String`", spelling(&argument));
            used.insert(accepted.value_name);
        }
    }
    assert_eq!(used, accepted::ALL.iter().map(|it| it.value_name).collect());
}

#[test]
fn every_kind_has_a_list_command() {
    let root = CliArgs::command();
    for kind in accepted::ALL.iter().flat_map(|it| it.tiers.concat()) {
        let mut words = kind.command.split(' ').chain(["list"]);
        assert!(words.try_fold(&root, |command, word| command.find_subcommand(word)).is_some(), "{}", kind.word);
        assert!(kind.parent.is_none_or(|(_, field)| kind.list.empty().has(field)), "{}", kind.word);
    }
}

#[tokio::test]
async fn names_whose_arn_is_certain_need_no_list() {
    let events = "arn:aws:events:us-east-1:000000000001";
    let put = "target put --rule r --id t --arn";
    for (line, expected) in [
        (format!("{put} queue/q.fifo"), "arn:aws:sqs:us-east-1:000000000001:q.fifo".to_owned()),
        (format!("{put} bus/default"), format!("{events}:event-bus/default")),
        (format!("{put} log-group//aws/a"), "arn:aws:logs:us-east-1:000000000001:log-group:/aws/a".to_owned()),
        (format!("{put} kafka/k"), "arn:aws:bascule:us-east-1:000000000001:target/kafka/k".to_owned()),
        (format!("{put} arn:q --dead-letter-arn failed"), "arn:aws:sqs:us-east-1:000000000001:failed".to_owned()),
        (format!("{put} arn:q --role-arn team/send"), "arn:aws:iam::000000000001:role/team/send".to_owned()),
        // Release 0.4.0 took these without a lookup.
        (format!("{put} one"), "arn:aws:sqs:us-east-1:000000000001:one".to_owned()),
        (format!("{put} arn:q --role-arn one"), "arn:aws:iam::000000000001:role/one".to_owned()),
        ("queue create q --kms-key-identifier one".to_owned(), r#"kms_key_identifier: "one""#.to_owned()),
        ("user attach u BasculePublisher".to_owned(), "arn:aws:iam::aws:policy/BasculePublisher".to_owned()),
        ("dead-letter list --rule-arn paid".to_owned(), format!("{events}:rule/paid")),
        ("dead-letter list --rule-arn paid --bus shop".to_owned(), format!("{events}:rule/shop/paid")),
        ("dead-letter list --rule-arn default/paid --bus shop".to_owned(), format!("{events}:rule/paid")),
        ("dead-letter list --rule-arn paid --bus arn:x:event-bus/b".to_owned(), "arn:x:rule/b/paid".to_owned()),
        ("role create r --for-rules --rule shop/*".to_owned(), format!("{events}:rule/shop/*")),
    ] {
        let (out, exit, seen) = run_line(&line, "").await;
        assert!(exit == 0 && seen.last().unwrap().contains(&expected), "{line}: {out} {seen:?}");
        assert!(!seen.iter().any(|it| it.starts_with("List") && !it.starts_with("ListDeadLetters")), "{seen:?}");
    }
}

#[tokio::test]
async fn an_arn_causes_no_call_and_a_bad_name_no_change() {
    let (_, exit, seen) = run_line("target put --rule r --id t --arn arn:q --role-arn arn:r", "").await;
    assert_eq!((exit, seen.len()), (0, 1), "{seen:?}");
    for (line, expected) in [
        ("user create u --attach nothing", "`--attach`: no policy is named `nothing`"),
        ("account close shop", "write one of `one`, `two`"),
        ("authz explain one events:PutEvents", "write one of `user/one`, `role/one`"),
        ("target put --rule r --id t --arn arn:q --dead-letter-arn bus/b", "no queue is named `bus/b`"),
        ("role create r --for-rules --rule default/*", "would also match rules on other buses"),
    ] {
        let (out, exit, seen) = run_line(line, "").await;
        assert!(exit == 2 && out.contains(expected), "{line}: {out}");
        assert!(seen.iter().all(|it| it.starts_with("List")), "{line}: {seen:?}");
    }
}
