//! Tests that `plan` predicts `apply`, marks what weakens protection, and leaves alone what a folder only refers to.

use std::fs;

use anyhow::Context as _;
use bascule_tests::Outcome;
use bascule_tests::daemon::{Daemon, Options};

use crate::operator::shell::{contains, sh};

/// Abbreviations in the folders below.
const WORDS: [(&str, &str); 13] = [
    ("$ANY", "EventBusArn: default, DetailType: '*'"),
    (
        "$SCHEDULE",
        "Schedules: [{Name: s, GroupName: default, ScheduleExpression: rate(1 day), Target: {Arn: 'SQS:q', RoleArn: ",
    ),
    ("LOGS:", "arn:aws:logs:us-east-1:000000000000:"),
    ("SQS:", "arn:aws:sqs:us-east-1:000000000000:"),
    ("EVENTS:", "arn:aws:events:us-east-1:000000000000:"),
    ("IAM:", "arn:aws:iam::000000000000:"),
    ("SCP:", "arn:aws:organizations::000000000000:policy/<organization>/service_control_policy/"),
    ("$TRUST", "AssumeRolePolicyDocument: {Statement: {Effect: Allow, Action: 'sts:AssumeRole', Principal: "),
    ("$SERVICE", "{Service: events.amazonaws.com}"),
    ("$ALLOW", "{Version: '2012-10-17', Statement: {Effect: Allow, Action: 'sqs:*', Resource: '*'}}"),
    ("$PATTERN", "EventPattern: {source: [a]}"),
    ("$AUTH", "AuthParameters: {BasicAuthParameters: {Username: u, Password: {File: ../password}}}"),
    ("$HOOK", "InvocationEndpoint: 'https://localhost:1/', HttpMethod: PUT"),
];

fn write_folder(daemon: &Daemon, text: &str) -> Outcome {
    fs::create_dir_all(daemon.home().join("d"))?;
    fs::write(daemon.home().join("password"), "secret")?;
    let text = WORDS.iter().fold(text.to_owned(), |text, (word, long)| text.replace(word, long));
    Ok(fs::write(daemon.home().join("d/all.yaml"), text)?)
}

/// Plans and applies each folder in turn. Both must succeed, or both be refused, `plan` with the given text.
fn check_agreement(flags: &str, daemon: &Daemon, rows: &[(&str, &str)]) -> Outcome {
    for (folder, refusal) in rows {
        write_folder(daemon, folder)?;
        let exit = if refusal.is_empty() { 0 } else { 3 };
        let planned = sh(daemon, &format!("bascule plan d {flags} -o jsonl"), exit);
        planned.and_then(|output| contains(&output, refusal)).context((*folder).to_owned())?;
        sh(daemon, &format!("bascule apply d {flags}"), exit).context((*folder).to_owned())?;
    }
    Ok(())
}

const RESOURCES: &[(&str, &str)] = &[
    (
        "Roles: [{RoleName: a, $TRUST$SERVICE}}}]\nEventBus: {Name: default, Rules: [{Name: a, $PATTERN, RoleArn: 'IAM:role/a'}]}",
        "",
    ),
    (
        "Roles: [{RoleName: b, $TRUST{AWS: '000000000000'}}}}]\nEventBus: {Name: b, Rules: [{Name: b, $PATTERN, RoleArn: 'IAM:role/b'}]}",
        "does not let events.amazonaws.com assume it",
    ),
    (
        "Roles: [{RoleName: b, $TRUST$SERVICE}}}]\nEventBus: {Name: b, Rules: [{Name: b, $PATTERN, RoleArn: 'IAM:role/b'}]}",
        "",
    ),
    (
        "Roles: [{RoleName: c, Path: /x/, $TRUST$SERVICE}}}]\nEventBus: {Name: b, Rules: [{Name: c, $PATTERN, RoleArn: 'IAM:role/c'}]}",
        "wrong path",
    ),
    (
        "Roles: [{RoleName: d, $TRUST$SERVICE}}}]\nEventBus: {Name: b, Rules: [{Name: d, $PATTERN, Targets: \
         [{Id: t, Arn: 'SQS:q', RoleArn: 'IAM:role/d', InputPath: nonsense}]}]}",
        "must begin with",
    ),
    ("Queues: [{Name: dl, RedriveAllowPolicy: {RedrivePermission: denyAll}}]", ""),
    ("Queues: [{Name: in, RedrivePolicy: {DeadLetterTargetArn: 'SQS:dl', MaxReceiveCount: 2}}]", "does not allow"),
    (
        "Queues: [{Name: dl, RedriveAllowPolicy: {RedrivePermission: byQueue, SourceQueueArns: ['SQS:in']}}, \
         {Name: in, RedrivePolicy: {DeadLetterTargetArn: 'SQS:dl', MaxReceiveCount: 2}}]",
        "",
    ),
    ("Queues: [{Name: e}]\nEventBus: {Name: e, KmsKeyIdentifier: none}", "none"),
    (
        "Queues: [{Name: f}, {Name: g, KmsKeyIdentifier: none, RedrivePolicy: {DeadLetterTargetArn: 'SQS:f', MaxReceiveCount: 2}}]",
        "none",
    ),
    (
        "EventBus: {Name: h, Rules: [{Name: h, $PATTERN, Targets: [{Id: t, Arn: 'EVENTS:api-destination/none'}]}]}",
        "is neither",
    ),
    ("Queues: [{Name: i}]\nApiDestinations: [{Name: i, ConnectionArn: 'EVENTS:connection/none', $HOOK}]", "none"),
    ("Queues: [{Name: j}]\nArchives: [{ArchiveName: j, EventSourceArn: 'EVENTS:event-bus/none'}]", "none"),
    (
        "EventBus: {Name: k, Policy: {Statement: {Effect: Allow, Principal: '*', Action: 'sqs:*', Resource: '*'}}}",
        "sqs:*",
    ),
    (
        "Queues: [{Name: l, Policy: {Statement: {Effect: Allow, Principal: '*', Action: 'events:*', Resource: '*'}}}]",
        "events:*",
    ),
    (
        "EventBus: {Name: m, Rules: [{Name: m, $PATTERN, Targets: [{Id: a, Arn: 'SQS:q'}, {Id: b, Arn: 'SQS:q'}, \
         {Id: c, Arn: 'SQS:q'}, {Id: d, Arn: 'SQS:q'}, {Id: e, Arn: 'SQS:q'}, {Id: f, Arn: 'SQS:q'}]}]}",
        "targets per rule would be `6`",
    ),
    (
        "Quotas: {TargetsPerRule: 6}\nEventBus: {Name: m, Rules: [{Name: m, $PATTERN, Targets: [{Id: f, Arn: 'SQS:q'}]}]}",
        "",
    ),
    (
        "Connections: [{Name: n, $AUTH}]\nApiDestinations: [{Name: n, ConnectionArn: 'EVENTS:connection/n', $HOOK}]\n\
         Archives: [{ArchiveName: n, EventSourceArn: 'EVENTS:event-bus/n'}]\n\
         EventBus: {Name: n, Rules: [{Name: n, $PATTERN, Targets: [{Id: t, Arn: 'EVENTS:api-destination/n'}]}]}",
        "",
    ),
];

const OTHER_TYPES: &[(&str, &str)] = &[
    ("Validators: [{Name: a, Source: a, $ANY}, {Name: b, Source: a, $ANY}]", "validator `a` has the same"),
    ("Validators: [{Name: a, Source: b, $ANY}, {Name: b, Source: a, $ANY}]", ""),
    (
        "EventBus: {Name: c}\nDiscoverers: [{DiscovererId: a, EventBusArn: c}, {DiscovererId: b, EventBusArn: c}]",
        "same",
    ),
    ("Detectors: [{Name: a}, {Name: b}]", "detectors per account"),
    (
        "Registries: [{RegistryName: r}]\nSchemas: [{RegistryName: r, SchemaName: s, Type: OpenApi3, Content: '[]'}]",
        "Content",
    ),
    ("LogGroups: [{LogGroupName: /a}]\nLogDeliveryDestinations: [{Name: a, LogGroupArn: 'LOGS:log-group:/a:*'}]", ""),
    ("Roles: [{RoleName: a, $TRUST$SERVICE}}}]\n$SCHEDULE'IAM:role/a'}}]", "scheduler.amazonaws.com"),
    (
        "ScheduleGroups: [{Name: h}]\nSchedules: [{Name: s, GroupName: h, ScheduleExpression: rate(1 day), Target: {Arn: 'SQS:q', RoleArn: 'IAM:role/none'}}]",
        "role/none",
    ),
    ("Queues: [{Name: q}]\n$SCHEDULE'IAM:role/none'}}]", "role/none"),
    (
        "ScheduleGroups: [{Name: g}]\nRoles: [{RoleName: b, $TRUST{Service: scheduler.amazonaws.com}}}}]\n$SCHEDULE'IAM:role/b'}}]",
        "",
    ),
];

#[test]
fn plan_agrees_with_apply_about_unique_settings_and_references() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    check_agreement("", &daemon, OTHER_TYPES)?;
    let keeps_group =
        "LogGroups: [{LogGroupName: /b}]\nLogDeliveryDestinations: [{Name: a, LogGroupArn: 'LOGS:log-group:/a'}]";
    write_folder(&daemon, &format!("{keeps_group}\nEventBus: {{Name: c}}"))?;
    contains(&sh(&daemon, "bascule apply d --prune", 0)?, "kept because they are still in use: log group `/a`")
}

#[test]
fn a_plan_counts_a_dropped_backlog_and_a_refused_one_takes_no_route_away() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let rule = "Rules: [{Name: r, $PATTERN, Targets: [{Id: t, Arn: 'SQS:q'}]}]";
    let folder = format!("Queues: [{{Name: q}}]\nEventBus: {{Name: b, {rule}}}");
    let archive = "Archives: [{ArchiveName: a, EventSourceArn: 'EVENTS:event-bus/b', EventPattern: {step: [end]}}]";
    write_folder(&daemon, &format!("{folder}\n{archive}"))?;
    contains(&sh(&daemon, "bascule apply d", 0)?, "warning: archive `a`")?;
    sh(&daemon, "bascule target pause --bus b --rule r --id t", 0)?;
    sh(&daemon, "bascule event put --bus b --source a --detail-type t --detail {}", 0)?;
    write_folder(&daemon, &folder.replace("Id: t", "Id: u"))?;
    contains(&sh(&daemon, "bascule plan d --prune", 0)?, "steps that weaken protection: 1")?;
    write_folder(&daemon, "Queues: []")?;
    contains(&sh(&daemon, "bascule apply d --prune", 3)?, "0 of 4 steps done")
}

#[test]
fn a_prune_keeps_what_pipes_and_reminders_outside_the_folder_use() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    for line in [
        "queue create in",
        "queue create late",
        "queue create unused",
        "pipe push in --url https://localhost:1/",
        "reminder setup late",
        "reminder put late a --in 1d --body a",
    ] {
        sh(&daemon, &format!("bascule {line}"), 0)?;
    }
    write_folder(&daemon, "Roles: []")?;
    let applied: serde_json::Value =
        serde_json::from_str(&sh(&daemon, "bascule apply d --prune -o json 2>errors", 0)?)?;
    anyhow::ensure!(applied["DeleteCount"] == 1 && applied["Steps"][0]["Name"] == "unused", "{applied}");
    Ok(())
}

#[test]
fn plan_agrees_with_apply_about_resources() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    check_agreement("", &daemon, RESOURCES)?;
    let other_archive = "Archives: [{ArchiveName: o, EventSourceArn: 'EVENTS:event-bus/default'}]";
    check_agreement("--prune", &daemon, &[("Queues: []", "the archive `n` still uses it"), (other_archive, "")])
}

const PRINCIPALS: &[(&str, &str)] = &[
    (
        "Policies: [{PolicyName: p, PolicyDocument: $ALLOW}]\nUsers: [{UserName: a, Identities: ['dns:one'], \
         PermissionsBoundary: 'IAM:policy/p', AttachedPolicyArns: ['IAM:policy/p'], \
         InlinePolicies: [{PolicyName: i, PolicyDocument: $ALLOW}]}]",
        "",
    ),
    ("Users: [{UserName: a}, {UserName: b, Identities: ['dns:one']}]", ""),
    (
        "Users: [{UserName: c, Identities: ['dns:two']}, {UserName: d, Identities: ['dns:two']}]",
        "belongs to the user `c`",
    ),
    ("Users: [{UserName: E}, {UserName: e}]", "upper and lower case"),
    ("Users: [{UserName: f, InlinePolicies: [{PolicyName: 'a b', PolicyDocument: $ALLOW}]}]", "a b"),
    ("Users: [{UserName: g, PermissionsBoundary: 'IAM:policy/none'}]", "none"),
    ("Users: [{UserName: h, AttachedPolicyArns: ['IAM:policy/p']}]", ""),
    (
        "ControlPolicies: [{Type: SERVICE_CONTROL_POLICY, Name: s, Content: $ALLOW}]\n\
         OrganizationalUnits: [{Name: u}, {Name: u, ParentId: '<unit:/u>'}]\n\
         Accounts: [{Id: '000000000002', Name: shop, ParentId: '<unit:/u/u>'}]",
        "",
    ),
    ("Accounts: [{Id: '000000000002', Name: shop, ParentId: '<unit:/u/u>', AttachedPolicyArns: ['SCP:s']}]", ""),
];

#[test]
fn plan_agrees_with_apply_about_principals_and_the_organization() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    check_agreement("", &daemon, PRINCIPALS)?;
    let account = "Accounts: [{Id: '000000000002', Name: shop}]\nControlPolicies: []\nOrganizationalUnits: []";
    let rows = [
        ("Policies: []", "not in the folder still uses it"),
        ("ControlPolicies: []", "the account `000000000002` still uses it"),
        ("OrganizationalUnits: []", "the account `000000000002` still uses it"),
        (account, ""),
    ];
    check_agreement("--prune", &daemon, &rows)
}

const TEMPLATE: &str = "Resources:
  Rule:
    Type: AWS::Events::Rule
    Properties:
      EventBusName: shared
      EventPattern: {source: [shop]}
      Targets: [{Id: t, Arn: 'arn:aws:sqs:us-east-1:000000000000:inbox'}]
  Policy:
    Type: AWS::Events::EventBusPolicy
    Properties: {EventBusName: shared, StatementId: added, Action: 'events:PutEvents', Principal: '000000000002'}
";

const SHARED: &str = "EventBus:
  Name: shared
  Description: for all
  KmsKeyIdentifier: shared
  Tags: {owner: platform}
  Policy: {Statement: [{Sid: stored, Effect: Deny, Principal: '*', Action: 'events:DisableRule', Resource: 'EVENTS:rule/shared/*'}]}
  Rules: [{Name: theirs, $PATTERN}]
Queues: [{Name: inbox, KmsKeyIdentifier: shared}]
";

#[test]
fn an_import_leaves_alone_what_it_refers_to_and_a_definition_is_marked() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    write_folder(&daemon, SHARED)?;
    fs::write(daemon.home().join("template.yaml"), TEMPLATE)?;
    sh(&daemon, "bascule encryption-key create shared && bascule apply d", 0)?;
    let applied = sh(&daemon, "bascule import aws template.yaml --out in && bascule apply in --prune", 0)?;
    contains(&applied, "kept because they are still in use: queue `inbox`")?;
    sh(&daemon, "bascule plan in --prune --detailed-exitcode", 0)?;
    let exported = sh(&daemon, "bascule export out && cat out/buses/shared.yaml out/queues.yaml", 0)?;
    for part in ["for all", "owner: platform", "\"stored\"", "\"added\"", "Name: theirs", "Name: Rule", "Name: inbox"] {
        contains(&exported, part)?;
    }
    assert_eq!(exported.matches("KmsKeyIdentifier").count(), 2, "{exported}");

    write_folder(&daemon, "EventBus: {Name: shared}\nQueues: [{Name: new}]")?;
    let text = sh(&daemon, "bascule plan d", 0)?;
    contains(&text, "weakens protection: bus `shared`: removes its encryption key")?;
    contains(&text, "steps that weaken protection: 1")?;
    let json: serde_json::Value = serde_json::from_str(&sh(&daemon, "bascule plan d -o json", 0)?)?;
    let marked = [0, 1].map(|at: usize| json["Steps"][at]["WeakensProtection"].is_array());
    assert_eq!((marked, json["WeakeningCount"].as_u64()), ([false, true], Some(1)), "{json}");
    Ok(())
}
