//! Copies the accounts, users, roles and policies of the emulator's first node to another: IAM is global in AWS.
//!
//! Credentials are not copied: the first node checks them for all.

use std::sync::{Arc, Weak};

use futures_util::future::BoxFuture;

use bascule_api::iam::v1 as iam;
use bascule_api::status::Refusal;
use bascule_ingress::signed::{ApiRequest, SignedCaller};
use bascule_ingress::stack::ClientInfo;
use bascule_model::name::AccountId;
use bascule_model::policy::PolicyKind;
use bascule_view::iam_index::{Grants, IamIndex, Role, User};

use crate::dev::nodes::Emulator;
use crate::dev::{ACCOUNT_ROLE, DEADLINE};
use crate::dispatch::Endpoint;

/// That of a role whose own is not copied yet, because it may name a role that is created later, or cannot be copied.
const NO_TRUST: &str = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Action":"sts:AssumeRole",
    "Principal":{"Service":"events.amazonaws.com"}}]}"#;

type Change = Box<dyn for<'a> FnOnce(&'a SignedCaller) -> BoxFuture<'a, Result<(), Refusal>> + Send>;

/// A call whose other fields have their defaults.
macro_rules! change {
    ($request:ident { $($field:ident: $value:expr),+ $(,)? }) => {
        change(iam::$request { $($field: $value,)+ ..Default::default() })
    };
}

fn change<Q: ApiRequest>(request: Q) -> Change {
    Box::new(move |caller| Box::pin(async move { caller.call(request, DEADLINE).await.map(drop) }))
}

/// Keeps a node up to date without requests, because deliveries use roles too.
pub(super) async fn follow(emulator: Arc<Emulator>, endpoint: Weak<Endpoint>) {
    emulator.ready().await;
    let Ok(mut changes) = emulator.first().map(|first| first.views.changes()) else { return };
    while changes.changed().await.is_ok()
        && let Some(endpoint) = endpoint.upgrade()
    {
        update_or_warn(&endpoint).await;
    }
}

pub(super) async fn update_or_warn(endpoint: &Endpoint) {
    if let Err(refusal) = update(endpoint).await {
        tracing::warn!(why = refusal.message, "a region of the emulator has outdated users or roles");
    }
}

/// Makes the changes that the first node has had since the last call.
pub(super) async fn update(endpoint: &Endpoint) -> Result<(), Refusal> {
    let (Some(dev), Some(node)) = (&endpoint.dev, endpoint.emulator_node().filter(|node| node.number > 0)) else {
        return Ok(());
    };
    let mut copied = endpoint.emulated.copied_iam.lock().await;
    let from = node.emulator.first()?.views.current();
    if *copied == from.index {
        return Ok(());
    }
    let client = &ClientInfo::internal("emulator", dev.administrator);
    let management = from.iam.organization().map(|organization| organization.management);
    let accounts: Vec<_> = from.iam.accounts().filter(|it| !it.closed).map(|it| it.id).collect();
    // A trust policy may name a principal of any account.
    for are_trusts in [false, true] {
        for &id in &accounts {
            let (to, administrator) = (endpoint.views.current(), (management == Some(id)).then_some(dev.administrator));
            let account = Account { id, from: &from.iam, to: &to.iam, administrator };
            let changes = if are_trusts { account.trusts() } else { account.changes() };
            if changes.is_empty() && to.iam.account(id).is_some() {
                continue;
            }
            let work = async {
                let caller = dev.administrator_of(&endpoint.api, client, Some(id)).await?;
                for change in changes {
                    change(&caller).await?;
                }
                Ok(())
            };
            endpoint.own_call(client, "CopyIam", Box::pin(work)).await?;
        }
    }
    *copied = from.index;
    Ok(())
}

/// One account on two nodes.
struct Account<'a> {
    id: AccountId,
    from: &'a IamIndex,
    to: &'a IamIndex,
    /// The user who administers the account. Without one, that is [`ACCOUNT_ROLE`]. Each node keeps its own.
    administrator: Option<&'a str>,
}

/// The [`Steps`] from `$old` to `$new`, with the calls for a role or those for a user.
macro_rules! grants {
    (
        $old:expr, $new:expr, $field:ident: $name:expr,
        $delete:ident, $detach:ident, $update:ident, $put:ident, $attach:ident
    ) => {{
        let (old, new, name): (&Grants, &Grants, _) = ($old, $new, || $name.clone());
        let attached = |grants: &Grants| Vec::from_iter(grants.attached.iter().map(ToString::to_string));
        let boundary = |grants: &Grants| grants.boundary.as_ref().map(ToString::to_string);
        let set_boundary = |arn| change!($update { $field: name(), permissions_boundary: Some(arn) });
        let (mut removals, mut additions) = (Vec::new(), Vec::new());
        for policy in old.inline.keys().filter(|policy| !new.inline.contains_key(*policy)) {
            removals.push(change!($delete { $field: name(), policy_name: policy.clone() }));
        }
        for arn in attached(old).into_iter().filter(|arn| !attached(new).contains(arn)) {
            removals.push(change!($detach { $field: name(), policy_arn: arn }));
        }
        if boundary(old) != boundary(new) {
            removals.extend(boundary(old).map(|_| set_boundary(String::new())));
            additions.extend(boundary(new).map(set_boundary));
        }
        for (key, text) in new.inline.iter().filter(|(key, text)| old.inline.get(*key) != Some(*text)) {
            additions.push(change!($put { $field: name(), policy_name: key.clone(), policy_document: text.clone() }));
        }
        for arn in attached(new).into_iter().filter(|arn| !attached(old).contains(arn)) {
            additions.push(change!($attach { $field: name(), policy_arn: arn }));
        }
        (removals, additions)
    }};
}

/// What is taken away before the managed policies change, and what is added after.
type Steps = (Vec<Change>, Vec<Change>);

impl<'a> Account<'a> {
    fn changes(&self) -> Vec<Change> {
        let (mut removals, mut additions) = (Vec::new(), Vec::new());
        for role in self.roles(self.to).filter(|role| self.from.role_of(&role.arn).is_none()) {
            removals.push(change!(DeleteRoleRequest { role_name: role.name.clone() }));
        }
        for user in self.users(self.to).filter(|user| same_user(self.from, user).is_none()) {
            removals.push(change!(DeleteUserRequest { user_name: user.name.clone() }));
        }
        let roles = self.roles(self.from).map(|role| role_steps(self.to.role_of(&role.arn).map(|it| &**it), role));
        let users = self.users(self.from).map(|user| user_steps(same_user(self.to, user), user));
        for (before, after) in roles.chain(users) {
            removals.extend(before);
            additions.extend(after);
        }
        removals.into_iter().chain(self.policies()).chain(additions).collect()
    }

    fn policies(&self) -> Vec<Change> {
        let mut changes = Vec::new();
        for old in self.to.policies(self.id, PolicyKind::Identity).filter(|old| self.from.policy(&old.arn).is_none()) {
            changes.push(change!(DeletePolicyRequest { policy_arn: old.arn.to_string() }));
        }
        for new in self.from.policies(self.id, PolicyKind::Identity) {
            let (arn, document) = (|| new.arn.to_string(), new.document().to_owned());
            match self.to.policy(&new.arn) {
                None => changes.push(change!(CreatePolicyRequest {
                    policy_name: new.name.clone(),
                    path: new.path.clone(),
                    policy_document: document
                })),
                Some(old) if old.document() != document => changes.extend([
                    change!(CreatePolicyVersionRequest {
                        policy_arn: arn(),
                        policy_document: document,
                        set_as_default: true
                    }),
                    change!(DeletePolicyVersionRequest {
                        policy_arn: arn(),
                        version_id: format!("v{}", old.default_version)
                    }),
                ]),
                Some(_) => {}
            }
        }
        changes
    }

    fn trusts(&self) -> Vec<Change> {
        let differs =
            |role: &&Role| self.to.role_of(&role.arn).is_none_or(|old| old.trust_document != role.trust_document);
        let update = |role: &Role| -> Change {
            let [own, none] = [role.trust_document.clone(), NO_TRUST.to_owned()].map(|text| {
                change!(UpdateAssumeRolePolicyRequest {
                    role_name: role.name.clone(),
                    assume_role_policy_document: text
                })
            });
            Box::new(move |caller| {
                Box::pin(async move {
                    let Err(refusal) = own(caller).await else { return Ok(()) };
                    tracing::warn!(
                        why = refusal.message,
                        "cannot copy a trust policy; nobody can use the role in this region"
                    );
                    none(caller).await
                })
            })
        };
        self.roles(self.from).filter(differs).map(update).collect()
    }

    fn roles(&self, iam: &'a IamIndex) -> impl Iterator<Item = &'a Role> {
        iam.roles(self.id).map(|it| &**it).filter(|role| self.administrator.is_some() || role.name != ACCOUNT_ROLE)
    }

    fn users(&self, iam: &'a IamIndex) -> impl Iterator<Item = &'a User> {
        iam.users(self.id).map(|it| &**it).filter(|user| self.administrator != Some(&user.name))
    }
}

fn same_user<'a>(iam: &'a IamIndex, user: &User) -> Option<&'a User> {
    iam.user(user.account, &user.name).map(|it| &**it).filter(|found| found.arn == user.arn)
}

fn role_steps(old: Option<&Role>, new: &Role) -> Steps {
    let (none, name) = (Grants::default(), || new.name.clone());
    let had = old.map_or(&none, |old| &old.grants);
    let (mut removals, mut additions) = grants!(had, &new.grants, role_name: new.name, DeleteRolePolicyRequest,
        DetachRolePolicyRequest, UpdateRoleRequest, PutRolePolicyRequest, AttachRolePolicyRequest);
    removals.extend(
        removed_tags(had, &new.grants).map(|keys| change!(UntagRoleRequest { role_name: name(), tag_keys: keys })),
    );
    additions
        .extend(added_tags(had, &new.grants).map(|tags| change!(TagRoleRequest { role_name: name(), tags: tags })));
    if old.is_none() {
        let (path, trust) = (new.path.clone(), NO_TRUST.to_owned());
        additions.insert(
            0,
            change!(CreateRoleRequest { role_name: name(), path: path, assume_role_policy_document: trust }),
        );
    }
    (removals, additions)
}

fn user_steps(old: Option<&User>, new: &User) -> Steps {
    let (none, name) = (Grants::default(), || new.name.clone());
    let had = old.map_or(&none, |old| &old.grants);
    let (mut removals, mut additions) = grants!(had, &new.grants, user_name: new.name, DeleteUserPolicyRequest,
        DetachUserPolicyRequest, UpdateUserRequest, PutUserPolicyRequest, AttachUserPolicyRequest);
    removals.extend(
        removed_tags(had, &new.grants).map(|keys| change!(UntagUserRequest { user_name: name(), tag_keys: keys })),
    );
    additions
        .extend(added_tags(had, &new.grants).map(|tags| change!(TagUserRequest { user_name: name(), tags: tags })));
    if old.is_none() {
        additions.insert(0, change!(CreateUserRequest { user_name: name(), path: new.path.clone() }));
    }
    (removals, additions)
}

fn removed_tags(old: &Grants, new: &Grants) -> Option<Vec<String>> {
    Some(Vec::from_iter(old.tags.keys().filter(|key| !new.tags.contains_key(*key)).cloned()))
        .filter(|it| !it.is_empty())
}

fn added_tags<T: FromIterator<(String, String)>>(old: &Grants, new: &Grants) -> Option<T> {
    (old.tags != new.tags && !new.tags.is_empty()).then(|| new.tags.clone().into_iter().collect())
}
