//! The reference of actions, condition keys and built-in policies.

use std::collections::{BTreeMap, BTreeSet};

use bascule_policy::catalog::{self, ACTIONS, KEYS, Operation, ResourceType};
use bascule_tests::Outcome;
use bascule_view::builtin_policies;

use super::markdown::text;

const INTRODUCTION: &str = "# Permissions\n\nThe actions and condition keys that policies can name, and the built-in \
    policies. [Authorization](../security/authorization.md) explains how policies decide a call.\n\n## Actions\n\n\
    Each resource is an ARN without its start, `arn:aws:`. Words in capitals are placeholders. An action without a call \
    is needed by a target, or by a [call](calls/README.md) beside its main action.\n";

fn arns(resource: &ResourceType) -> impl Iterator<Item = String> {
    resource.forms.iter().map(|form| format!("`{}:{form}`", resource.head))
}

fn actions() -> String {
    let mut services = BTreeMap::<&str, BTreeMap<&str, BTreeSet<String>>>::new();
    for group in ACTIONS.iter() {
        for name in &group.names {
            let resources = services.entry(group.service).or_default().entry(name).or_default();
            resources.extend(group.on.iter().flat_map(|resource| arns(resource)));
        }
    }
    let mut page = String::new();
    for (service, actions) in services {
        page += &format!("\n### {service}\n\n| Action | Resources | Calls |\n|---|---|---|\n");
        for (name, resources) in actions {
            let action = format!("{service}:{name}");
            let calls = Operation::ALL.iter().filter(|it| it.action() == action).map(|it| it.name().to_owned());
            let part = catalog::broader_action(&action).map(|broader| format!("a part of `{broader}`"));
            let resources = if resources.is_empty() { "`*`".to_owned() } else { Vec::from_iter(resources).join(", ") };
            page += &format!("| `{action}` | {resources} | {} |\n", Vec::from_iter(calls.chain(part)).join(", "));
        }
    }
    page
}

pub fn page() -> Outcome<String> {
    let mut page = format!(
        "{INTRODUCTION}{}\n## Condition keys\n\nDerived from the caller and the resource: `{}`.\n\n\
         Only in some requests: `{}`.\n\n## Built-in policies\n",
        actions(),
        catalog::keys_of_every_request().collect::<Vec<_>>().join("`, `"),
        KEYS.join("`, `"),
    );
    for policy in builtin_policies::all() {
        let document = serde_json::to_string_pretty(&serde_json::from_str::<serde_json::Value>(policy.document)?)?;
        page += &format!("\n### {}\n\n{}\n\n```json\n{document}\n```\n", policy.name, text(policy.description));
    }
    Ok(page)
}
