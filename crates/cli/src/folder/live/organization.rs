//! Reads the organization's tree, its control policies, and the ids that policies can refer to.

use std::collections::BTreeMap;

use bascule_api::iam::v1::{
    Account, ControlPolicy, ControlPolicyType, DescribeControlPolicyRequest, DescribeOrganizationRequest,
    ListAccountsRequest, ListControlPoliciesRequest, ListOrganizationalUnitsRequest, Organization, OrganizationalUnit,
};

use crate::error::Error;
use crate::folder::cluster::Cluster;
use crate::folder::ids::{self, Ids};
use crate::folder::resource::written;
use crate::limits::TREE_MAX_DEPTH;
use crate::link::{Link, ask, listed};
use crate::verbs::held;

/// The root with its attached policies, and the units.
pub type Tree = (Organization, Vec<OrganizationalUnit>);

/// All resources of an organization.
pub struct All {
    /// The policies attached to the root.
    pub organization: BTreeMap<String, Organization>,
    /// Units by path.
    pub units: BTreeMap<String, OrganizationalUnit>,
    /// Accounts by id, including closed ones.
    pub accounts: BTreeMap<String, Account>,
    /// The organization's own control policies of both types.
    pub control_policies: BTreeMap<String, ControlPolicy>,
}

/// Reads the organization's tree. Adds the ids found to `ids`, even if a later call fails.
///
/// # Errors
/// Fails if an API call fails.
pub async fn tree(link: &Link, ids: &mut Ids) -> Result<Tree, Error> {
    let request = DescribeOrganizationRequest { allow_stale: false };
    let answer = ask!(*link, organizations.describe_organization, request).await?;
    let organization = held(answer.organization, "DescribeOrganization", "organization")?;
    ids.learn(ids::ORGANIZATION.to_owned(), organization.id.clone());
    ids.learn(ids::ROOT.to_owned(), organization.root_id.clone());
    let parent = String::new();
    let units = listed!(
        *link,
        organizations
            .list_organizational_units(ListOrganizationalUnitsRequest { parent_id: parent.clone(), allow_stale: false })
            .organizational_units
    );
    let by_id: BTreeMap<&str, &OrganizationalUnit> = units.iter().map(|unit| (unit.id.as_str(), unit)).collect();
    for unit in &units {
        let above = std::iter::successors(Some(unit), |unit| by_id.get(unit.parent_id.as_str()).copied());
        let mut steps: Vec<String> = above.take(TREE_MAX_DEPTH).map(|unit| ids::step(&unit.name)).collect();
        steps.reverse();
        ids.learn(ids::unit(&format!("/{}", steps.join("/"))), unit.id.clone());
    }
    Ok((organization, units))
}

/// Reads the accounts and control policies, and combines them with the tree.
///
/// # Errors
/// Fails if an API call fails.
pub async fn all((organization, units): Tree, Cluster { link, ids, .. }: &Cluster) -> Result<All, Error> {
    let parent = String::new();
    let accounts = listed!(
        *link,
        organizations.list_accounts(ListAccountsRequest { parent_id: parent.clone(), allow_stale: false }).accounts
    );
    let mut policies = Vec::new();
    for kind in [ControlPolicyType::ServiceControlPolicy, ControlPolicyType::ResourceControlPolicy] {
        let listed = listed!(
            *link,
            organizations
                .list_control_policies(ListControlPoliciesRequest { r#type: kind.into(), allow_stale: false })
                .policies
        );
        for policy in listed.into_iter().filter(|policy| !policy.shipped) {
            let request = DescribeControlPolicyRequest { policy_arn: policy.arn, allow_stale: false };
            let answer = ask!(*link, organizations.describe_control_policy, request).await?;
            policies.push(held(answer.policy, "DescribeControlPolicy", "policy")?);
        }
    }
    Ok(All {
        organization: written(vec![organization], ids),
        units: written(units, ids),
        accounts: written(accounts, ids),
        control_policies: written(policies, ids),
    })
}
