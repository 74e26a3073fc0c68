//! The subjects of the commands for the organization, principals and policies.

use bascule_model::organization::OrganizationNode;

use super::{Found, Subjects, list, nothing};
use crate::codec::control::rows::{
    AccountRow, Grants, IdentityRow, OrganizationRow, PolicyRow, RoleRow, UnitRow, UserRow,
};
use crate::codec::control::{AttachControlPolicy, Kind, PolicyName, Principal, PrincipalKind};
use crate::control::command_context::case_folded_key;
use crate::control::identity;
use crate::control::state::{account_key, organization_key, policy_key, unit_key};
use crate::table_ids::Table;

impl Subjects<'_> {
    pub(super) fn of_iam(&self, kind: &Kind) -> Found {
        match kind {
            Kind::CreateUnit(_) => self.generated(Table::Units, |row: &UnitRow| row.uid),
            Kind::RenameUnit(it) => self.row(&unit_key(&it.id), |row: UnitRow| (row.uid, row.name.into_bytes())),
            Kind::DeleteUnit(it) => self.row(&unit_key(&it.id), |row: UnitRow| (row.uid, Vec::new())),
            Kind::MoveAccount(it) => self.member(it.number, |row| row.parent.into_bytes()),
            Kind::CloseAccount(it) | Kind::ReopenAccount(it) => self.member(it.number, |row| list([&row.closed])),
            Kind::SetAccountSettings(_) => self.member(self.account, |row| list([&row.block_public_access])),
            Kind::UpdateAccountQuotas(it) => self.member(it.number, |row| list(&row.quotas)),
            Kind::CreateRole(it) => self.role(&it.name, nothing),
            Kind::DeleteRole(it) => self.role(&it.name, nothing),
            Kind::UpdateRole(it) => self.role(&it.name, |row| list([&row.changed_at])),
            Kind::CreateUser(it) => self.user(&it.name, nothing),
            Kind::DeleteUser(it) => self.user(&it.name, nothing),
            Kind::UpdateUser(it) => self.user(&it.name, |row| list([&row.changed_at])),
            Kind::SetIdentities(it) => self.user(&it.user, |row| list(&row.identities)),
            Kind::ReleaseIdentity(it) => self.row(&identity::key(&it.name), |row: IdentityRow| (row.user, Vec::new())),
            Kind::UpdateAccessKey(it) => self.user(&it.user, |row| {
                list(row.access_keys.iter().filter(|key| key.id == it.id).map(|key| &key.active))
            }),
            Kind::PutInlinePolicy(it) => self.inline(it.principal.as_ref(), &it.name),
            Kind::DeleteInlinePolicy(it) => self.inline(it.principal.as_ref(), &it.name),
            Kind::AttachPolicy(it) | Kind::DetachPolicy(it) => {
                self.grants(it.principal.as_ref(), |grants| list([&grants.attached.contains(&it.policy)]))
            }
            Kind::TagPrincipal(it) => self.grants(it.principal.as_ref(), |grants| list(&grants.tags)),
            Kind::CreatePolicy(it) => {
                self.row(&policy_key(self.account, it.kind, &it.name), |row: PolicyRow| (row.uid, Vec::new()))
            }
            Kind::DeletePolicy(it) => self.policy(Some(it), nothing),
            Kind::TagPolicy(it) => self.policy(it.policy.as_ref(), |row| list(&row.tags)),
            Kind::CreatePolicyVersion(it) => self.policy(it.policy.as_ref(), |row| {
                let mut equal = row.versions.iter().filter(|version| version.document == it.document);
                list([&equal.any(|version| !it.in_force || version.number == row.in_force)])
            }),
            Kind::DeletePolicyVersion(it) => self.policy(it.policy.as_ref(), nothing),
            Kind::SetDefaultPolicyVersion(it) => self.policy(it.policy.as_ref(), |row| list([&row.in_force])),
            Kind::AttachControlPolicy(it) | Kind::DetachControlPolicy(it) => self.control_policy(it),
            Kind::PutResourcePolicy(it) => it.resource.as_ref().map_or(Ok(None), |it| self.resource_policy(it)),
            Kind::DeleteResourcePolicy(it) => self.resource_policy(it),
            // An organization or account is never deleted, and a deleted access key never comes back: the handler
            // refuses a repeat of the request that created it.
            _ => Ok(None),
        }
    }

    fn member(&self, number: u64, part: impl FnOnce(AccountRow) -> Vec<u8>) -> Found {
        self.row(&account_key(number), |row| (0, part(row)))
    }

    fn role(&self, name: &str, part: impl FnOnce(RoleRow) -> Vec<u8>) -> Found {
        self.row(&case_folded_key(Table::Roles, self.account, name), |row: RoleRow| (row.uid, part(row)))
    }

    fn user(&self, name: &str, part: impl FnOnce(UserRow) -> Vec<u8>) -> Found {
        self.row(&case_folded_key(Table::Users, self.account, name), |row: UserRow| (row.uid, part(row)))
    }

    fn grants(&self, principal: Option<&Principal>, part: impl FnOnce(Grants) -> Vec<u8>) -> Found {
        let Some(principal) = principal else { return Ok(None) };
        match principal.kind() {
            PrincipalKind::Role => self.role(&principal.name, |row| part(row.grants.unwrap_or_default())),
            PrincipalKind::User => self.user(&principal.name, |row| part(row.grants.unwrap_or_default())),
            PrincipalKind::Unspecified => Ok(None),
        }
    }

    fn inline(&self, principal: Option<&Principal>, name: &str) -> Found {
        self.grants(principal, |grants| list(grants.inline.iter().filter(|policy| policy.name == name)))
    }

    fn policy(&self, policy: Option<&PolicyName>, part: impl FnOnce(PolicyRow) -> Vec<u8>) -> Found {
        let Some(policy) = policy else { return Ok(None) };
        self.row(&policy_key(self.account, policy.kind, &policy.name), |row: PolicyRow| (row.uid, part(row)))
    }

    fn control_policy(&self, command: &AttachControlPolicy) -> Found {
        let part = |attached: &[String]| list([&attached.contains(&command.policy)]);
        match OrganizationNode::parse("TargetId", &command.node) {
            Ok(OrganizationNode::Root(_)) => {
                self.row(&organization_key(), |row: OrganizationRow| (0, part(&row.attached)))
            }
            Ok(OrganizationNode::Unit(_)) => {
                self.row(&unit_key(&command.node), |row: UnitRow| (row.uid, part(&row.attached)))
            }
            Ok(OrganizationNode::Account(account)) => self.member(account.number(), |row| part(&row.attached)),
            Err(_) => Ok(None),
        }
    }
}
