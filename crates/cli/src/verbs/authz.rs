//! `bascule authz`: explain, simulate.
//!
//! In: a user or role, actions, resources, condition keys and draft policies.
//! Out: the cluster's decisions with every statement evaluated; the exit code says whether all actions are allowed.
//! Never: evaluates policies locally or changes anything.

use std::path::PathBuf;

use clap::Args;

use bascule_api::iam::v1::{
    ContextEntry, EvaluationResult, PolicyDecision, SimulatePrincipalPolicyRequest, SimulatePrincipalPolicyResponse,
};
use bascule_cli_io::client::ApiClient;
use bascule_cli_io::error::Error;
use bascule_cli_io::explain::Exit;
use bascule_cli_io::output::{CommandOutput, OutputBlock, authorization};

use crate::verbs::resource::commands;
use crate::verbs::{CliContext, CliOutcome, ReadArgs};

/// The text shown after the help.
const AFTER_HELP: &str = "Exit codes: 0 all actions are allowed; 1 an action is denied; see `bascule --help` for the others. The \
     cluster supplies the condition keys for principal, resource and time; set other keys with `--key`. You can \
     also check another account's principal against your own resources: the result shows your resources' \
     statements and whether the other account allows the action.";

commands! {
    ctx;
    /// Explain why an action is allowed or denied, statement by statement
    #[command(after_help = AFTER_HELP)]
    Explain(it: Explain) => explain(it, ctx).await;
    /// Check several actions against several resources, optionally with draft policies
    #[command(after_help = AFTER_HELP)]
    Simulate(it: Simulate) => simulate(it, ctx).await;
}

/// The decision to explain.
#[derive(Debug, Args)]
pub struct Explain {
    /// A user or role, or the ARN of a role session
    #[arg(value_name = "USER|ROLE|ARN")]
    principal: String,
    /// Action, such as `events:PutEvents`
    action: String,
    /// The resource, as `NAME` or `KIND/NAME`, such as `bus/orders` [default: *]
    #[arg(value_name = "RESOURCE|ARN")]
    resource: Option<String>,
    /// Condition key with comma-separated values (write `\,` for a literal comma); may be repeated
    #[arg(long = "key", value_name = "KEY=VALUE")]
    keys: Vec<String>,
    #[command(flatten)]
    reading: ReadArgs,
}

/// The decisions to make.
#[derive(Debug, Args)]
pub struct Simulate {
    /// A user or role, or the ARN of a role session
    #[arg(value_name = "USER|ROLE|ARN")]
    principal: String,
    /// Action, such as `events:PutEvents`; may be repeated
    #[arg(long = "action", value_name = "ACTION", required = true)]
    actions: Vec<String>,
    /// A resource to check each action against, as `NAME` or `KIND/NAME`; may be repeated [default: *]
    #[arg(long = "resource", value_name = "RESOURCE|ARN")]
    resources: Vec<String>,
    /// Condition key with comma-separated values (write `\,` for a literal comma); may be repeated
    #[arg(long = "key", value_name = "KEY=VALUE[,VALUE]")]
    keys: Vec<String>,
    /// A draft identity policy: JSON, a file, or `-` for stdin. The policy is evaluated as if it were attached to the
    /// principal; may be repeated
    #[arg(long = "policy", value_name = "FILE")]
    policies: Vec<PathBuf>,
    #[command(flatten)]
    reading: ReadArgs,
}

async fn explain(it: Explain, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let (principal, context_entries) = (PrincipalArg::new(it.principal), entries(&it.keys)?);
    let client = ctx.connector.connect().await?;
    let request = SimulatePrincipalPolicyRequest {
        policy_source_arn: principal.arn.clone(),
        action_names: vec![it.action],
        resource_arns: it.resource.into_iter().collect(),
        context_entries: context_entries.clone(),
        policy_input_list: Vec::new(),
        allow_stale: it.reading.allow_stale,
    };
    let response = run_simulation(&client, request).await?;
    let exit = verdict(&response.results);
    let lacks = || Error::MissingResponseField { operation: "SimulatePrincipalPolicy", field: "results" };
    let result = response.results.first().ok_or_else(lacks)?;
    Ok(CliOutcome {
        exit,
        ..CliOutcome::done(principal.with_session_note(authorization::one(
            result,
            &context_entries,
            response.control_index,
        )))
    })
}

async fn simulate(it: Simulate, ctx: &mut CliContext) -> Result<CliOutcome, Error> {
    let (principal, context_entries) = (PrincipalArg::new(it.principal), entries(&it.keys)?);
    let inputs = &mut ctx.inputs;
    let policies = it.policies.iter().map(|path| inputs.policy("--policy", path));
    let policy_input_list = policies.collect::<Result<_, _>>()?;
    let client = ctx.connector.connect().await?;
    let request = SimulatePrincipalPolicyRequest {
        policy_source_arn: principal.arn.clone(),
        action_names: it.actions,
        resource_arns: it.resources,
        context_entries,
        policy_input_list,
        allow_stale: it.reading.allow_stale,
    };
    let response = run_simulation(&client, request).await?;
    let exit = verdict(&response.results);
    Ok(CliOutcome {
        exit,
        ..CliOutcome::done(principal.with_session_note(authorization::many(&response.results, response.control_index)))
    })
}

/// Runs the simulation and rejects an incomplete response, since a missing decision would count as allowed.
async fn run_simulation(
    client: &ApiClient,
    request: SimulatePrincipalPolicyRequest,
) -> Result<SimulatePrincipalPolicyResponse, Error> {
    let count = request.action_names.len() * request.resource_arns.len().max(1);
    let response = client.read(request).await?;
    let lacks = |field| Error::MissingResponseField { operation: "SimulatePrincipalPolicy", field };
    if response.results.len() != count {
        return Err(lacks("results"));
    }
    match response.results.iter().any(|it| it.decision() == PolicyDecision::Unspecified) {
        true => Err(lacks("decision")),
        false => Ok(response),
    }
}

fn verdict(results: &[EvaluationResult]) -> Exit {
    match results.iter().all(|it| it.decision() == PolicyDecision::Allowed) {
        true => Exit::Done,
        false => Exit::Negative,
    }
}

/// The principal whose access is checked.
#[derive(Debug, PartialEq, Eq)]
struct PrincipalArg {
    /// The ARN of a user or role.
    arn: String,
    /// The session's ARN, if the role was given by one of its sessions.
    session: Option<String>,
}

impl PrincipalArg {
    fn new(arn: String) -> Self {
        match role_of(&arn) {
            Some(role) => Self { arn: role, session: Some(arn) },
            None => Self { arn, session: None },
        }
    }

    /// If the principal is a session, adds a note that its role was evaluated instead. The session's own result may
    /// differ.
    fn with_session_note(&self, mut view: CommandOutput) -> CommandOutput {
        if let Some(session) = &self.session {
            let text =
                format!("this result is for the role; the session policy and tags of `{session}` were not evaluated");
            view.add(OutputBlock::Line(text));
        }
        view
    }
}

/// Derives a role's ARN from a session's ARN. Denials name sessions, but simulations need roles. Session ARNs omit the
/// role's path, so the result is correct only for roles without one.
fn role_of(session: &str) -> Option<String> {
    let parts: Vec<&str> = session.splitn(6, ':').collect();
    let ["arn", partition, "sts", "", account, resource] = parts[..] else { return None };
    let (role, _) = resource.strip_prefix("assumed-role/")?.split_once('/')?;
    Some(format!("arn:{partition}:iam::{account}:role/{role}"))
}

/// Parses condition keys in order, merging the values of repeated keys.
fn entries(pairs: &[String]) -> Result<Vec<ContextEntry>, Error> {
    let mut entries: Vec<ContextEntry> = Vec::new();
    for pair in pairs {
        let Some((key, values)) = pair.split_once('=').filter(|(key, _)| !key.is_empty()) else {
            return Err(Error::Argument { flag: "--key", problem: "expected `KEY=VALUE[,VALUE]`".to_owned() });
        };
        let values = split_values(values);
        // Key names are case-insensitive.
        match entries.iter_mut().find(|entry| entry.key.eq_ignore_ascii_case(key)) {
            Some(entry) => entry.values.extend(values),
            None => entries.push(ContextEntry { key: key.to_owned(), values }),
        }
    }
    Ok(entries)
}

/// Splits on unescaped commas.
fn split_values(text: &str) -> Vec<String> {
    let mut values = vec![String::new()];
    let mut chars = text.chars().peekable();
    while let Some(c) = chars.next() {
        match (c, values.last_mut()) {
            ('\\', Some(last)) if chars.next_if_eq(&',').is_some() => last.push(','),
            (',', _) => values.push(String::new()),
            (c, Some(last)) => last.push(c),
            (_, None) => {}
        }
    }
    values
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_stands_for_its_role() {
        for (text, role) in [
            ("arn:aws:iam::000000000001:user/a/b", None),
            ("arn:aws:sts::000000000001:assumed-role/r/s", Some("arn:aws:iam::000000000001:role/r")),
            ("arn:aws:sts::000000000001:assumed-role/r", None),
        ] {
            let expected =
                PrincipalArg { arn: role.unwrap_or(text).to_owned(), session: role.map(|_| text.to_owned()) };
            assert_eq!(PrincipalArg::new(text.to_owned()), expected);
        }
    }

    #[test]
    fn keys_have_values() {
        type Row<'a> = (&'a [&'a str], Option<&'a [(&'a str, &'a [&'a str])]>);
        let rows: [Row<'_>; 8] = [
            (&[], Some(&[])),
            (&["a=b"], Some(&[("a", &["b"])])),
            (&["a=b=c"], Some(&[("a", &["b=c"])])),
            (&["a=b,c", "d=", "A=e"], Some(&[("a", &["b", "c", "e"]), ("d", &[""])])),
            (&[r"a=b\,c,d\e\"], Some(&[("a", &["b,c", r"d\e\"])])),
            (&["a=,"], Some(&[("a", &["", ""])])),
            (&["a"], None),
            (&["=b"], None),
        ];
        for (pairs, expected) in rows {
            let pairs: Vec<String> = pairs.iter().map(|pair| (*pair).to_owned()).collect();
            let read = entries(&pairs).ok();
            let wanted = expected.map(|all| {
                let entry = |(key, values): &(&str, &[&str])| ContextEntry {
                    key: (*key).to_owned(),
                    values: values.iter().map(|value| (*value).to_owned()).collect(),
                };
                all.iter().map(entry).collect::<Vec<_>>()
            });
            assert_eq!(read, wanted, "{pairs:?}");
        }
    }
}
