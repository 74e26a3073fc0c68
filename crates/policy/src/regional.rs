//! How policies name the senders of other regions.
//!
//! Account numbers, roles and organizations of different regions are unrelated, so each name of such a sender has its
//! region in it. That alone would not stop `*` with a condition such as `arn:aws:events:*:111122223333:*`, which was
//! written for local callers. So `*` in an `Allow` includes other regions only if the statement mentions a region.

use bascule_model::arn::{Arn, is_region};
use bascule_model::name::AccountId;

use crate::arn::ArnPattern;
use crate::condition::{Condition, Operands};
use crate::key::KeySource;
use crate::principal::PrincipalPattern;
use crate::statement::Statement;
use crate::template::PolicyTemplate;

/// Splits `REGION:ACCOUNT`, the name of an account in another region.
#[must_use]
pub fn split_account(text: &str) -> Option<(&str, AccountId)> {
    let (region, account) = text.split_once(':').filter(|(region, _)| is_region(region))?;
    Some((region, AccountId::parse(account).ok()?))
}

/// Reads an entry of `Principal.AWS` that is an ARN with a region.
pub(crate) fn read_principal(arn: &Arn, account: AccountId, text: &str) -> Result<PrincipalPattern, String> {
    let account = format!("{}:{account}", arn.region()).into_boxed_str();
    match (arn.service(), arn.resource()) {
        ("iam", "root") => Ok(PrincipalPattern::Regional { account, role: None }),
        ("iam", resource) if is_role(resource) => Ok(PrincipalPattern::Regional { account, role: Some(text.into()) }),
        _ => Err("only an account or a role of another region can be named; for a principal of this region, leave \
                  the ARN's region empty"
            .to_owned()),
    }
}

/// Whether the last field of an ARN is a role that can send from another region. Without a colon in it, a pattern for
/// the account cannot be confused with one for the path, which the analyzer relies on.
#[must_use]
pub fn is_role(resource: &str) -> bool {
    resource.strip_prefix("role/").is_some_and(|path| !path.contains(':') && !path.split('/').any(str::is_empty))
}

impl Statement {
    /// Returns `REGION:ACCOUNT` for each principal of another region that is listed.
    pub(crate) fn regional_accounts(&self) -> impl Iterator<Item = &str> {
        self.principals.iter().flat_map(|list| list.items.iter()).filter_map(|principal| match principal {
            PrincipalPattern::Regional { account, .. } => Some(&**account),
            _ => None,
        })
    }

    pub(crate) fn mentions_region(&self) -> bool {
        self.regional_accounts().next().is_some() || self.conditions.iter().any(mentions_region)
    }

    /// Narrows `*` to this region, unless a condition mentions a region.
    pub(crate) fn keep_wildcard_local(&mut self) {
        if self.conditions.iter().any(mentions_region) {
            return;
        }
        for principal in self.principals.iter_mut().flat_map(|list| list.items.iter_mut()) {
            if *principal == PrincipalPattern::Any {
                *principal = PrincipalPattern::AnyLocal;
            }
        }
    }
}

/// Whether the condition tests the sender's region, or asks for a name that has a region in it.
fn mentions_region(condition: &Condition) -> bool {
    let field = match condition.key.source_for(true) {
        KeySource::SourceRegion => return true,
        KeySource::PrincipalAccount | KeySource::PrincipalOrgId | KeySource::PrincipalOrgPaths => 0,
        KeySource::PrincipalArn => 3,
        _ => return false,
    };
    let in_text = |template: &PolicyTemplate| {
        let start = template.texts().next().unwrap_or_default();
        start.rsplit_once(':').and_then(|(fields, _)| fields.split(':').nth(field)).is_some_and(is_region)
    };
    let in_arn = |arn: &ArnPattern| match arn {
        ArnPattern::Parts(parts) => parts.get(field).and_then(PolicyTemplate::literal).is_some_and(is_region),
        ArnPattern::Deferred(_) => false,
    };
    !condition.operator.negated
        && match &condition.operands {
            Operands::Texts(texts) => texts.iter().any(in_text),
            Operands::Arns(arns) => arns.iter().any(in_arn),
            _ => false,
        }
}
