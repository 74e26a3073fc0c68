//! Applies changes to quotas, units, accounts, control policies and their attachments.

use bascule_api::admin::v1::{QuotaValues, UpdateQuotasRequest};
use bascule_api::iam::v1::{
    Account, AccountState, AttachControlPolicyRequest, CloseAccountRequest, ControlPolicy, CreateAccountRequest,
    CreateControlPolicyRequest, CreateOrganizationalUnitRequest, DeleteControlPolicyRequest,
    DeleteOrganizationalUnitRequest, DetachControlPolicyRequest, MoveAccountRequest, Organization, OrganizationalUnit,
    ReopenAccountRequest, UpdateControlPolicyRequest,
};
use bascule_api::v1::Warning;
use bascule_model::limits::NODE_ATTACHED_LIMIT_COUNT;

use crate::error::Error;
use crate::folder::cluster::Cluster;
use crate::folder::differ::Change;
use crate::folder::ids::ROOT;
use crate::folder::resource::FULL_ACCESS;
use crate::folder::step::attachments::{Swap, swaps};
use crate::folder::step::warned;
use crate::link::{Link, change};
use crate::verbs::{Writing, held};

/// Sets all quotas.
pub(super) async fn set_quotas(quotas: &QuotaValues, writing: &Writing, link: &Link) -> Result<(), Error> {
    change!(
        *link,
        *writing,
        quotas.update_quotas(UpdateQuotasRequest {
            event_buses_per_account: Some(quotas.event_buses_per_account),
            rules_per_event_bus: Some(quotas.rules_per_event_bus),
            targets_per_rule: Some(quotas.targets_per_rule),
            connections_per_account: Some(quotas.connections_per_account),
            api_destinations_per_account: Some(quotas.api_destinations_per_account),
            queues_per_account: Some(quotas.queues_per_account),
            event_pattern_characters: Some(quotas.event_pattern_characters),
        })
    );
    Ok(())
}

/// Creates a control policy, or replaces its content.
pub(super) async fn put_policy(
    it: &Change<ControlPolicy>,
    writing: &Writing,
    cluster: &Cluster,
) -> Result<Vec<Warning>, Error> {
    let (link, policy) = (&cluster.link, it.wanted.clone());
    if it.before.is_some() {
        let (policy_arn, content) = (cluster.control_policy_arn(&policy)?, policy.content);
        let answer = change!(
            *link,
            *writing,
            organizations.update_control_policy(UpdateControlPolicyRequest { policy_arn, content })
        );
        return Ok(warned(answer.warnings));
    }
    let ControlPolicy { name, r#type, description, content, .. } = policy;
    let answer = change!(
        *link,
        *writing,
        organizations.create_control_policy(CreateControlPolicyRequest { r#type, name, description, content })
    );
    Ok(warned(answer.warnings))
}

/// Deletes a control policy.
pub(super) async fn delete_policy(it: &ControlPolicy, writing: &Writing, cluster: &Cluster) -> Result<(), Error> {
    let policy_arn = cluster.control_policy_arn(it)?;
    change!(cluster.link, *writing, organizations.delete_control_policy(DeleteControlPolicyRequest { policy_arn }));
    Ok(())
}

/// Resolves a parent id; empty means the root.
fn parent(text: &str, cluster: &Cluster) -> Result<String, Error> {
    cluster.ids.resolved(if text.is_empty() { ROOT } else { text })
}

/// Creates a unit and records its id, or updates its attached policies.
pub(super) async fn put_unit(
    it: &Change<OrganizationalUnit>,
    writing: &Writing,
    cluster: &mut Cluster,
    word: String,
) -> Result<(), Error> {
    let unit = &it.wanted;
    let Some(before) = &it.before else {
        let (parent_id, name) = (parent(&unit.parent_id, cluster)?, unit.name.clone());
        let answer = change!(
            cluster.link,
            *writing,
            organizations.create_organizational_unit(CreateOrganizationalUnitRequest { parent_id, name })
        );
        if writing.validate_only {
            return demand(&unit.attached_policy_arns, cluster).await;
        }
        let id = held(answer.organizational_unit, "CreateOrganizationalUnit", "organizational_unit")?.id;
        cluster.ids.learn(word, id.clone());
        return attach((&[], &unit.attached_policy_arns), &id, writing, cluster).await;
    };
    let id = cluster.ids.resolved(&word)?;
    attach((&before.attached_policy_arns, &unit.attached_policy_arns), &id, writing, cluster).await
}

/// Deletes a unit.
pub(super) async fn delete_unit(word: &str, writing: &Writing, cluster: &Cluster) -> Result<(), Error> {
    let organizational_unit_id = cluster.ids.resolved(word)?;
    change!(
        cluster.link,
        *writing,
        organizations.delete_organizational_unit(DeleteOrganizationalUnitRequest { organizational_unit_id })
    );
    Ok(())
}

/// Creates an account, or updates its parent, attached policies and state.
pub(super) async fn put_account(it: &Change<Account>, writing: &Writing, cluster: &Cluster) -> Result<(), Error> {
    let (link, account) = (&cluster.link, &it.wanted);
    let (account_id, parent_id) = (account.id.clone(), parent(&account.parent_id, cluster)?);
    let mut is_closed = false;
    let mut attached: &[String] = &[];
    match &it.before {
        None => {
            let (account_id, account_name, role_name) = (account_id.clone(), account.name.clone(), String::new());
            change!(
                *link,
                *writing,
                organizations.create_account(CreateAccountRequest { account_id, account_name, parent_id, role_name })
            );
            if writing.validate_only {
                return demand(&account.attached_policy_arns, cluster).await;
            }
        }
        Some(before) => {
            is_closed = before.state() == AccountState::Closed;
            attached = &before.attached_policy_arns;
            if is_closed && account.state() != AccountState::Closed {
                let account_id = account_id.clone();
                change!(*link, *writing, organizations.reopen_account(ReopenAccountRequest { account_id }));
            }
            if before.parent_id != account.parent_id {
                let account_id = account_id.clone();
                change!(*link, *writing, organizations.move_account(MoveAccountRequest { account_id, parent_id }));
            }
        }
    }
    attach((attached, &account.attached_policy_arns), &account_id, writing, cluster).await?;
    if !is_closed && account.state() == AccountState::Closed {
        change!(*link, *writing, organizations.close_account(CloseAccountRequest { account_id }));
    }
    Ok(())
}

/// Updates the policies attached to the root.
pub(super) async fn put_root(it: &Change<Organization>, writing: &Writing, cluster: &Cluster) -> Result<(), Error> {
    let before = it.before.as_ref().map(|before| before.attached_policy_arns.as_slice()).unwrap_or_default();
    let root = cluster.ids.resolved(ROOT)?;
    attach((before, &it.wanted.attached_policy_arns), &root, writing, cluster).await
}

async fn demand(policies: &[String], cluster: &Cluster) -> Result<(), Error> {
    for arn in policies {
        cluster.demand_policy(arn).await?;
    }
    Ok(())
}

/// Attaches the desired policies to a root, unit or account and detaches the rest, one policy type at a time.
async fn attach(
    (before, wanted): (&[String], &[String]),
    target: &str,
    writing: &Writing,
    cluster: &Cluster,
) -> Result<(), Error> {
    let full = cluster.shipped(FULL_ACCESS)?;
    for kind in ["/service_control_policy/", "/resource_control_policy/"] {
        let of_kind = |all: &[String]| {
            // An empty list means the default full-access policy.
            let all = if all.is_empty() { std::slice::from_ref(&full) } else { all };
            all.iter().filter(|arn| arn.contains(kind)).cloned().collect::<Vec<_>>()
        };
        // The built-in resource control policy is always attached and takes one slot.
        let max_count = NODE_ATTACHED_LIMIT_COUNT - usize::from(kind.starts_with("/resource"));
        for swap in swaps(&of_kind(before), &of_kind(wanted), max_count) {
            let target_id = target.to_owned();
            match swap {
                Swap::Attach(arn) if writing.validate_only => cluster.demand_policy(arn).await?,
                Swap::Attach(arn) => {
                    let policy_arn = arn.to_owned();
                    change!(
                        cluster.link,
                        *writing,
                        organizations.attach_control_policy(AttachControlPolicyRequest { policy_arn, target_id })
                    );
                }
                Swap::Detach(arn) => {
                    let policy_arn = arn.to_owned();
                    change!(
                        cluster.link,
                        *writing,
                        organizations.detach_control_policy(DetachControlPolicyRequest { policy_arn, target_id })
                    );
                }
            }
        }
    }
    Ok(())
}
