//! The view's index of the organization, its principals and their policies, which are compiled once per change.
//!
//! An unreadable policy denies everything, because it might have contained a denial.
//!
//! In: organization and IAM rows of the control state.
//! Out: accounts, principals and compiled policies for the authorizer.
//! Never: decides a request.

use std::sync::Arc;

use bascule_model::fault::Kind;
use bascule_model::identity::Identity;
use bascule_model::name::{AccountId, PolicyName};
use bascule_model::organization::OrganizationId;
use bascule_model::policy::{PolicyArn, PolicyKind, PolicyOwner};
use bascule_model::uid::Uid;
use bascule_policy::{DocumentKind as Document, Policy};
use bascule_statemachine::codec::control::rows::{
    AccountRow, OrganizationRow, PolicyRow, ResourceRow, RoleRow, UnitRow, UserRow,
};
use bascule_statemachine::level::resources::OIDC_PROVIDER;

use crate::builtin_policies;
use crate::persistent::Map;

mod entities;

use entities::kind_of;
pub use entities::{
    AccessKey, Account, AttachedPolicy, Grants, ManagedPolicy, Organization, Role, Unit, User, Version,
};

/// Deeper than any valid tree. Bounds the walk if a row is corrupt.
const TREE_LIMIT_DEPTH: usize = 8;

/// All IAM entities, indexed by id, name, certificate identity and access key.
#[derive(Debug, Clone, Default)]
pub struct IamIndex {
    organization: Option<Arc<Organization>>,
    units: Map<String, Arc<Unit>>,
    unit_ids: Map<Uid, String>,
    accounts: Map<AccountId, Arc<Account>>,
    roles: Map<Uid, Arc<Role>>,
    role_names: Map<(AccountId, String), Uid>,
    users: Map<Uid, Arc<User>>,
    user_names: Map<(AccountId, String), Uid>,
    identities: Map<Identity, Uid>,
    access_keys: Map<String, Uid>,
    /// The account of each OpenID Connect provider.
    providers: Map<Uid, AccountId>,
    policies: Map<Uid, Arc<ManagedPolicy>>,
    policy_names: Map<(AccountId, PolicyKind, String), Uid>,
}

impl IamIndex {
    /// Returns the organization, if the cluster has one.
    #[must_use]
    pub const fn organization(&self) -> Option<&Arc<Organization>> {
        self.organization.as_ref()
    }

    /// The unit of this id.
    #[must_use]
    pub fn unit(&self, id: &str) -> Option<&Arc<Unit>> {
        self.units.get(id)
    }

    /// All units, by id.
    pub fn units(&self) -> impl Iterator<Item = &Arc<Unit>> {
        self.units.values()
    }

    /// The account of this number.
    #[must_use]
    pub fn account(&self, account: AccountId) -> Option<&Arc<Account>> {
        self.accounts.get(&account)
    }

    /// The number of accounts.
    #[must_use]
    pub fn account_count(&self) -> usize {
        self.accounts.len()
    }

    /// All accounts, by number.
    pub fn accounts(&self) -> impl Iterator<Item = &Arc<Account>> {
        self.accounts.values()
    }

    /// Returns an account's path down to its parent, as in `aws:PrincipalOrgPaths`: `o-…/r-…/ou-…/`.
    #[must_use]
    pub fn path(&self, account: AccountId) -> Option<String> {
        let organization = self.organization.as_ref()?;
        let mut path = [&organization.id, "/", &organization.root, "/"].concat();
        for unit in self.units_above(account)? {
            path.push_str(&unit.id);
            path.push('/');
        }
        Some(path)
    }

    /// Looks up a role by its case-sensitive name.
    #[must_use]
    pub fn role(&self, account: AccountId, name: &str) -> Option<&Arc<Role>> {
        let uid = self.role_names.get(&(account, name.to_ascii_lowercase()))?;
        self.roles.get(uid).filter(|role| role.name == name)
    }

    /// Looks up a role by its full ARN, including the path.
    #[must_use]
    pub fn role_of(&self, arn: &str) -> Option<&Arc<Role>> {
        let mut parts = arn.splitn(6, ':');
        let account = AccountId::parse(parts.nth(4)?).ok()?;
        let name = parts.next()?.rsplit_once('/')?.1;
        self.role(account, name).filter(|role| role.arn == arn)
    }

    /// All roles of an account, by name.
    pub fn roles(&self, account: AccountId) -> impl Iterator<Item = &Arc<Role>> {
        named(&self.role_names, account).filter_map(|uid| self.roles.get(uid))
    }

    /// Looks up a user by its case-sensitive name.
    #[must_use]
    pub fn user(&self, account: AccountId, name: &str) -> Option<&Arc<User>> {
        let uid = self.user_names.get(&(account, name.to_ascii_lowercase()))?;
        self.users.get(uid).filter(|user| user.name == name)
    }

    /// All users of an account, by name.
    pub fn users(&self, account: AccountId) -> impl Iterator<Item = &Arc<User>> {
        named(&self.user_names, account).filter_map(|uid| self.users.get(uid))
    }

    /// Returns the unique id of the user or role that has this ARN now.
    #[must_use]
    pub fn principal_uid(&self, arn: &str) -> Option<Uid> {
        let account = AccountId::parse(arn.split(':').nth(4)?).ok()?;
        let user = self.user(account, arn.rsplit_once('/')?.1).filter(|user| user.arn == arn);
        user.map(|user| user.uid).or_else(|| Some(self.role_of(arn)?.uid))
    }

    /// Looks up a user by its unique id.
    #[must_use]
    pub fn user_by_uid(&self, uid: Uid) -> Option<&Arc<User>> {
        self.users.get(&uid)
    }

    /// Looks up a role by its unique id.
    #[must_use]
    pub fn role_by_uid(&self, uid: Uid) -> Option<&Arc<Role>> {
        self.roles.get(&uid)
    }

    /// Returns the account of an OpenID Connect provider that still exists.
    #[must_use]
    pub fn provider_account(&self, uid: Uid) -> Option<AccountId> {
        self.providers.get(&uid).copied()
    }

    /// Returns the user that owns a certificate identity.
    #[must_use]
    pub fn user_of(&self, identity: &Identity) -> Option<&Arc<User>> {
        self.users.get(self.identities.get(identity)?)
    }

    /// Looks up an access key and its user by key id.
    #[must_use]
    pub fn access_key(&self, id: &str) -> Option<(&Arc<User>, &AccessKey)> {
        let user = self.users.get(self.access_keys.get(id)?)?;
        Some((user, user.access_keys.iter().find(|key| key.id == id)?))
    }

    /// Returns an arbitrary access key, if there is one.
    pub fn any_access_key(&self) -> Option<(&Arc<User>, &AccessKey)> {
        self.access_key(self.access_keys.iter().next()?.0)
    }

    /// Looks up a stored managed policy. Built-in policies are not included.
    #[must_use]
    pub fn policy(&self, arn: &PolicyArn) -> Option<&Arc<ManagedPolicy>> {
        let account = match arn.owner() {
            PolicyOwner::BuiltIn => return None,
            PolicyOwner::Account(account) | PolicyOwner::Organization(account, _) => *account,
        };
        let name = arn.name().as_str().to_ascii_lowercase();
        let managed = self.policies.get(self.policy_names.get(&(account, arn.kind(), name))?)?;
        Some(managed).filter(|managed| managed.arn == *arn)
    }

    /// All managed policies of a kind that an account has, by name.
    pub fn policies(&self, account: AccountId, kind: PolicyKind) -> impl Iterator<Item = &Arc<ManagedPolicy>> {
        let first = (account, kind, String::new());
        let of = move |(key, _): &(&(AccountId, PolicyKind, String), &Uid)| (key.0, key.1) == (account, kind);
        self.policy_names.range(first..).take_while(of).filter_map(|(_, uid)| self.policies.get(uid))
    }

    /// Returns a compiled stored or built-in policy. A missing policy denies everything.
    pub fn compiled(&self, attached: &AttachedPolicy, kind: Document) -> Arc<Policy> {
        let found = attached.arn.as_ref().and_then(|arn| match self.policy(arn) {
            Some(managed) => Some(&managed.compiled),
            None => builtin_policies::compiled(arn),
        });
        found.map_or_else(|| Arc::new(Policy::unreadable(kind, &attached.text)), Arc::clone)
    }

    /// Returns the control policies of one kind for each level from the root to the account. Returns `None` for the
    /// management account or if there is no organization.
    pub fn levels(&self, account: AccountId, kind: PolicyKind) -> Option<Vec<Box<[Arc<Policy>]>>> {
        let organization = self.organization.as_ref()?;
        if organization.management == account {
            return None;
        }
        // An unparsable ARN could be of any kind, so include it.
        let of = |attached: &[AttachedPolicy]| {
            let attached = attached.iter().filter(|one| one.arn.as_ref().is_none_or(|arn| arn.kind() == kind));
            attached.map(|one| self.compiled(one, builtin_policies::kind(kind))).collect()
        };
        let mut levels = vec![of(&organization.attached)];
        // An account outside the tree gets a level that allows nothing.
        match self.units_above(account) {
            Some(units) => levels.extend(units.iter().map(|unit| of(&unit.attached))),
            None => levels.push(Box::default()),
        }
        levels.push(self.account(account).map_or_else(Box::default, |account| of(&account.attached)));
        Some(levels)
    }

    /// Returns the units from the root down to an account, or `None` if the account is not in the tree.
    fn units_above(&self, account: AccountId) -> Option<Vec<&Arc<Unit>>> {
        let root = &self.organization.as_ref()?.root;
        let mut parent = &self.account(account)?.parent;
        let mut units = Vec::new();
        while parent != root {
            let unit = self.units.get(parent).filter(|_| units.len() < TREE_LIMIT_DEPTH)?;
            parent = &unit.parent;
            units.push(unit);
        }
        units.reverse();
        Some(units)
    }

    /// Returns the account's epoch, or zero if the account is not in the organization.
    pub fn epoch(&self, account: AccountId) -> u64 {
        self.account(account).map_or(0, |account| account.epoch)
    }

    /// Returns the organization's epoch, or zero if there is no organization.
    pub fn organization_epoch(&self) -> u64 {
        self.organization.as_ref().map_or(0, |organization| organization.epoch)
    }

    pub(crate) fn put_organization(&mut self, row: OrganizationRow) {
        self.organization = Some(Arc::new(Organization::from_row(row)));
    }

    pub(crate) fn put_unit(&mut self, row: UnitRow) {
        let unit = Unit::from_row(row);
        self.unit_ids.insert(unit.uid, unit.id.clone());
        self.units.insert(unit.id.clone(), Arc::new(unit));
    }

    pub(crate) fn put_account(&mut self, row: AccountRow) {
        let Some(account) = Account::from_row(row) else { return };
        self.accounts.insert(account.id, Arc::new(account));
    }

    pub(crate) fn put_resource(&mut self, row: &ResourceRow) {
        if let Some(account) = AccountId::from_number(row.account).filter(|_| row.kind == OIDC_PROVIDER.kind) {
            self.providers.insert(Uid(row.uid), account);
        }
    }

    pub(crate) fn put_role(&mut self, partition: &str, row: RoleRow) {
        let Some(role) = Role::from_row(row, partition) else { return };
        self.role_names.insert((role.account, role.name.to_ascii_lowercase()), role.uid);
        self.roles.insert(role.uid, Arc::new(role));
    }

    pub(crate) fn put_user(&mut self, partition: &str, row: UserRow) {
        let Some(user) = User::from_row(row, partition) else { return };
        self.forget_credentials(user.uid);
        for identity in user.identities.iter().flatten() {
            self.identities.insert(identity.clone(), user.uid);
        }
        for key in &user.access_keys {
            self.access_keys.insert(key.id.clone(), user.uid);
        }
        self.user_names.insert((user.account, user.name.to_ascii_lowercase()), user.uid);
        self.users.insert(user.uid, Arc::new(user));
    }

    /// Removes a user's identities and access keys from the index, except those that already belong to another user.
    fn forget_credentials(&mut self, uid: Uid) {
        let Some(user) = self.users.get(&uid) else { return };
        for key in &user.access_keys {
            if self.access_keys.get(&key.id) == Some(&uid) {
                self.access_keys.remove(&key.id);
            }
        }
        for identity in user.identities.iter().flatten() {
            if self.identities.get(identity) == Some(&uid) {
                self.identities.remove(identity);
            }
        }
    }

    pub(crate) fn put_policy(&mut self, partition: &str, row: PolicyRow) {
        let (uid, account) = (Uid(row.uid), AccountId::from_number(row.account));
        let (Some(account), Some(kind), Ok(name)) = (account, kind_of(row.kind), PolicyName::parse(&row.name)) else {
            tracing::error!(%uid, "cannot read a policy written by a newer version; principals that use it are denied until this \
                 node is upgraded");
            return;
        };
        let organization = self.organization.as_ref().and_then(|all| OrganizationId::parse(&all.id).ok());
        let arn = match (kind, organization) {
            (PolicyKind::Identity, _) => PolicyArn::of_account(partition, account, &row.path, name),
            (_, Some(id)) => PolicyArn::of_organization(partition, account, id, kind, name),
            (_, None) => return,
        };
        let managed = ManagedPolicy::from_row(row, account, arn, self.policies.get(&uid).map(Arc::as_ref));
        self.policy_names.insert((account, kind, managed.name.to_ascii_lowercase()), uid);
        self.policies.insert(uid, Arc::new(managed));
    }

    pub(crate) fn delete(&mut self, kind: Kind, uid: Uid) {
        match kind {
            Kind::Unit => {
                if let Some(id) = self.unit_ids.remove(&uid) {
                    self.units.remove(&id);
                }
            }
            Kind::Role => {
                if let Some(role) = self.roles.remove(&uid) {
                    forget(&mut self.role_names, &(role.account, role.name.to_ascii_lowercase()), uid);
                }
            }
            Kind::User => {
                self.forget_credentials(uid);
                if let Some(user) = self.users.remove(&uid) {
                    forget(&mut self.user_names, &(user.account, user.name.to_ascii_lowercase()), uid);
                }
            }
            Kind::Resource => drop(self.providers.remove(&uid)),
            Kind::Policy => {
                if let Some(managed) = self.policies.remove(&uid) {
                    let key = (managed.account, managed.arn.kind(), managed.name.to_ascii_lowercase());
                    forget(&mut self.policy_names, &key, uid);
                }
            }
            _ => {}
        }
    }
}

/// Removes a name unless it already belongs to another uid.
fn forget<K: Ord + Clone>(names: &mut Map<K, Uid>, key: &K, uid: Uid) {
    if names.get(key) == Some(&uid) {
        names.remove(key);
    }
}

fn named(names: &Map<(AccountId, String), Uid>, account: AccountId) -> impl Iterator<Item = &Uid> {
    names.range((account, String::new())..).take_while(move |((of, _), _)| *of == account).map(|(_, uid)| uid)
}

#[cfg(test)]
mod tests;
