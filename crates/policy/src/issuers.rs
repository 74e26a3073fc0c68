//! What is known about OpenID Connect issuers: which of them serve strangers too, and how a token names its customer.
//!
//! Source: `id_roles_providers_oidc_secure-by-default`, and each issuer's description of its `sub` claim.

use crate::condition::{ComparisonKind, Condition, Operands, SetOperator};
use crate::error::InvalidPolicy;
use crate::piece::TemplatePiece;
use crate::policy::Policy;
use crate::principal::PrincipalPattern;
use crate::statement::{Effect, Statement};
use crate::template::PolicyTemplate;

const SUBJECT: &str = "sub";
const SESSION_NAME: &str = "sts:RoleSessionName";

/// An issuer that has one URL for all its customers.
struct SharedIssuer {
    name: &'static str,
    /// A trust policy must test one of these claims.
    required: &'static [&'static str],
    /// The fields of a subject whose value belongs to one customer. Without any, only a whole subject does.
    owner_fields: &'static [&'static str],
    /// Other claims whose value belongs to one customer.
    owner_claims: &'static [&'static str],
}

const fn issuer(name: &'static str, claim: &'static [&'static str], fields: &'static [&'static str]) -> SharedIssuer {
    SharedIssuer { name, required: claim, owner_fields: fields, owner_claims: &[] }
}

const SHARED: &[SharedIssuer] = &[
    SharedIssuer {
        name: "token.actions.githubusercontent.com",
        required: &[SUBJECT, "job_workflow_ref"],
        owner_fields: &["repo", "repository", "repository_id", "repository_owner", "repository_owner_id"],
        // Not `job_workflow_ref`: anyone can call a public workflow.
        owner_claims: &["repository", "repository_id", "repository_owner", "repository_owner_id", "enterprise_id"],
    },
    SharedIssuer {
        name: "gitlab.com",
        required: &[SUBJECT],
        owner_fields: &["project_path", "project_id"],
        owner_claims: &["project_path", "project_id", "namespace_path", "namespace_id"],
    },
    issuer("agent.buildkite.com", &[SUBJECT], &["organization"]),
    issuer("api.pulumi.com/oidc", &["aud"], &["org"]),
    issuer("app.terraform.io", &[SUBJECT], &["organization"]),
    issuer("cognito-identity.amazonaws.com", &["aud"], &[]),
    issuer("oidc-configuration.audit-log.githubusercontent.com", &[SUBJECT], &[]),
    issuer("oidc.codefresh.io", &[SUBJECT], &["account"]),
    issuer("oidc.op1.openshiftapps.com/2c51blsaqa9gkjt0o9rt11mle8mmropu", &[SUBJECT], &[]),
    issuer("oidc.op1.openshiftapps.com/2f785sojlpb85i7402pk3qogugim5nfb", &[SUBJECT], &[]),
    issuer("oidc.vercel.com", &["aud"], &["owner"]),
    issuer("proidc.upbound.io", &[SUBJECT], &[]),
    issuer("rh-oidc.s3.us-east-1.amazonaws.com/22ejnvnnturfmt6km08idd0nt4hekbn7", &[SUBJECT], &[]),
    issuer("rh-oidc.s3.us-east-1.amazonaws.com/23e3sd27sju1hoou6ohfs68vbno607tr", &[SUBJECT], &[]),
    issuer("rh-oidc.s3.us-east-1.amazonaws.com/23ne21h005qjl3n33d8dui5dlrmv2tmg", &[SUBJECT], &[]),
    issuer("rh-oidc.s3.us-east-1.amazonaws.com/24jrf12m5dj7ljlfb4ta2frhrcoadm26", &[SUBJECT], &[]),
    issuer("sandboxes.cloud", &["aud"], &[]),
    issuer("scalr.io", &[SUBJECT], &["account"]),
    issuer("sts.windows.net/33e01921-4d64-4f8c-a055-5bdaffd5e33d", &[SESSION_NAME], &[]),
    issuer("studio.datachain.ai/api", &[SUBJECT], &[]),
    issuer("tokens.cloud.shisho.dev", &[SUBJECT], &[]),
    issuer("vstoken.actions.githubusercontent.com", &[SUBJECT], &[]),
];

/// How all subjects start at a private GitHub, GitLab or Kubernetes issuer.
const PRIVATE_PREFIXES: [&str; 3] = ["repo:", "project_path:", "system:serviceaccount:"];

/// Returns the issuer that the ARN of a provider names.
pub(crate) fn name_of(provider_arn: &str) -> &str {
    provider_arn.split_once(":oidc-provider/").map_or("", |(_, name)| name)
}

fn shared(name: &str) -> Option<&'static SharedIssuer> {
    SHARED.iter().find(|issuer| issuer.name.eq_ignore_ascii_case(name.trim_end_matches('/')))
}

/// Returns the claim of this issuer's tokens that a condition key reads, in lower case.
pub(crate) fn claim_of(issuer: &str, key: &str) -> Option<String> {
    let (start, rest) = key.split_at_checked(issuer.len())?;
    rest.strip_prefix(':').filter(|_| start.eq_ignore_ascii_case(issuer)).map(str::to_ascii_lowercase)
}

/// Whether the tokens in which `claim` matches `value` belong to someone whom the value names. At GitHub,
/// `repo:shop/*` does; `repo:*` does not, and neither does `repo:shop*`, since anyone can register `shop2`.
pub(crate) fn names_owner(issuer: &str, claim: &str, value: &PolicyTemplate) -> bool {
    let start = match value.pieces().first() {
        Some(TemplatePiece::Text(text)) => &**text,
        _ => "",
    };
    let Some(issuer) = shared(issuer) else {
        let own = PRIVATE_PREFIXES.iter().find_map(|prefix| start.strip_prefix(*prefix)).unwrap_or(start);
        let rest = value.texts().skip(usize::from(!start.is_empty()));
        return claim == SUBJECT && rest.chain([own]).any(|text| text.contains(char::is_alphanumeric));
    };
    let is_whole = value.literal().is_some();
    let starts_with_owner = |text: &str| text.find(['/', ':', '@']).map_or(is_whole, |end| end > 0);
    if claim != SUBJECT {
        return issuer.owner_claims.contains(&claim) && starts_with_owner(start);
    }
    let start = format!(":{start}");
    let mut owners = issuer.owner_fields.iter().filter_map(|field| start.split_once(&format!(":{field}:")));
    let has_no_fields = issuer.owner_fields.is_empty() || !start[1..].contains(':');
    is_whole && has_no_fields || owners.any(|(_, owner)| starts_with_owner(owner))
}

impl Policy {
    /// Checks that each `Allow` for a shared issuer tests the claim that tells the issuer's customers apart. This is
    /// not part of parsing, because a policy that was stored without such a test must still load.
    ///
    /// # Errors
    /// Fails with the first statement that lacks the test.
    pub fn check_shared_issuers(&self) -> Result<(), InvalidPolicy> {
        for (at, statement) in self.statements().iter().enumerate().filter(|(_, one)| one.effect == Effect::Allow) {
            for principal in statement.principals.iter().flat_map(|list| list.items.iter()) {
                let PrincipalPattern::Federated(arn) = principal else { continue };
                let name = name_of(arn);
                let Some(key) = untested_key(statement, name) else { continue };
                return Err(InvalidPolicy::Value {
                    path: format!("Statement[{at}].Principal.Federated"),
                    found: name.to_owned(),
                    reason: format!(
                        "this issuer also gives tokens to strangers. Add a condition that limits `{key}` to your own \
                         values, with StringEquals or StringLike"
                    ),
                });
            }
        }
        Ok(())
    }
}

/// Returns the key that the statement must test for this issuer, unless it does.
fn untested_key(statement: &Statement, issuer: &str) -> Option<String> {
    let required = shared(issuer)?.required;
    let key = |claim: &str| if claim == SESSION_NAME { claim.to_owned() } else { format!("{issuer}:{claim}") };
    let is_tested = |claim: &&str| {
        let key = key(claim);
        statement.conditions.iter().any(|one| one.key.name().eq_ignore_ascii_case(&key) && limits(one, claim))
    };
    if required.iter().any(is_tested) { None } else { required.first().copied().map(key) }
}

/// Whether a condition holds only for some values of the claim.
fn limits(condition: &Condition, claim: &str) -> bool {
    let (operator, Operands::Texts(values)) = (condition.operator, &condition.operands) else { return false };
    let passes_if_missing = operator.if_exists || operator.set == SetOperator::All;
    let can_be_missing = ![SUBJECT, "aud", SESSION_NAME].contains(&claim);
    if operator.negated || operator.test == ComparisonKind::Bool || passes_if_missing && can_be_missing {
        return false;
    }
    values.iter().all(|value| value.texts().any(|text| text.contains(char::is_alphanumeric)))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::DocumentKind;
    use crate::kind::LanguageVersion;
    use crate::template::Wildcards;

    const GITHUB: &str = "token.actions.githubusercontent.com";

    #[test]
    fn a_value_names_an_owner_only_if_no_stranger_can_match_it() {
        for (issuer, claim, value, expected) in [
            (GITHUB, "sub", "repo:shop/*", true),
            (GITHUB, "sub", "repo:shop@12/*", true),
            (GITHUB, "sub", "repo:shop/app:ref:refs/heads/main", true),
            (GITHUB, "sub", "environment:prod:repository_owner:shop", true),
            (GITHUB, "sub", "repository_owner_id:12:*", true),
            (GITHUB, "sub", "repo:*", false),
            (GITHUB, "sub", "repo:*/app:*", false),
            (GITHUB, "sub", "repo:*:ref:refs/heads/main", false),
            (GITHUB, "sub", "repo:shop*", false),
            (GITHUB, "sub", "repo:sho?/app:*", false),
            (GITHUB, "sub", "*repo:shop/*", false),
            (GITHUB, "sub", "repo:${sts:RoleSessionName}/*", false),
            (GITHUB, "sub", "environment:prod", false),
            (GITHUB, "repository_owner_id", "12", true),
            (GITHUB, "repository_owner_id", "12*", false),
            (GITHUB, "repository", "shop/*", true),
            (GITHUB, "ref", "refs/heads/main", false),
            ("GitLab.com/", "sub", "project_path:shop*", false),
            ("gitlab.com", "sub", "project_path:shop/*", true),
            ("gitlab.com", "sub", "project_path:*:ref_type:branch:ref:main", false),
            ("app.terraform.io", "sub", "organization:shop:project:*", true),
            ("app.terraform.io", "sub", "organization:*:project:shop:*", false),
            ("proidc.upbound.io", "sub", "mcp:shop/a:provider:b", true),
            ("proidc.upbound.io", "sub", "mcp:*", false),
            ("id.example", "sub", "*@shop.example", true),
            ("id.example", "sub", "system:serviceaccount:*:checkout", true),
            ("id.example", "sub", "system:serviceaccount:*:*", false),
            ("id.example", "sub", "repo:*", false),
            ("id.example", "email", "a@shop.example", false),
        ] {
            let template = PolicyTemplate::read(value, LanguageVersion::V2012, Wildcards::Active).unwrap();
            assert_eq!(names_owner(issuer, claim, &template), expected, "{issuer}:{claim} {value}");
        }
    }

    #[test]
    fn each_allow_for_a_shared_issuer_must_test_its_claim() {
        for (issuer, operator, claim, values, accepted) in [
            (GITHUB, "StringLike", "sub", json!("repo:shop/*"), true),
            (GITHUB, "ForAllValues:StringLike", "SUB", json!("repo:shop/*"), true),
            (GITHUB, "StringEquals", "job_workflow_ref", json!("shop/ci/a.yml@main"), true),
            (GITHUB, "StringEqualsIfExists", "job_workflow_ref", json!("shop/ci/a.yml@main"), false),
            (GITHUB, "StringEquals", "aud", json!("sts.amazonaws.com"), false),
            (GITHUB, "StringEquals", "repository_owner", json!("shop"), false),
            (GITHUB, "StringLike", "sub", json!("*"), false),
            (GITHUB, "StringLike", "sub", json!(["repo:shop/*", "*:*"]), false),
            (GITHUB, "StringNotLike", "sub", json!("repo:other/*"), false),
            (GITHUB, "Null", "sub", json!("false"), false),
            ("gitlab.com", "StringEquals", "aud", json!("a"), false),
            ("oidc.vercel.com", "StringEquals", "aud", json!("https://vercel.com/shop"), true),
            ("oidc.vercel.com", "StringEquals", "environment", json!("production"), false),
            ("id.example", "StringEquals", "aud", json!("a"), true),
        ] {
            let statement = |effect: &str| {
                json!({"Effect": effect, "Action": "sts:AssumeRoleWithWebIdentity",
                    "Principal": {"Federated": format!("arn:aws:iam::111122223333:oidc-provider/{issuer}")},
                    "Condition": {operator: {format!("{issuer}:{claim}"): values}}})
            };
            let text = json!({"Version": "2012-10-17", "Statement": [statement("Deny"), statement("Allow")]});
            let checked = Policy::parse(DocumentKind::Trust, "", &text.to_string()).unwrap().check_shared_issuers();
            assert_eq!(checked.is_ok(), accepted, "{text}");
            assert!(checked.err().is_none_or(|why| why.to_string().starts_with("Statement[1]")), "{text}");
        }
    }
}
