//! Copies the accounts, users, roles and policies of the emulator's first node to another, because IAM is global in AWS.
//!
//! Credentials are not copied: the first node checks them for all.

use futures_util::future::BoxFuture;

use bascule_api::iam::v1 as iam;
use bascule_api::status::Refusal;
use bascule_ingress::signed::{ApiRequest, SignedCaller};
use bascule_ingress::stack::ClientInfo;
use bascule_model::name::AccountId;
use bascule_model::policy::PolicyKind;
use bascule_view::iam_index::{Grants, IamIndex, Role, User};

use crate::dev::{ACCOUNT_ROLE, DEADLINE};
use crate::dispatch::Endpoint;

/// That of a new role, because its own may name a role that is created later.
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

/// Makes the changes that the first node has had since the last call.
pub(crate) async fn update(endpoint: &Endpoint, client: &ClientInfo) -> Result<(), Refusal> {
    let (Some(dev), Some(node)) = (&endpoint.dev, endpoint.emulator_node().filter(|node| node.number > 0)) else {
        return Ok(());
    };
    let mut copied = endpoint.emulated.copied_iam.lock().await;
    let from = node.emulator.first()?.views.current();
    if *copied == from.index {
        return Ok(());
    }
    let management = from.iam.organization().map(|organization| organization.management);
    for account in from.iam.accounts().filter(|it| !it.closed).map(|it| it.id).collect::<Vec<_>>() {
        let to = endpoint.views.current();
        let administrator = (management == Some(account)).then_some(dev.administrator);
        let pair = Account { id: account, from: &from.iam, to: &to.iam, administrator };
        let (changes, trusts) = (pair.changes(), pair.trusts());
        if changes.is_empty() && trusts.is_empty() && to.iam.account(account).is_some() {
            continue;
        }
        let work = async {
            let caller = dev.administrator_of(&endpoint.api, client, Some(account)).await?;
            for change in changes {
                change(&caller).await?;
            }
            for change in trusts {
                // It may name a principal that no longer exists.
                if let Err(refusal) = change(&caller).await {
                    tracing::warn!(why = refusal.message, "cannot copy a trust policy to another region");
                }
            }
            Ok(())
        };
        endpoint.own_call(client, "CopyIam", Box::pin(work)).await?;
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

/// The calls that take away what `$old` has and `$new` lacks, and then those that add the rest.
macro_rules! grants {
    ($old:expr, $new:expr, $field:ident: $name:expr, $delete:ident, $detach:ident, $update:ident, $put:ident, $attach:ident) => {{
        let (old, new): (&Grants, &Grants) = ($old, $new);
        let attached = |grants: &Grants| Vec::from_iter(grants.attached.iter().map(ToString::to_string));
        let boundary = |grants: &Grants| grants.boundary.as_ref().map(ToString::to_string).unwrap_or_default();
        let (mut removals, mut additions) = (Vec::new(), Vec::new());
        for name in old.inline.keys().filter(|name| !new.inline.contains_key(*name)) {
            removals.push(change!($delete { $field: $name.clone(), policy_name: name.clone() }));
        }
        for arn in attached(old).into_iter().filter(|arn| !attached(new).contains(arn)) {
            removals.push(change!($detach { $field: $name.clone(), policy_arn: arn }));
        }
        if boundary(old) != boundary(new) {
            removals.extend(
                old.boundary
                    .iter()
                    .map(|_| change!($update { $field: $name.clone(), permissions_boundary: Some(String::new()) })),
            );
            additions.extend(
                new.boundary
                    .iter()
                    .map(|_| change!($update { $field: $name.clone(), permissions_boundary: Some(boundary(new)) })),
            );
        }
        for (name, text) in new.inline.iter().filter(|(name, text)| old.inline.get(*name) != Some(*text)) {
            additions.push(change!($put {
                $field: $name.clone(),
                policy_name: name.clone(),
                policy_document: text.clone()
            }));
        }
        for arn in attached(new).into_iter().filter(|arn| !attached(old).contains(arn)) {
            additions.push(change!($attach { $field: $name.clone(), policy_arn: arn }));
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
        let update = |role: &Role| {
            let (name, document) = (role.name.clone(), role.trust_document.clone());
            change!(UpdateAssumeRolePolicyRequest { role_name: name, assume_role_policy_document: document })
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
