//! The permissions that this feature's requests need.

use bascule_permissions::encryption_keys::{key, use_key};
use bascule_permissions::operation::{Operation, OperationRequest};
use bascule_permissions::{Access, Accesses, requires_permission};

use crate::Handlers;

requires_permission! {
    |request, scope, access|
    DescribeEncryptionKey: scope.key_or_alias(scope.account(), &request.name);
    ListEncryptionKeys: scope.everything();
    RotateEncryptionKey | EnableKeyRotation | DisableKeyRotation | DisableEncryptionKey | EnableEncryptionKey
    | ScheduleKeyDeletion | CancelKeyDeletion: key(&request.name, scope);
    RewrapUnderRootKey | DestroyOldRootKeys: scope.whole_cluster();
    RotateDataKeys: match request.all {
        true => scope.whole_cluster(),
        false => scope.by_arn(&request.resource_arn),
    };
    CreateEncryptionKey: match request.name.starts_with("arn:") {
        true => scope.everything(),
        false => key(&request.name, scope),
    } => {
        let key = request.resource(scope);
        let tagging = Access::tagging("kms:TagResource", &key, &request.tags);
        let policy = (!request.policy.is_empty()).then(|| Access::to("kms:PutKeyPolicy", key.clone()));
        Accesses::one(Access::of(Self::OPERATION, key).with_tags(&request.tags)).and(tagging).and(policy)
    };
    // The cache time is guarded like the policy, because it limits how soon a provider can withdraw the key.
    UpdateEncryptionKey: key(&request.name, scope) => {
        if request.policy.is_none() && request.cache_seconds.is_none() {
            return Accesses::one(access);
        }
        let policy = Access::to("kms:PutKeyPolicy", request.resource(scope));
        Accesses::one(policy).and(request.description.is_some().then_some(access))
    };
    RewrapDataKeys: key(&request.name, scope) => {
        let old = request.resource(scope);
        let encrypt = use_key(Some(request.destination_key.as_str()), &old, scope);
        Accesses::one(access).and([Access::to("kms:Decrypt", old)]).and(encrypt)
    };
    // A policy written for AWS that denies deletion also denies this operation, which AWS does not have.
    DestroyEncryptionKey: key(&request.name, scope) => {
        let deletion = Access::of(Operation::ScheduleKeyDeletion, request.resource(scope));
        Accesses::one(access).and([deletion])
    };
}
