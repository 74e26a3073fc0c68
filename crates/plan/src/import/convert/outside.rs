//! Adds the connections that the targets in AWS need: one for each AWS account and region.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use bascule_model::arn::Arn;
use bascule_policy::analysis::USE_CONNECTION;

use crate::catalog::{pipes, schedules};
use crate::import::convert::{Converter, connections};
use crate::import::resource::{Converted, MAPPING, PIPE, RULE, SCHEDULE, invalid};
use crate::import::{INVENTED_ACCOUNT, ImportOptions};

/// With more rules, a list of their ARNs could exceed the size of a policy.
const LISTED_RULES_LIMIT_COUNT: usize = 25;

/// The rules, schedules and pipes that have targets in one AWS account and region.
#[derive(Default)]
struct Users {
    /// Each as `BUS/RULE`, `GROUP/SCHEDULE` or `PIPE`.
    all: BTreeSet<String>,
    /// The ARNs of those that have such a target without a role.
    without_role: BTreeSet<String>,
}

fn users(converter: &Converter<'_>) -> BTreeMap<(String, String), Users> {
    let home = &converter.relocation.destination;
    let start = format!("arn:{}:events:{}:{}:rule/", home.partition(), home.region(), home.account());
    let mut found = BTreeMap::<_, Users>::new();
    for (bus, rule) in converter.setup.buses.values().flat_map(|bus| bus.rules.iter().map(move |rule| (bus, rule))) {
        for target in rule.targets.iter().filter(|target| converter.relocation.stays_in_aws(&target.arn)) {
            let Some(scope) = Arn::parse("Arn", &target.arn).ok().and_then(|arn| arn.scope()) else { continue };
            let users = found.entry((scope.account().to_string(), scope.region().to_owned())).or_default();
            let path = format!("{}/{}", bus.name, rule.name);
            if target.role_arn.is_empty() && rule.role_arn.is_empty() {
                users.without_role.insert(format!("{start}{}", path.strip_prefix("default/").unwrap_or(&path)));
            }
            users.all.insert(path);
        }
    }
    let generic = &converter.setup.generic;
    for user in generic.of(&schedules::SCHEDULE).chain(generic.of(&pipes::PIPE)) {
        let outside = user.references().filter(|arn| converter.relocation.stays_in_aws(arn));
        for scope in outside.filter_map(|arn| Arn::parse("Arn", arn).ok()?.scope()) {
            let users = found.entry((scope.account().to_string(), scope.region().to_owned())).or_default();
            users.all.insert(user.name.clone());
        }
    }
    found
}

pub(super) fn add_connections(converter: &mut Converter<'_>, options: &ImportOptions) -> Converted<()> {
    for ((account, region), users) in users(converter) {
        let name = format!("aws-{account}-{region}");
        let origin = users.all.iter().find_map(|user| {
            [RULE, SCHEDULE, PIPE, MAPPING]
                .into_iter()
                .find_map(|kind| converter.defined.get(&(kind.to_owned(), user.clone())))
        });
        converter.origin = origin.cloned().unwrap_or_default();
        converter.subject.clone_from(&name);
        let relocation = converter.relocation;
        if options.invents_arns && account == INVENTED_ACCOUNT {
            converter.note("targets in the account 000000000000 work only in the emulator, which records their events");
            continue;
        }
        let is_assumed = (options.source_account.is_none() && account == relocation.destination.account().to_string())
            || (options.source_region.is_none() && region != relocation.source_region);
        if is_assumed {
            converter.note(format!(
                "targets are expected in the AWS account {account} and the region {region}; if that is wrong, give the \
                 stack's own with --source-account and --source-region"
            ));
        }
        let Some(key_id) = &options.aws_access_key_id else {
            converter.note(format!(
                "targets that stay in AWS need a connection for the account {account} and the region {region}, except \
                 in the emulator; add --aws-access-key-id to write it"
            ));
            continue;
        };
        if converter.setup.connections.contains_key(&name) {
            return invalid("the input has a connection of this name; rename it");
        }
        let key = json!({"AccessKeyId": key_id, "SecretAccessKey": connections::secret()});
        let endpoint = options.aws_endpoint.as_deref().unwrap_or_default();
        let aws = json!({"AccountId": account, "Region": region, "Endpoint": endpoint, "AccessKey": key});
        let policy = policy(converter, &name, users.without_role);
        converter.add(&json!({"Connections": [{"Name": name, "AuthParameters": {"Aws": aws}, "Policy": policy}]}))?;
        converter.note("this connection was added for the targets that stay in AWS; allow its key to invoke them");
    }
    Ok(())
}

/// In AWS, the target's own policy admits a rule without a role. Here the connection's policy does.
fn policy(converter: &mut Converter<'_>, name: &str, mut rules: BTreeSet<String>) -> Value {
    let home = &converter.relocation.destination;
    let start = format!("arn:{}:events:{}:{}", home.partition(), home.region(), home.account());
    if rules.is_empty() {
        return Value::Null;
    }
    if rules.len() > LISTED_RULES_LIMIT_COUNT {
        converter.note("too many rules use it to be listed, so its policy admits all rules of the account");
        rules = BTreeSet::from([format!("{start}:rule/*")]);
    }
    let statement = json!({
        "Effect": "Allow",
        "Principal": {"Service": "events.amazonaws.com"},
        "Action": USE_CONNECTION,
        "Resource": format!("{start}:connection/{name}"),
        "Condition": {"ArnLike": {"aws:SourceArn": rules}},
    });
    json!(json!({"Version": "2012-10-17", "Statement": [statement]}).to_string())
}
