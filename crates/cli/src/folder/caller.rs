//! Prevents `apply` from removing the caller's own access.

use bascule_api::admin::v1::DescribeClusterRequest;

use crate::error::Error;
use crate::folder::differ::{Action, Plan, Thing};
use crate::link::{Link, ask};

/// The scheme prefix of a SPIFFE id.
const SPIFFE: &str = "spiffe://";

/// The identity that applies the folder.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Caller {
    /// ARN of the user or session.
    pub arn: String,
    /// The certificate's identity, in the form used in folders.
    pub identity: String,
}

/// Returns the cluster id. Takes it from the trust domain of `identity` if the cluster issued that certificate, and
/// otherwise asks the cluster.
pub async fn cluster_id(identity: &str, link: &Link) -> Option<String> {
    let domain = identity.strip_prefix(SPIFFE).and_then(|rest| rest.split('/').next()).unwrap_or_default();
    let groups: Vec<usize> = domain.split('-').map(str::len).collect();
    if groups == [8, 4, 4, 4, 12] && domain.chars().all(|c| c == '-' || c.is_ascii_hexdigit()) {
        return Some(domain.to_owned());
    }
    let answer = ask!(link, cluster.describe_cluster, DescribeClusterRequest {}).await;
    answer.ok().map(|answer| answer.cluster_id)
}

impl Caller {
    /// Rejects a plan that removes the caller's user, role or identity.
    ///
    /// # Errors
    /// Fails with [`Error::OwnAccess`].
    pub fn check(&self, plan: &Plan) -> Result<(), Error> {
        for step in &plan.steps {
            let is_lost = match &step.thing {
                Thing::User(it) => {
                    let had = it.before.as_ref().is_some_and(|user| user.identities.contains(&self.identity));
                    had && (step.action == Action::Delete || !it.wanted.identities.contains(&self.identity))
                }
                Thing::Role(it) if step.action == Action::Delete => {
                    let session = format!(":assumed-role/{}/", it.wanted.role_name);
                    self.arn.contains(&session)
                }
                _ => false,
            };
            if is_lost {
                return Err(Error::OwnAccess { kind: step.thing.kind(), name: step.thing.name() });
            }
        }
        Ok(())
    }
}
