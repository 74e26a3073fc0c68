//! Reads a connection's resource policy, or generates one that lets rules without a role use the connection.

use clap::Args;
use serde_json::json;

use bascule_api::iam::v1::GetCallerIdentityRequest;
use bascule_cli_io::error::Error;
use bascule_model::arn::Arn;
use bascule_policy::analysis::USE_CONNECTION;

use crate::verbs::CliContext;

/// Where the policy comes from. Each argument replaces the whole policy.
#[derive(Debug, Args)]
#[group(id = "policy_source", multiple = false)]
pub struct PolicyArgs {
    /// Resource policy: JSON, a file, or `-` for stdin; empty for none
    #[arg(long, value_name = "JSON")]
    policy: Option<String>,
    /// Set a policy that lets only this rule reach AWS without a role: `RULE`, `BUS/RULE` or an ARN, with `*` as a
    /// wildcard; may be repeated. It replaces the whole policy, so name every rule
    #[arg(long, value_name = "RULE")]
    allow_rule: Vec<String>,
    /// Set a policy that lets all rules of this account reach AWS without a role
    #[arg(long)]
    allow_all_rules: bool,
}

impl PolicyArgs {
    /// Returns the policy as JSON text, or `None` if no argument was given.
    pub(super) async fn document(&self, ctx: &mut CliContext) -> Result<Option<String>, Error> {
        if self.allow_rule.is_empty() && !self.allow_all_rules {
            return self.policy.as_deref().map(|value| ctx.inputs.document("--policy", value)).transpose();
        }
        let caller = ctx.connector.connect().await?.read(GetCallerIdentityRequest {}).await?;
        for_rules(caller.arn.split(':').nth(1).unwrap_or("aws"), &caller.account, &self.allow_rule).map(Some)
    }
}

/// Admits these rules of the account, or all if there are none.
fn for_rules(partition: &str, account: &str, rules: &[String]) -> Result<String, Error> {
    let mut condition = json!({"StringEquals": {"aws:SourceAccount": account}});
    if !rules.is_empty() {
        let arns: Vec<String> =
            rules.iter().map(|rule| rule_arn(partition, account, rule)).collect::<Result<_, _>>()?;
        condition["ArnLike"] = json!({"aws:SourceArn": arns});
    }
    let principal = json!({"Service": "events.amazonaws.com"});
    let statement = json!({"Effect": "Allow", "Principal": principal, "Action": USE_CONNECTION,
        "Resource": "*", "Condition": condition});
    Ok(json!({"Version": "2012-10-17", "Statement": [statement]}).to_string())
}

fn rule_arn(partition: &str, account: &str, rule: &str) -> Result<String, Error> {
    let arn = Arn::parse("Rule", rule).ok().filter(|arn| arn.account().is_some_and(|own| own.to_string() == account));
    let name = arn.as_ref().and_then(|arn| arn.resource_of("events", "rule")).unwrap_or(rule);
    if name.is_empty() || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-/*?".contains(&byte)) {
        let problem = format!("`{rule}` is not `RULE`, `BUS/RULE`, or the ARN of a rule of account {account}");
        return Err(Error::Argument { flag: "--allow-rule", problem });
    }
    // The ARN of a rule on the default bus does not name the bus, so a wildcard there would match other buses.
    let plain = name.strip_prefix("default/").unwrap_or(name);
    if plain != name && plain.contains(['*', '?']) {
        let problem = format!("`{rule}` would also match rules on other buses; name each rule of the default bus");
        return Err(Error::Argument { flag: "--allow-rule", problem });
    }
    Ok(format!("arn:{partition}:events:*:{account}:rule/{plain}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_rules_of_the_account_are_admitted() {
        for (rule, name) in [
            ("paid", Some("paid")),
            ("default/paid", Some("paid")),
            ("orders/*", Some("orders/*")),
            ("arn:aws:events:eu-west-1:000000000001:rule/orders/paid", Some("orders/paid")),
            ("arn:aws:events:eu-west-1:000000000002:rule/paid", None),
            ("arn:aws:sqs:eu-west-1:000000000001:paid", None),
            ("default/*", None),
            ("${aws:username}", None),
            ("", None),
        ] {
            let expected = name.map(|name| format!("arn:aws:events:*:000000000001:rule/{name}"));
            assert_eq!(rule_arn("aws", "000000000001", rule).ok(), expected, "{rule}");
        }
    }
}
