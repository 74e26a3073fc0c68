//! Finds the node's own AWS credentials, for the accounts in `delivery.lend_aws_credentials`.

use std::collections::BTreeMap;
use std::sync::Arc;

use bascule_egress::Outbound;
use bascule_egress::aws::credentials::source::{Source, SourceKind};
use bascule_egress::aws::credentials::{self, RoleCredentials};
use bascule_model::ambient::Clock;
use bascule_pki::client::{Roots, outbound};
use bascule_targets::adapter::LentCredentials;

use crate::config::Settings;
use crate::process::error::{Error, file};
use crate::trust::key_providers::aws_variables;

/// Returns `None` if the node lends to no account. Contacts nothing.
///
/// # Errors
/// Fails if the `AWS_*` variables name no valid source, or the CAs cannot be read.
pub fn load(
    settings: &Settings,
    clock: &Arc<dyn Clock>,
    of_targets: &Outbound,
) -> Result<Option<LentCredentials>, Error> {
    let accounts = settings.delivery.lend_aws_credentials.clone();
    if accounts.is_empty() {
        return Ok(None);
    }
    for (account, _) in accounts.iter().filter(|(_, role)| role.is_none()) {
        tracing::warn!(
            %account,
            "an account can use all rights of this node's AWS role; add `role=ARN` to its entry in `delivery.lend_aws_credentials`"
        );
    }
    let variables = aws_variables();
    let none = "set `AWS_WEB_IDENTITY_TOKEN_FILE`, `AWS_CONTAINER_CREDENTIALS_FULL_URI` or, for an EC2 instance's role, \
                `AWS_EC2_METADATA_SERVICE_ENDPOINT`";
    let kind = SourceKind::detect(&variables).ok_or_else(|| Error::NothingToLend { why: none.to_owned() })?;
    let invalid = |error: credentials::Error| Error::NothingToLend { why: error.to_string() };
    let region = settings.node.scope.region();
    let source = Source::new(kind, &variables, region).map_err(invalid)?;
    let client = match variables.ca_bundle() {
        Some(path) => {
            let bundle = bascule_pki::pem::read(&path).map_err(file("read", &path))?;
            of_targets.clone().with_roots(outbound(Roots::Only(&bundle), clock).map_err(Error::TargetTrust)?)
        }
        None => of_targets.clone(),
    };
    let credentials = |source| RoleCredentials::new(source, &client);
    let (own, mut lent) = (credentials(source), BTreeMap::new());
    for (account, role) in accounts {
        let assumed =
            role.map(|role| Source::assumed_role(&own, &role, &format!("bascule-{account}"), &variables, region));
        lent.insert(account, assumed.transpose().map_err(invalid)?.map_or_else(|| Arc::clone(&own), credentials));
    }
    Ok(Some(Arc::new(lent)))
}
