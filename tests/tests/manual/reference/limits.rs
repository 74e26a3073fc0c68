//! The reference of limits: first those that users meet, then the integer constants of every `limits.rs`.

use std::collections::BTreeMap;

use anyhow::Context as _;
use bascule_model::limits::Quotas;
use bascule_tests::Outcome;
use syn::{BinOp, Expr, Item, ItemConst, Lit, Stmt, Type};

use super::markdown::{self, cell};
use crate::manual::pages;

const INTRODUCTION: &str = "# Limits\n\n## Common limits\n\nThe management account can change a \
    [quota](../operate/quotas.md). It can also limit the stored bytes and the events per second of each account.\n\n\
    | What | Limit |\n|---|---|\n";
const OTHERS: &str = "\nThe rest of this page lists the limits and intervals that are fixed in the programs. Those \
    that you can set for a node are [settings](configuration.md#limits).\nThe [calls](calls/README.md) and \
    [commands](commands/README.md) give the range of each field and flag. The limits of replays, move tasks, \
    findings, webhook sources, encryption keys and ordering keys are only in their calls.\n";
/// The limits that users meet. `{CRATE::NAME}` is a constant in that crate's `limits.rs`. `{quota::NAME}` is the
/// default of a quota.
const COMMON: &[(&str, &str)] = &[
    ("Size of an event, and of all events of one put", "below {model::PUT_EVENTS_LIMIT_BYTES}"),
    ("Events in one put", "{model::PUT_EVENTS_LIMIT_ENTRIES}"),
    ("Buses per account", "{quota::buses} (quota)"),
    ("Rules per bus", "{quota::rules} (quota)"),
    ("Targets per rule", "{quota::targets} (quota, up to {model::RULE_TARGETS_LIMIT_COUNT})"),
    ("Length of a rule's pattern", "{quota::pattern} characters (quota, up to {model::PATTERN_LIMIT_CHARS})"),
    ("Length of a target's constant input or template", "{model::INPUT_LIMIT_CHARS}"),
    ("Retries of a delivery", "{model::RETRY_ATTEMPTS_LIMIT_ATTEMPTS}"),
    ("Maximum event age of a target", "{model::EVENT_AGE_MIN_SECONDS} to {model::EVENT_AGE_LIMIT_SECONDS}"),
    ("Timeout of a call to a target", "{model::CALL_TIMEOUT_MIN_MS} to {model::CALL_TIMEOUT_LIMIT_MS}"),
    ("Connections per account", "{quota::connections} (quota)"),
    ("API destinations per account", "{quota::destinations} (quota)"),
    ("Queues per account", "{quota::queues} (quota)"),
    ("Size of a queue message", "{queues::MESSAGE_LIMIT_BYTES}"),
    (
        "Retention of a queue",
        "{model::RETENTION_MIN_SECONDS} to {model::RETENTION_LIMIT_SECONDS}, \
         by default {model::RETENTION_DEFAULT_SECONDS}",
    ),
    ("Visibility timeout", "{model::VISIBILITY_LIMIT_SECONDS}, by default {model::VISIBILITY_DEFAULT_SECONDS}"),
    ("Delay of a queue message", "{model::MESSAGE_DELAY_LIMIT_SECONDS}"),
    (
        "Schedules per account",
        "{model::ACCOUNT_SCHEDULES_LIMIT_COUNT}, together {model::ACCOUNT_SCHEDULES_LIMIT_BYTES}",
    ),
    ("Schedule groups per account", "{model::ACCOUNT_SCHEDULE_GROUPS_LIMIT_COUNT}"),
    ("Size of a schedule's input", "{model::SCHEDULE_INPUT_LIMIT_BYTES}, or half of that for a universal target"),
    ("Pipes per account", "{pipes::ACCOUNT_PIPES_LIMIT_COUNT}"),
    ("Archives per account", "{model::ACCOUNT_ARCHIVES_LIMIT_COUNT}"),
    ("Name of a bus", "{model::BUS_NAME_LIMIT_CHARS}"),
    ("Name of a rule, target, connection or API destination", "{model::NAME_LIMIT_CHARS}"),
    ("Name of a queue", "{model::QUEUE_NAME_LIMIT_CHARS}"),
    ("Tags per resource", "{model::TAGS_LIMIT_COUNT}"),
    ("Users per account", "{model::ACCOUNT_USERS_LIMIT_COUNT}"),
    ("Roles per account", "{model::ACCOUNT_ROLES_LIMIT_COUNT}"),
    ("Policy of a bus or queue", "{model::RESOURCE_POLICY_LIMIT_CHARS}"),
    ("Managed policy", "{model::MANAGED_LIMIT_CHARS}, not counting whitespace"),
    ("Managed policies per user or role", "{model::PRINCIPAL_ATTACHED_LIMIT_COUNT}"),
    ("Accounts per cluster", "{model::ORGANIZATION_ACCOUNTS_LIMIT_COUNT}"),
    ("Nodes per cluster", "{model::CLUSTER_NODES_LIMIT_COUNT}"),
];
/// The crates that users look for first, and their titles.
const FIRST: [(&str, &str); 2] = [("model", "Resources"), ("api", "Requests")];
const SIZES: [(u128, &str); 5] = [(1 << 40, "TiB"), (1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB"), (1, "bytes")];
const TIMES: [(u128, &str); 5] =
    [(86_400_000, "days"), (3_600_000, "hours"), (60_000, "minutes"), (1_000, "seconds"), (1, "ms")];

struct File {
    path: String,
    source: String,
    constants: Vec<ItemConst>,
}

fn evaluate(expression: &Expr, own: &File, all: &[File]) -> Option<u128> {
    match expression {
        Expr::Lit(syn::ExprLit { lit: Lit::Int(number), .. }) => number.base10_parse().ok(),
        Expr::Paren(inner) => evaluate(&inner.expr, own, all),
        Expr::Cast(inner) => evaluate(&inner.expr, own, all),
        Expr::MethodCall(call) if call.method == "unsigned_abs" => evaluate(&call.receiver, own, all),
        // `if cfg!(test) { … } else { … }`
        Expr::If(choice) => evaluate(&choice.else_branch.as_ref()?.1, own, all),
        Expr::Block(block) => match block.block.stmts.as_slice() {
            [Stmt::Expr(inner, None)] => evaluate(inner, own, all),
            _ => None,
        },
        Expr::Binary(binary) => {
            let (left, right) = (evaluate(&binary.left, own, all)?, evaluate(&binary.right, own, all)?);
            match binary.op {
                BinOp::Add(_) => left.checked_add(right),
                BinOp::Sub(_) => left.checked_sub(right),
                BinOp::Mul(_) => left.checked_mul(right),
                BinOp::Div(_) => left.checked_div(right),
                BinOp::Shl(_) => left.checked_shl(right.try_into().ok()?),
                _ => None,
            }
        }
        Expr::Path(path) if path.path.segments.first()?.ident == "i32" => i32::MAX.try_into().ok(),
        Expr::Path(path) => resolve(&path.path, own, all),
        _ => None,
    }
}

/// The value of a constant in the main `limits.rs` of the crate that the path or an import names, or in this file.
fn resolve(path: &syn::Path, own: &File, all: &[File]) -> Option<u128> {
    let (first, name) = (path.segments.first()?.ident.to_string(), path.segments.last()?.ident.to_string());
    let mut imports =
        own.source.split("\nuse bascule_").skip(1).filter_map(|rest| rest.split_once(';')?.0.split_once("::"));
    let imports_name = |names: &str| names.split(|c: char| !c.is_alphanumeric() && c != '_').any(|it| it == name);
    let other = first.strip_prefix("bascule_").or_else(|| Some(imports.find(|(_, names)| imports_name(names))?.0));
    let main_file = |folder: &str| all.iter().find(|it| it.path.ends_with(&format!("{folder}/src/limits.rs")));
    let file = match other {
        Some(other) => main_file(&format!("/{}", other.replace('_', "-")))?,
        None if first == "crate" => main_file(own.path.split_once("/src/")?.0)?,
        None => own,
    };
    evaluate(&file.constants.iter().find(|constant| constant.ident == name)?.expr, file, all)
}

fn with_commas(number: u128) -> String {
    if number < 1_000 { number.to_string() } else { format!("{},{:03}", with_commas(number / 1_000), number % 1_000) }
}

/// The last word of a constant's name is its unit.
fn with_unit(name: &str, value: u128) -> String {
    let largest = |value: u128, units: &[(u128, &'static str)]| {
        let fits = units.iter().find(|(size, _)| value >= *size && value.is_multiple_of(*size)).or(units.last());
        fits.map_or((value, ""), |(size, unit)| (value / size, *unit))
    };
    if name.ends_with("_BITS") {
        return format!("{value:#o}");
    }
    let word = name.rsplit('_').next().unwrap_or_default().to_lowercase();
    let (value, unit) = match word.as_str() {
        "bytes" if value.is_multiple_of(1_000) && value.trailing_zeros() < 20 => (value, "bytes"),
        "bytes" => largest(value, &SIZES),
        "ms" => largest(value, &TIMES),
        "seconds" if value > 0 => largest(value * 1_000, &TIMES),
        "chars" => (value, "characters"),
        "mib" => (value, "MiB"),
        "percent" => (value, "%"),
        "entries" if value == 1 => (value, "entry"),
        other if other.ends_with('s') => (value, other),
        _ => (value, ""),
    };
    let unit = if value == 1 && unit != "ms" { unit.trim_end_matches('s') } else { unit };
    format!("{} {unit}", with_commas(value)).trim_end().to_owned()
}

fn comment_of(constant: &ItemConst) -> String {
    let lines = constant.attrs.iter().filter_map(|it| match &it.meta.require_name_value().ok()?.value {
        Expr::Lit(syn::ExprLit { lit: Lit::Str(line), .. }) => Some(line.value()),
        _ => None,
    });
    cell(&lines.collect::<Vec<_>>().join(" "))
}

fn is_integer(constant: &ItemConst) -> bool {
    let names = ["u8", "u16", "u32", "u64", "u128", "usize", "i32", "i64"];
    matches!(&*constant.ty, Type::Path(it) if names.iter().any(|name| it.path.is_ident(name)))
}

fn files() -> Outcome<Vec<File>> {
    let mut all = Vec::new();
    for (path, source) in pages::files("crates", "/limits.rs")? {
        let items = syn::parse_file(&source).with_context(|| path.clone())?.items.into_iter();
        let constants = items.filter_map(|item| if let Item::Const(constant) = item { Some(constant) } else { None });
        all.push(File { path, source, constants: constants.filter(is_integer).collect() });
    }
    Ok(all)
}

fn default_quota(name: &str) -> Option<u32> {
    let quotas = Quotas::default();
    match name {
        "buses" => Some(quotas.account_buses),
        "rules" => Some(quotas.bus_rules),
        "targets" => Some(quotas.rule_targets),
        "pattern" => Some(quotas.pattern_chars),
        "connections" => Some(quotas.account_connections),
        "destinations" => Some(quotas.account_destinations),
        "queues" => Some(quotas.account_queues),
        _ => None,
    }
}

/// The value of a placeholder in [`COMMON`].
fn value_of(placeholder: &str, all: &[File]) -> Option<String> {
    let (folder, name) = placeholder.split_once("::")?;
    if folder == "quota" {
        return Some(with_commas(u128::from(default_quota(name)?)));
    }
    let file = all.iter().find(|it| it.path.ends_with(&format!("/{folder}/src/limits.rs")))?;
    let constant = file.constants.iter().find(|constant| constant.ident == name)?;
    Some(with_unit(name, evaluate(&constant.expr, file, all)?))
}

/// The start of the page, with the table of common limits.
fn opening(all: &[File]) -> Outcome<String> {
    let mut text = INTRODUCTION.to_owned();
    for (what, template) in COMMON {
        let mut limit = (*template).to_owned();
        for placeholder in template.split(['{', '}']).skip(1).step_by(2) {
            let value = value_of(placeholder, all);
            let value =
                value.with_context(|| format!("the common limits name `{placeholder}`, which does not exist"))?;
            limit = limit.replace(&format!("{{{placeholder}}}"), &value);
        }
        text += &format!("| {what} | {limit} |\n");
    }
    Ok(text + OTHERS)
}

pub fn page() -> Outcome<String> {
    let (all, mut sections) = (files()?, BTreeMap::new());
    for file @ File { path, constants, .. } in all.iter().filter(|file| !file.constants.is_empty()) {
        let folders = path.split('/').filter(|part| !["crates", "features", "src", "limits.rs"].contains(part));
        let name = folders.collect::<Vec<_>>().join(": ");
        let first = FIRST.iter().position(|(first, _)| *first == name);
        let title = first.map_or_else(|| markdown::title(&name), |at| FIRST[at].1.to_owned());
        let mut section = format!("\n## {title}\n\nFrom `{path}`.\n\n| Limit | Value |\n|---|---|\n");
        for constant in constants {
            let (name, comment) = (constant.ident.to_string(), comment_of(constant));
            let value = evaluate(&constant.expr, file, &all);
            let value = value.with_context(|| format!("{path}: cannot compute {name} for the reference"))?;
            anyhow::ensure!(!comment.is_empty(), "{path}: {name} needs a comment for the reference");
            section += &format!("| {comment} | {} |\n", with_unit(&name, value));
        }
        sections.insert((first.unwrap_or(FIRST.len()), !path.contains("/features/"), title), section);
    }
    Ok(sections.into_values().fold(opening(&all)?, |page, section| page + &section))
}

#[test]
fn values_are_computed_and_shown_in_their_unit() -> Outcome {
    let own =
        File { path: String::new(), source: String::new(), constants: vec![syn::parse_str("const A: u32 = 3;")?] };
    for (name, source, expected) in [
        ("B_BYTES", "A * 1_024 * 1_024", "3 MiB"),
        ("B_BYTES", "256_000", "256,000 bytes"),
        ("B_BYTES", "(1 << 10) + 1", "1,025 bytes"),
        ("B_MS", "60_000 / A as u64", "20 seconds"),
        ("B_MS", "if cfg!(test) { 1 } else { 1_500 }", "1,500 ms"),
        ("B_SECONDS", "86_400", "1 day"),
        ("B_COUNT", "1_000_000 - A", "999,997"),
    ] {
        let value = evaluate(&syn::parse_str(source)?, &own, &[]).context(source)?;
        assert_eq!(with_unit(name, value), expected);
    }
    Ok(())
}
