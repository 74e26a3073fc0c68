//! Reads a role's trust policy from a file, or generates one that lets rules assume the role.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::{ArgGroup, Args};
use serde::Serialize;

use bascule_cli_io::error::Error;
use bascule_cli_io::inputs::Inputs;
use bascule_model::arn::Arn;
use bascule_model::name::AccountId;

/// The service principal that assumes roles on behalf of rules.
const EVENTS: &str = "events.amazonaws.com";

/// Where the trust policy comes from.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("who").required(true).args(["trust", "for_rules"]))]
pub struct TrustArgs {
    /// The trust policy: JSON, a file, or `-` for stdin
    #[arg(long, value_name = "FILE")]
    trust: Option<PathBuf>,
    /// Generate a trust policy that lets rules (`events.amazonaws.com`) assume the role. Use `--rule` or
    /// `--source-account` to restrict which rules
    ///
    /// These options add `aws:SourceArn` and `aws:SourceAccount` conditions. Your account is not filled in
    /// automatically: if you pass neither option, the policy does not exclude rules of other accounts.
    #[arg(long)]
    for_rules: bool,
    /// The rule that may assume the role, as `BUS/RULE` unless it is on the default bus, with `*` and `?` as wildcards;
    /// also sets the source account
    #[arg(long, value_name = "RULE|ARN", requires = "for_rules", conflicts_with = "trust")]
    rule: Option<String>,
    /// The account whose rules may assume the role [default: the account in --rule, otherwise unrestricted]
    #[arg(long, value_name = "ACCOUNT|ID", requires = "for_rules", conflicts_with = "trust")]
    source_account: Option<String>,
}

impl TrustArgs {
    /// The trust policy as JSON text.
    ///
    /// # Errors
    /// Fails if the file is unreadable or an argument is invalid.
    pub fn document(&self, inputs: &mut Inputs) -> Result<String, Error> {
        match &self.trust {
            Some(path) => inputs.policy("--trust", path),
            None => for_rules(self.rule.as_deref(), self.source_account.as_deref()),
        }
    }
}

/// The trust policy that lets rules assume a role.
fn for_rules(rule: Option<&str>, account: Option<&str>) -> Result<String, Error> {
    let given = account.map(|text| {
        let problem = || format!("`{text}` is not a valid account id: expected 12 digits");
        AccountId::parse(text).map_err(|_| Error::Argument { flag: "--source-account", problem: problem() })
    });
    let given = given.transpose()?;
    let of_rule = rule.map(account_of).transpose()?;
    if let (Some(given), Some(of_rule)) = (given, of_rule)
        && given != of_rule
    {
        let problem =
            format!("`{given}` differs from the account in `--rule` (`{of_rule}`), so no rule could assume the role");
        return Err(Error::Argument { flag: "--source-account", problem });
    }
    let mut condition = BTreeMap::new();
    if let Some(account) = given.or(of_rule) {
        condition.insert("StringEquals", BTreeMap::from([("aws:SourceAccount", account.to_string())]));
    }
    if let Some(rule) = rule {
        condition.insert("ArnLike", BTreeMap::from([("aws:SourceArn", rule.to_owned())]));
    }
    let principal = BTreeMap::from([("Service", EVENTS)]);
    let statement = TrustStatement { effect: "Allow", principal, action: "sts:AssumeRole", condition };
    let document = TrustDocument { version: "2012-10-17", statement: [statement] };
    serde_json::to_string(&document).map_err(|error| Error::Output(error.into()))
}

/// A trust policy, with its fields in the conventional order.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct TrustDocument<'a> {
    version: &'static str,
    statement: [TrustStatement<'a>; 1],
}

/// A trust policy statement.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct TrustStatement<'a> {
    effect: &'static str,
    principal: BTreeMap<&'a str, &'a str>,
    action: &'static str,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    condition: BTreeMap<&'a str, BTreeMap<&'a str, String>>,
}

/// The account of a rule's ARN.
fn account_of(rule: &str) -> Result<AccountId, Error> {
    let arn =
        Arn::parse("Rule", rule).ok().filter(|arn| arn.service() == "events" && arn.resource().starts_with("rule/"));
    // Reject `$`, which could be expanded as a policy variable.
    let account = arn.filter(|arn| !arn.resource().contains('$')).and_then(|arn| arn.account());
    account.ok_or_else(|| {
        let problem = format!("`{rule}` is not a rule ARN: expected `arn:aws:events:REGION:ACCOUNT:rule/BUS/NAME`");
        Error::Argument { flag: "--rule", problem }
    })
}

#[cfg(test)]
mod tests {
    use bascule_policy::{DocumentKind, Policy};

    use super::*;

    #[test]
    fn rule_trust_policy_includes_the_known_source_conditions() {
        let rule = "arn:aws:events:eu-central-1:000000000001:rule/orders/paid";
        let account = r#"{"StringEquals":{"aws:SourceAccount":"000000000001"}}"#;
        let both = format!(
            r#"{{"ArnLike":{{"aws:SourceArn":"{rule}"}},"StringEquals":{{"aws:SourceAccount":"000000000001"}}}}"#
        );
        let rows = [
            (None, None, Ok("null".to_owned())),
            (None, Some("000000000001"), Ok(account.to_owned())),
            (Some(rule), None, Ok(both.clone())),
            (Some(rule), Some("000000000001"), Ok(both)),
            (None, Some("1"), Err("`--source-account`: `1` is not a valid account id: expected 12 digits")),
            (
                Some(rule),
                Some("000000000002"),
                Err("`--source-account`: `000000000002` differs from the account in `--rule` \
                     (`000000000001`), so no rule could assume the role"),
            ),
            (
                Some("paid"),
                None,
                Err("`--rule`: `paid` is not a rule ARN: expected `arn:aws:events:REGION:ACCOUNT:rule/BUS/NAME`"),
            ),
        ];
        for (rule, account, expected) in rows {
            let made = for_rules(rule, account);
            match (made, expected) {
                (Ok(text), Ok(condition)) => {
                    Policy::parse(DocumentKind::Trust, "", &text).unwrap();
                    let read: serde_json::Value = serde_json::from_str(&text).unwrap();
                    assert_eq!(read["Statement"][0]["Condition"].to_string(), condition);
                    assert!(text.starts_with("{\"Version\":"), "{text}");
                    assert_eq!(read["Statement"][0]["Principal"]["Service"], EVENTS);
                }
                (Err(error), Err(expected)) => assert_eq!(error.to_string(), expected),
                (made, expected) => panic!("{made:?} {expected:?}"),
            }
        }
        for other in
            ["arn:aws:sqs:eu-central-1:000000000001:q", "arn:aws:events:eu-central-1:000000000001:rule/${aws:x}"]
        {
            assert!(for_rules(Some(other), None).is_err(), "{other}");
        }
    }
}
