//! Keeps the resources that a folder only refers to as they are, and warns about references to missing ones.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use bascule_model::arn::{Arn, Scope};

use crate::catalog::RESOURCE_TYPES;
use crate::document::BusDocument;
use crate::generic::Definition;
use crate::plan::{ApplyStep, StepAction, StepResource};
use crate::values::PatternText;
use crate::{Setup, ids, statements};

/// The type and name of a resource.
pub type Named = (&'static str, String);

/// The type of a bus in a [`Named`].
pub const BUS: &str = "event bus";

/// Returns the resource that an ARN or a unit's placeholder refers to, if it is in the account and region of `home`.
pub fn named(home: Option<&Scope>, reference: &str) -> Option<Named> {
    if let Some(path) = ids::unit_path(reference) {
        return Some(("unit", path.to_owned()));
    }
    let home = home?;
    let global =
        |service: &str| reference.strip_prefix(&format!("arn:{}:{service}::{}:", home.partition(), home.account()));
    if let Some(resource) = global("iam") {
        let kind = ["role", "policy"].into_iter().find(|kind| resource.split('/').next() == Some(*kind))?;
        return Some((kind, resource.rsplit('/').next()?.to_owned()));
    }
    if let Some(resource) = global("organizations") {
        return Some(("control policy", resource.splitn(3, '/').nth(2)?.to_owned()));
    }
    let arn = Arn::parse("Arn", reference).ok().filter(|arn| arn.scope().as_ref() == Some(home))?;
    let queue = arn.queue_name().ok()?.map(|name| ("queue", name.to_string()));
    let bus = arn.bus_name().ok()?.map(|name| (BUS, name.to_string()));
    queue.or(bus).or_else(|| {
        // CloudWatch Logs puts a colon before the name, and may put `:*` after that of a group.
        if arn.service() == "logs" {
            let mut parts = arn.resource().split(':');
            let (arn_type, name) = (parts.next()?, parts.next()?);
            return Some((RESOURCE_TYPES.iter().find(|kind| kind.arn_type == arn_type)?.title, name.to_owned()));
        }
        // A response is built in, though its ARN looks like that of a service destination.
        let (arn_type, rest) =
            arn.resource().split_once('/').filter(|_| !arn.resource().starts_with("target/response/"))?;
        let generic = RESOURCE_TYPES.iter().find(|kind| kind.arn_type == arn_type);
        // An ARN from AWS has a UUID after the name.
        let is_whole = arn.service() == "bascule" || generic.is_some_and(|kind| kind.parent.is_some());
        let name = if is_whole { rest } else { rest.split('/').next()? };
        Some((generic.map(|kind| kind.title).or((arn_type == "connection").then_some("connection"))?, name.to_owned()))
    })
}

/// Completes a folder with the cluster's definitions of what it refers to, so that a plan neither changes nor prunes them.
pub fn resolve(mut wanted: Setup, live: &Setup, home: Option<&Scope>) -> Setup {
    wanted.generic.complete(home);
    for (name, bus) in &mut wanted.buses {
        if let (Some(true), Some(there)) = (bus.reference_only.take(), live.buses.get(name)) {
            *bus = added_to(there, bus);
        }
    }
    // What is kept can refer to more.
    loop {
        let arns = references(&wanted);
        let reaching = live.connections.values().filter(|it| arns.iter().any(|arn| it.reaches(arn)));
        let reaching = reaching.map(|it| ("connection", it.name.clone()));
        let parents = RESOURCE_TYPES.iter().flat_map(|kind| wanted.generic.of(kind)).filter_map(Definition::parent);
        let all: BTreeSet<Named> =
            arns.iter().filter_map(|it| named(home, it)).chain(reaching).chain(parents).collect();
        let kept: Vec<Named> = all.into_iter().filter(|it| keep(&mut wanted, live, it)).collect();
        if kept.is_empty() {
            return wanted;
        }
        wanted.referred.extend(kept);
    }
}

/// Warns about each assumed reference that keeps rules or policy statements which the folder lacks. Somebody may have
/// deleted them from the file to revoke access. Call this before [`resolve`].
pub fn assumption_warnings(wanted: &Setup, live: &Setup) -> Vec<String> {
    let statements_of = |bus: &BusDocument| statements::of(bus.policy.as_ref().map_or("", |policy| &policy.0));
    let keeps_more = |name: &&String| {
        wanted.buses.get(*name).zip(live.buses.get(*name)).is_some_and(|(own, there)| {
            let all = added_to(there, own);
            all.rules.len() > own.rules.len() || statements_of(&all).len() > statements_of(own).len()
        })
    };
    let warning = |name| {
        format!(
            "bus `{name}` keeps rules or policy statements that the folder lacks, because an imported bus without \
             settings counts as a reference. Add `ReferenceOnly: false` to manage the whole bus, or \
             `ReferenceOnly: true` to keep them"
        )
    };
    wanted.assumed_references.iter().filter(keeps_more).map(warning).collect()
}

/// Returns the cluster's bus with the rules and policy statements of the folder.
fn added_to(there: &BusDocument, own: &BusDocument) -> BusDocument {
    let others = there.rules.iter().filter(|rule| own.rules.iter().all(|it| it.name != rule.name));
    let stored = there.policy.as_ref().map_or("", |policy| policy.0.as_str());
    BusDocument {
        rules: own.rules.iter().chain(others).cloned().collect(),
        policy: own.policy.as_ref().map(|policy| PatternText(merged(stored, &policy.0))),
        ..there.without_rules()
    }
}

/// Adds the statements of one policy to another. A statement replaces the one with the same `Sid`.
fn merged(stored: &str, added: &str) -> String {
    let Ok(Value::Object(mut policy)) = serde_json::from_str(stored) else {
        return if stored.is_empty() { added } else { stored }.to_owned();
    };
    let mut all = statements::of(stored);
    for statement in statements::of(added) {
        let is_same =
            |other: &&mut Value| **other == statement || (other["Sid"].is_string() && other["Sid"] == statement["Sid"]);
        match all.iter_mut().find(is_same) {
            Some(same) => *same = statement,
            None => all.push(statement),
        }
    }
    if all == statements::of(stored) {
        return stored.to_owned();
    }
    policy.insert("Statement".to_owned(), Value::Array(all));
    Value::Object(policy).to_string()
}

/// Every ARN or placeholder by which one resource of the setup names another. Those inside policies do not count.
fn references(setup: &Setup) -> Vec<&str> {
    let mut all: Vec<&str> = Vec::new();
    let redrives = setup.queues.values().filter_map(|queue| queue.redrive_policy.as_ref());
    all.extend(redrives.map(|it| it.dead_letter_target_arn.as_str()));
    all.extend(RESOURCE_TYPES.iter().flat_map(|kind| setup.generic.of(kind)).flat_map(|it| it.references()));
    all.extend(setup.unmanaged.iter().flat_map(Definition::references));
    for bus in setup.buses.values() {
        all.extend(bus.dead_letter_config.iter().map(|it| it.arn.as_str()));
        for rule in &bus.rules {
            all.push(&rule.role_arn);
            all.extend(rule.targets.iter().flat_map(|it| [it.arn(), it.role_arn(), it.dead_letters()]));
        }
    }
    let roles = setup.roles.iter().flatten().map(|(_, it)| (&it.attached_policy_arns, &it.permissions_boundary));
    let users = setup.users.iter().flatten().map(|(_, it)| (&it.attached_policy_arns, &it.permissions_boundary));
    let units = setup.units.iter().flatten().map(|(_, it)| (&it.attached_policy_arns, &it.parent_id));
    let accounts = setup.accounts.iter().flatten().map(|(_, it)| (&it.attached_policy_arns, &it.parent_id));
    for (attached, other) in roles.chain(users).chain(units).chain(accounts) {
        all.extend(attached.iter().chain([other]).map(String::as_str));
    }
    all.extend(setup.organization.iter().flatten().flat_map(|(_, it)| &it.attached_policy_arns).map(String::as_str));
    all
}

/// Whether a resource of the setup names the one with this ARN. True also if the ARN is of no known type.
pub fn is_used(setup: &Setup, home: Option<&Scope>, arn: &str) -> bool {
    let used = named(home, arn);
    used.is_none() || references(setup).into_iter().any(|it| named(home, it) == used)
}

/// Whether the ARN is that of a queue or bus which will not exist. `wanted` must come from [`resolve`].
pub fn stays_missing(wanted: &Setup, home: Option<&Scope>, arn: &str) -> bool {
    named(home, arn).is_some_and(|(kind, name)| match kind {
        "queue" => !wanted.queues.contains_key(&name),
        BUS => !wanted.buses.contains_key(&name),
        _ => false,
    })
}

/// Copies a resource from the cluster if the folder lacks it. Returns whether it did.
fn keep(wanted: &mut Setup, live: &Setup, (kind, name): &Named) -> bool {
    fn copy<T: Clone>(to: Option<&mut BTreeMap<String, T>>, from: Option<&BTreeMap<String, T>>, name: &str) -> bool {
        match (to.filter(|to| !to.contains_key(name)), from.and_then(|from| from.get(name))) {
            (Some(to), Some(it)) => to.insert(name.to_owned(), it.clone()).is_none(),
            _ => false,
        }
    }
    match *kind {
        "queue" => copy(Some(&mut wanted.queues), Some(&live.queues), name),
        BUS => copy(Some(&mut wanted.buses), Some(&live.buses), name),
        "connection" => copy(Some(&mut wanted.connections), Some(&live.connections), name),
        "role" => copy(wanted.roles.as_mut(), live.roles.as_ref(), name),
        "policy" => copy(wanted.policies.as_mut(), live.policies.as_ref(), name),
        "control policy" => copy(wanted.control_policies.as_mut(), live.control_policies.as_ref(), name),
        "unit" => copy(wanted.units.as_mut(), live.units.as_ref(), name),
        title => match live.generic.named(title, name).filter(|it| wanted.generic.find(it).is_none()) {
            Some(it) => {
                wanted.generic.insert(it.clone());
                true
            }
            None => false,
        },
    }
}

/// Returns warnings about the queues and buses that a step names, but that will not exist. The cluster cannot tell,
/// because the same plan may create them. `wanted` must come from [`resolve`].
pub fn warnings(step: &ApplyStep, wanted: &Setup, home: Option<&Scope>) -> Vec<String> {
    let missing = |arn: &str, then: &str| {
        let (kind, name) = named(home, arn).filter(|_| stays_missing(wanted, home, arn))?;
        Some(format!("{kind} `{name}` is neither in the folder nor in the cluster: {then} until it is created"))
    };
    // Only a claim that names the service wins over a built-in resource.
    let claims = || wanted.connections.values().filter_map(|it| it.auth_parameters.aws.as_ref());
    let is_in_aws = |arn: &str| claims().any(|aws| !aws.services.is_empty() && aws.reaches(arn));
    match &step.thing {
        _ if step.action == StepAction::Delete => Vec::new(),
        StepResource::Target(_, _, target) => missing(target.arn(), "events for it become dead letters")
            .filter(|_| !is_in_aws(target.arn()))
            .into_iter()
            .chain(missing(target.dead_letters(), "the target's dead letters are stored on the bus"))
            .collect(),
        StepResource::Bus(bus) => bus
            .dead_letter_config
            .iter()
            .filter_map(|it| missing(&it.arn, "dead letters are stored on the bus"))
            .collect(),
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::{PlanOptions, plan};
    use crate::tests::{home, parsed};

    const LIVE: &str = "
EventBus:
  Name: b
  Description: shared
  KmsKeyIdentifier: k
  Tags: {a: b}
  Policy: {Statement: [{Sid: no, Effect: Deny, Principal: '*', Action: 'events:PutRule', Resource: '*'}]}
  Rules:
  - {Name: theirs, EventPattern: {source: [a]}, Targets: [{Id: t, Arn: 'SQS:q'}]}
Queues:
- {Name: q, RedrivePolicy: {DeadLetterTargetArn: 'SQS:dead', MaxReceiveCount: 2}}
- {Name: dead}
- {Name: unused}
Connections: [{Name: c, AuthParameters: {SigningSecrets: [{Env: A}]}}]
ApiDestinations: [{Name: d, ConnectionArn: 'EVENTS:connection/c/1-2', InvocationEndpoint: h, HttpMethod: PUT}]
Policies: [{PolicyName: p, PolicyDocument: {Statement: {Effect: Deny, Action: '*', Resource: '*'}}}]
Roles:
- RoleName: r
  AttachedPolicyArns: ['IAM:policy/p']
  AssumeRolePolicyDocument: {Statement: {Effect: Allow, Action: 'sts:AssumeRole', Principal: {Service: events.amazonaws.com}}}
";

    fn steps(folder: &str) -> String {
        let live = parsed(LIVE);
        let wanted = resolve(parsed(folder), &live, Some(&home()));
        let plan = plan(&wanted, &live, PlanOptions { prune: true, renew_secrets: true }).unwrap();
        let one = |it: &ApplyStep| format!("{:?} {} {}", it.action, it.thing.name(), it.changes.join(","));
        plan.steps.iter().map(|it| one(it).trim().to_owned()).collect::<Vec<_>>().join("; ")
    }

    #[test]
    fn what_a_folder_refers_to_is_neither_changed_nor_pruned() {
        let rule = |target: &str| {
            format!("Rules: [{{Name: r, EventPattern: {{source: [a]}}, Targets: [{{Id: t, {target}}}]}}]")
        };
        let hook = rule("Arn: 'EVENTS:api-destination/d', RoleArn: 'IAM:role/r'");
        for (folder, expected) in [
            ("EventBus: {Name: b, ReferenceOnly: true}".to_owned(), "Delete d; Delete c; Delete unused"),
            (
                format!("EventBus: {{Name: b, ReferenceOnly: true, {hook}}}\nRoles: []\nPolicies: []"),
                "Create b/r; Create b/r/t; Delete unused",
            ),
            (
                format!("EventBus: {{Name: new, ReferenceOnly: true, {}}}", rule("Arn: 'EVENTS:event-bus/b'")),
                "Create new; Create new/r; Create new/r/t; Delete d; Delete c; Delete unused",
            ),
            (
                // A queue of another account is another queue.
                format!("EventBus: {{Name: b, {}}}", rule("Arn: 'arn:aws:sqs:us-east-1:000000000002:q'")),
                "Update b Description,KmsKeyIdentifier,Tags; Create b/r; Create b/r/t; Delete b/theirs/t; \
                 Delete b/theirs; Delete d; Delete c; Delete q; Delete unused; Delete dead",
            ),
        ] {
            assert_eq!(steps(&folder), expected, "{folder}");
        }
    }

    #[test]
    fn a_new_rule_is_complete_before_another_is_narrowed_and_schedules_come_last() {
        let rule = |name: &str| {
            format!("{{Name: {name}, EventPattern: {{source: [{name}]}}, Targets: [{{Id: t, Arn: 'SQS:q'}}]}}")
        };
        let folder = format!(
            "EventBus: {{Name: b, ReferenceOnly: true, Rules: [{}, {}]}}\n\
             Schedules: [{{Name: s, GroupName: default, ScheduleExpression: 'rate(1 day)', Target: {{Arn: 'EVENTS:event-bus/b'}}}}]",
            rule("theirs"),
            rule("z")
        );
        let found = steps(&folder);
        assert!(
            found.starts_with("Create b/z; Create b/z/t; Update b/theirs EventPattern; Create default/s"),
            "{found}"
        );
    }

    #[test]
    fn an_assumed_reference_that_keeps_more_than_its_file_causes_a_warning() {
        let rules = "Rules: [{Name: theirs, EventPattern: {source: [a]}}]";
        for (bus, expected) in [
            ("Name: b".to_owned(), 1),
            (format!("Name: b, {rules}, Policy: ''"), 1),
            (format!("Name: b, {rules}"), 0),
            ("Name: b, ReferenceOnly: true".to_owned(), 0),
            ("Name: new".to_owned(), 0),
        ] {
            let folder = parsed(&format!("{}EventBus: {{{bus}}}", crate::IMPORT_HEADER));
            assert_eq!(assumption_warnings(&folder, &parsed(LIVE)).len(), expected, "{bus}");
        }
    }

    #[test]
    fn statements_are_added_to_the_policy_of_a_bus() {
        let policy = |statements: &str| format!(r#"{{"Statement":[{statements}]}}"#);
        let (a, other_a, b, plain) = (r#"{"Sid":"a"}"#, r#"{"A":1,"Sid":"a"}"#, r#"{"Sid":"b"}"#, r#"{"A":2}"#);
        for (stored, added, expected) in [
            (String::new(), policy(a), policy(a)),
            (policy(a), String::new(), policy(a)),
            (policy(a), policy(b), policy(&format!("{a},{b}"))),
            (policy(&format!("{a},{b}")), policy(other_a), policy(&format!("{other_a},{b}"))),
            (format!(r#"{{"Statement": {plain}}}"#), policy(plain), format!(r#"{{"Statement": {plain}}}"#)),
        ] {
            assert_eq!(merged(&stored, &added), expected);
        }
    }

    #[test]
    fn a_queue_that_is_in_neither_place_causes_a_warning() {
        for (target, expected) in [
            ("Arn: 'SQS:own'", ""),
            ("Arn: 'SQS:unused'", ""),
            ("Arn: 'arn:aws:sqs:us-east-1:000000000002:none'", ""),
            ("Arn: 'SQS:none'", "events for it become dead letters"),
            ("Arn: 'SQS:q', DeadLetterConfig: {Arn: 'SQS:none'}", "the target's dead letters are stored on the bus"),
        ] {
            let rules = format!("[{{Name: r, EventPattern: {{source: [a]}}, Targets: [{{Id: t, {target}}}]}}]");
            let folder = parsed(&format!("Queues: [{{Name: own}}]\nEventBus: {{Name: x, Rules: {rules}}}"));
            let wanted = resolve(folder, &parsed(LIVE), Some(&home()));
            let steps = plan(&wanted, &parsed(LIVE), PlanOptions::default()).unwrap().steps;
            let found = steps.iter().flat_map(|step| warnings(step, &wanted, Some(&home()))).collect::<String>();
            assert!(found.contains(expected) && found.is_empty() == expected.is_empty(), "{target}: {found}");
        }
    }
}
