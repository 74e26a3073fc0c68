//! Snapshot tests of each command's table, JSON and most likely error.
//!
//! Set `BASCULE_SNAPSHOTS=write` to regenerate the snapshot file, then review the diff.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fmt::Write as _;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::CommandFactory;

use super::{render_result, run_parsed};
use crate::args::{self, CliArgs, Color};

mod iam;
mod nodes;
pub mod regions;

/// For each command, a successful invocation and its most likely mistake.
const LINES: &[(&str, &str)] = &[
    ("bus create orders --description d", "bus create"),
    ("bus list", "bus list orders"),
    ("bus describe orders", "bus describe hidden"),
    ("bus update orders --description d", "bus update orders"),
    ("bus delete orders", "bus delete"),
    ("rule put paid --pattern {\"source\":[\"shop\"]}", "rule put paid"),
    ("rule list --bus orders", "rule list orders"),
    ("rule describe paid", "rule describe"),
    ("rule enable paid --bus orders", "rule enable"),
    ("rule disable paid --bus orders", "rule disable"),
    ("rule delete paid", "rule delete busy"),
    ("target put --rule paid --id q --arn arn:q", "target put --rule paid --id q"),
    ("target update --rule paid --id one --max-retry-attempts 3", "target update --rule paid --id q --ordered"),
    ("target list --rule paid", "target list"),
    ("target remove --rule paid --id q", "target remove --rule paid"),
    ("target rules --arn arn:q", "target rules"),
    (
        "destination create d --connection-arn c --endpoint https://a/ --method POST",
        "destination create d --method SEND",
    ),
    ("queue send q --body hello", "queue send q"),
    ("dead-letter redrive --all", "dead-letter redrive"),
    ("dead-letter purge --all", "dead-letter purge"),
    ("destination list", "destination list d"),
    ("destination describe d", "destination describe"),
    ("destination update d --endpoint https://b/", "destination update d"),
    ("destination delete d", "destination delete gone"),
    ("connection create c --basic-user me --basic-password-file -", "connection create c --basic-user me"),
    ("connection list", "connection list --state open"),
    ("connection describe c", "connection describe"),
    ("connection update c --description d", "connection update c"),
    ("connection deauthorize c", "connection deauthorize"),
    ("connection delete c", "connection delete gone"),
    ("archive create a --retention-days 7", "archive create"),
    ("archive list --bus orders", "archive list a"),
    ("archive describe a", "archive describe"),
    ("archive update a --retention-days 9", "archive update a"),
    ("archive delete a", "archive delete gone"),
    ("archive read a --from 2026-11-23", "archive read a --from yesterday"),
    ("tag list arn:r", "tag list arn:gone"),
    ("tag set arn:r --tag a=b", "tag set arn:r --tag a"),
    ("tag remove arn:r --key a", "tag remove arn:r"),
    ("quota describe", "quota describe x"),
    ("quota update --queues-per-account 9", "quota update"),
    ("quota set 111111111111 --stored-bytes 1GiB", "quota set 111111111111"),
    ("quota usage --all-accounts", "quota usage x"),
    ("queue create q", "queue create q --redrive-arn a"),
    ("queue update q --max-messages 5", "queue update q"),
    ("queue list", "queue list q"),
    ("queue describe q", "queue describe"),
    ("queue delete q", "queue delete gone"),
    ("queue purge q", "queue purge gone"),
    ("queue sources q", "queue sources"),
    ("queue move start q --rate 5", "queue move start q --rate 501"),
    ("queue move list q", "queue move list"),
    ("queue move cancel q", "queue move cancel"),
    ("queue policy add q --label a --account-id 111122223333 --action SendMessage", "queue policy add q --label a"),
    ("queue policy remove q --label a", "queue policy remove q"),
    ("queue receive q", "queue receive q --wait 21"),
    ("queue subscribe q --count 2", "queue subscribe gone"),
    ("queue delete-message q --receipt-handle h", "queue delete-message q --receipt-handle lost"),
    ("queue change-visibility q --receipt-handle h --visibility-timeout 9", "queue change-visibility q"),
    ("pattern test --pattern {\"a\":[1]} --event {\"a\":2}", "pattern test --pattern {\"a\":1} --event {}"),
    ("pattern try --pattern {\"a\":[1]} --rule r", "pattern try --pattern {\"a\":[1]} --limit 0"),
    ("pattern lint --pattern {\"eventName\":[\"paid\"]}", "pattern lint --pattern {}"),
    ("dead-letter list", "dead-letter list --limit 0"),
    ("delivery describe --rule paid", "delivery describe"),
    ("delivery describe --rule shut", "delivery describe --rule shut --target"),
    ("metric list", "metric list --prefix"),
    ("metric get FailedInvocations --rule paid", "metric get --statistic median"),
    ("metric get Invocations IngestionToInvocationStartLatency", "metric get --bus gone"),
    ("delivery recorded", "delivery recorded --rule"),
    ("event get 0190", "event get gone"),
    ("event tail", "event tail --bus gone"),
    ("context list", "context show"),
    ("plan DIR", "plan DIR/nowhere"),
    ("apply DIR", "apply"),
    ("export DIR/export", "export"),
    ("version", "version -o xml"),
];

/// A valid policy document.
const POLICY: &str =
    r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"events:PutEvents","Resource":"*"}]}"#;

/// Commands tested elsewhere, because their output is a whole file or depends on the terminal or a temporary folder.
const ELSEWHERE: &[(&str, &str)] = &[
    ("event explain", "tests/history/explain.rs"),
    ("event search", "tests/history/explain.rs"),
    ("queue fail", "tests/end_to_end/worker_cli.rs"),
    ("queue peek", "tests/end_to_end/worker_cli.rs"),
    ("queue status", "tests/end_to_end/worker_cli.rs"),
    ("reminder setup", "tests/end_to_end/reminders.rs"),
    ("reminder put", "tests/end_to_end/reminders.rs"),
    ("reminder cancel", "tests/end_to_end/reminders.rs"),
    ("reminder list", "tests/end_to_end/reminders.rs"),
    ("pipe create", "tests/cli/pipes.rs"),
    ("pipe list", "tests/cli/pipes.rs"),
    ("pipe describe", "tests/cli/pipes.rs"),
    ("pipe update", "tests/cli/pipes.rs"),
    ("pipe delete", "tests/cli/pipes.rs"),
    ("pipe start", "tests/cli/pipes.rs"),
    ("pipe stop", "tests/cli/pipes.rs"),
    ("pipe status", "tests/cli/pipes.rs"),
    ("pipe push", "tests/cli/pipes.rs"),
    ("pipe outbox", "tests/cli/pipes.rs"),
    ("pipe outbox-sql", "tests/cli/pipes.rs"),
    ("log-group create", "tests/end_to_end/log_groups.rs"),
    ("log-group list", "tests/end_to_end/log_groups.rs"),
    ("log-group describe", "tests/end_to_end/log_groups.rs"),
    ("log-group update", "tests/end_to_end/log_groups.rs"),
    ("log-group delete", "tests/end_to_end/log_groups.rs"),
    ("log-group read", "tests/end_to_end/log_groups.rs"),
    ("replay start", "tests/replay"),
    ("replay describe", "tests/replay"),
    ("replay list", "tests/replay"),
    ("replay pause", "tests/replay"),
    ("replay resume", "tests/replay"),
    ("replay cancel", "tests/replay"),
    ("replay delete", "tests/replay"),
    ("service-destination create", "tests/targets/service_destinations.rs"),
    ("service-destination list", "tests/targets/service_destinations.rs"),
    ("service-destination describe", "tests/targets/service_destinations.rs"),
    ("service-destination update", "tests/targets/service_destinations.rs"),
    ("service-destination delete", "tests/targets/service_destinations.rs"),
    ("registry create", "tests/cli/schemas.rs"),
    ("registry list", "tests/cli/schemas.rs"),
    ("registry describe", "tests/cli/schemas.rs"),
    ("registry update", "tests/cli/schemas.rs"),
    ("registry delete", "tests/cli/schemas.rs"),
    ("schema create", "tests/cli/schemas.rs"),
    ("schema list", "tests/cli/schemas.rs"),
    ("schema describe", "tests/cli/schemas.rs"),
    ("schema update", "tests/cli/schemas.rs"),
    ("schema delete", "tests/cli/schemas.rs"),
    ("schema versions", "tests/cli/schemas.rs"),
    ("schema delete-version", "tests/cli/schemas.rs"),
    ("schema search", "tests/cli/schemas.rs"),
    ("schema check", "tests/cli/schemas.rs"),
    ("schema infer", "tests/cli/schemas.rs"),
    ("schedule create", "tests/cli/schedules.rs"),
    ("schedule list", "tests/cli/schedules.rs"),
    ("schedule describe", "tests/cli/schedules.rs"),
    ("schedule update", "tests/cli/schedules.rs"),
    ("schedule delete", "tests/cli/schedules.rs"),
    ("schedule-group create", "tests/cli/schedules.rs"),
    ("schedule-group list", "tests/cli/schedules.rs"),
    ("schedule-group describe", "tests/cli/schedules.rs"),
    ("schedule-group update", "tests/cli/schedules.rs"),
    ("schedule-group delete", "tests/cli/schedules.rs"),
    ("discoverer create", "tests/discovery.rs"),
    ("discoverer list", "tests/discovery.rs"),
    ("discoverer describe", "tests/discovery.rs"),
    ("discoverer update", "tests/discovery.rs"),
    ("discoverer delete", "tests/discovery.rs"),
    ("discoverer start", "tests/discovery.rs"),
    ("discoverer stop", "tests/discovery.rs"),
    ("log-policy create", "tests/end_to_end/log_deliveries.rs"),
    ("log-policy list", "tests/end_to_end/log_deliveries.rs"),
    ("log-policy describe", "tests/end_to_end/log_deliveries.rs"),
    ("log-policy update", "tests/end_to_end/log_deliveries.rs"),
    ("log-policy delete", "tests/end_to_end/log_deliveries.rs"),
    ("log-delivery create", "tests/end_to_end/log_deliveries.rs"),
    ("log-delivery list", "tests/end_to_end/log_deliveries.rs"),
    ("log-delivery describe", "tests/end_to_end/log_deliveries.rs"),
    ("log-delivery update", "tests/end_to_end/log_deliveries.rs"),
    ("log-delivery delete", "tests/end_to_end/log_deliveries.rs"),
    ("log-delivery source create", "tests/end_to_end/log_deliveries.rs"),
    ("log-delivery source list", "tests/end_to_end/log_deliveries.rs"),
    ("log-delivery source describe", "tests/end_to_end/log_deliveries.rs"),
    ("log-delivery source update", "tests/end_to_end/log_deliveries.rs"),
    ("log-delivery source delete", "tests/end_to_end/log_deliveries.rs"),
    ("log-delivery destination create", "tests/end_to_end/log_deliveries.rs"),
    ("log-delivery destination list", "tests/end_to_end/log_deliveries.rs"),
    ("log-delivery destination describe", "tests/end_to_end/log_deliveries.rs"),
    ("log-delivery destination update", "tests/end_to_end/log_deliveries.rs"),
    ("log-delivery destination delete", "tests/end_to_end/log_deliveries.rs"),
    ("alarm create", "tests/alarms/commands.rs"),
    ("alarm list", "tests/alarms/commands.rs"),
    ("alarm describe", "tests/alarms/commands.rs"),
    ("alarm update", "tests/alarms/commands.rs"),
    ("alarm delete", "tests/alarms/commands.rs"),
    ("validator create", "tests/validation.rs"),
    ("validator list", "tests/validation.rs"),
    ("validator describe", "tests/validation.rs"),
    ("validator update", "tests/validation.rs"),
    ("validator delete", "tests/validation.rs"),
    ("finding detector create", "tests/findings/detection.rs"),
    ("finding detector list", "tests/findings/detection.rs"),
    ("finding detector describe", "tests/findings/detection.rs"),
    ("finding detector update", "tests/findings/detection.rs"),
    ("finding detector delete", "tests/findings/detection.rs"),
    ("finding import", "tests/findings/responses.rs"),
    ("partner create", "tests/partners.rs"),
    ("partner list", "tests/partners.rs"),
    ("partner describe", "tests/partners.rs"),
    ("partner update", "tests/partners.rs"),
    ("partner delete", "tests/partners.rs"),
    ("event-source list", "tests/partners.rs"),
    ("event-source describe", "tests/partners.rs"),
    ("event-source deactivate", "tests/partners.rs"),
    ("event-source activate", "tests/partners.rs"),
    ("event-source create", "tests/partners.rs"),
    ("event-source delete", "tests/partners.rs"),
    ("event-source accounts", "tests/partners.rs"),
    ("event-source put", "tests/partners.rs"),
    ("webhook create", "tests/webhooks.rs"),
    ("webhook list", "tests/webhooks.rs"),
    ("webhook describe", "tests/webhooks.rs"),
    ("webhook update", "tests/webhooks.rs"),
    ("webhook delete", "tests/webhooks.rs"),
    ("webhook pause", "tests/webhooks.rs"),
    ("webhook resume", "tests/webhooks.rs"),
    ("webhook rotate", "tests/webhooks.rs"),
    ("target pause", "tests/targets/controls.rs"),
    ("target resume", "tests/targets/controls.rs"),
    ("target blocked-keys", "tests/ordering/delivery.rs"),
    ("target unblock", "tests/ordering/delivery.rs"),
    ("target test", "tests/targets/controls.rs"),
    ("target resend", "tests/targets/controls.rs"),
    ("target health", "tests/targets/controls.rs"),
    ("import aws", "needs input files; the import tests cover it"),
    ("event put", "verbs::event::publish::tests and output::tests"),
    ("cluster init", "verbs::cluster::offline::tests, and tests/deploy"),
    ("cluster join", "verbs::cluster::offline::tests, and tests/deploy"),
    ("cluster recover", "tests/recovery"),
    ("console", "tests/console"),
    ("queue consume", "tests/cli/subscribe.rs"),
    ("top", "tests/cli/diagnostics.rs"),
    ("debug bundle", "tests/cli/diagnostics.rs"),
    ("backup create", "tests/backup"),
    ("backup verify", "tests/backup"),
    ("backup restore", "tests/backup"),
    ("backup list", "tests/backup"),
    ("audit lookup", "tests/aws/test_cloudtrail.py"),
    ("audit tail", "tests/aws/test_cloudtrail.py"),
    ("audit export", "tests/aws/test_cloudtrail.py"),
    ("audit public-key", "tests/audit_proof"),
    ("audit export-tiles", "tests/audit_proof"),
    ("audit verify", "tests/audit_proof"),
    ("audit acknowledge", "tests/audit_proof"),
    ("login", "tests/aws/test_workload_login.py"),
    ("role-token describe", "tests/role_tokens"),
    ("role-token export", "tests/role_tokens"),
    ("role-token rotate-key", "tests/role_tokens"),
    ("completion", "verbs::shell::tests"),
    ("man", "verbs::shell::tests"),
    ("context add", "verbs::context::tests"),
    ("context use", "verbs::context::tests"),
    ("context remove", "verbs::context::tests"),
];

/// Collects the full names of all leaf subcommands.
fn verbs(command: &clap::Command, before: &str, all: &mut BTreeSet<String>) {
    for inner in command.get_subcommands() {
        let name = format!("{before}{}", inner.get_name());
        match inner.has_subcommands() {
            true => verbs(inner, &format!("{name} "), all),
            false => drop(all.insert(name)),
        }
    }
}

#[test]
fn every_command_has_a_snapshot() {
    let mut all = BTreeSet::new();
    verbs(&CliArgs::command(), "", &mut all);
    let begins = |verb: &str, line: &str| line == verb || line.starts_with(&format!("{verb} "));
    for verb in all {
        let shown = LINES
            .iter()
            .chain(iam::LINES)
            .chain(nodes::LINES)
            .chain(regions::LINES)
            .any(|(line, mistake)| begins(&verb, line) || begins(&verb, mistake));
        assert!(
            shown || ELSEWHERE.iter().any(|(elsewhere, _)| *elsewhere == verb),
            "`{verb}` has no snapshot: add a line for it"
        );
    }
}

/// What a terminal would show, with the exit code at the end.
async fn shown(line: &str, dir: &Path) -> String {
    let place = dir.display().to_string();
    let words = ["bascule"].into_iter().chain(line.split(' ')).map(|word| word.replace("DIR", &place).into());
    let mut text = format!("$ bascule {line}\n");
    let code = match args::parse(words.collect(), Color::Never) {
        Err(error) => {
            text.push_str(&error.to_string());
            2
        }
        Ok(arguments) => {
            let format = arguments.output;
            let home: OsString = dir.join("home").into();
            let variable = Arc::new(move |name: &str| (name == "XDG_CONFIG_HOME").then(|| home.clone()));
            let (ended, _, written) = run_parsed(arguments, "hunter2", variable).await;
            text.push_str(&written);
            let undo =
                ended.as_ref().ok().and_then(|outcome| outcome.undo.clone()).filter(|_| format.is_human_readable());
            let (out, code) = render_result(ended, format);
            text.push_str(&out);
            if let Some(undo) = undo {
                let _ = writeln!(text, "undo: {undo}");
            }
            code
        }
    };
    let _ = writeln!(text, "[{code}]\n");
    // Mask the random request ids.
    let named = |word: &str| word.len() == 32 && word.bytes().all(|byte| byte.is_ascii_hexdigit());
    let words = text.split_inclusive(|c: char| !c.is_ascii_alphanumeric()).map(|word| {
        let bare = word.trim_end_matches(|c: char| !c.is_ascii_alphanumeric());
        if named(bare) { word.replace(bare, "REQUEST") } else { word.to_owned() }
    });
    words.collect::<String>().replace(&place, "DIR")
}

#[tokio::test]
async fn output_matches_the_snapshots() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("a.yaml"), "EventBus: {Name: two}\nQueues: [{Name: new}]\n").unwrap();
    fs::write(folder.path().join("link.token"), regions::token("sa-east-1")).unwrap();
    fs::write(folder.path().join("policy.json"), POLICY).unwrap();
    fs::write(
        folder.path().join("refused.json"),
        "{\"Version\": \"2012-10-17\",\n \"Statement\": {\"Sid\": \"refused\"}}",
    )
    .unwrap();
    for (name, token) in [("denied.token", "denied\n"), ("expired.token", "expired\n")] {
        let path = folder.path().join(name);
        fs::write(&path, token).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
    }
    let mut text = String::new();
    for (line, mistake) in LINES.iter().chain(iam::LINES).chain(nodes::LINES).chain(regions::LINES) {
        text.push_str(&shown(line, folder.path()).await);
        text.push_str(&shown(&format!("{line} -o json"), folder.path()).await);
        text.push_str(&shown(mistake, folder.path()).await);
        let _ = fs::remove_dir_all(folder.path().join("export"));
    }
    assert!(!text.contains("hunter2"));
    let path = PathBuf::from("src/verbs/tests/snapshots.txt");
    if std::env::var_os("BASCULE_SNAPSHOTS").is_some_and(|value| value == "write") {
        fs::write(&path, &text).unwrap();
    }
    let before = fs::read_to_string(&path).unwrap_or_default();
    for (before, now) in before.split("\n$ ").zip(text.split("\n$ ")) {
        assert_eq!(now, before, "if it is meant, `BASCULE_SNAPSHOTS=write` writes `{}`", path.display());
    }
    assert_eq!(text.len(), before.len(), "lines were added or taken away: `BASCULE_SNAPSHOTS=write`");
}
