//! The permissions that this feature's requests need.

use bascule_api::v1::aws_authorization::Credentials;
use bascule_api::v1::connection_authorization::Method;
use bascule_permissions::encryption_keys::use_key;
use bascule_permissions::operation::OperationRequest;
use bascule_permissions::updates::Update;
use bascule_permissions::{Access, Accesses, requires_permission};

use crate::Handlers;

/// A policy lets rules use the credentials, so managing a connection is not enough to set one.
const PUT_POLICY: &str = "bascule:PutConnectionPolicy";

requires_permission! {
    |request, scope, access|
    DescribeConnection | DeleteConnection | DeauthorizeConnection: scope.connection(&request.name);
    ListConnections | DescribeRoleTokenIssuer: scope.everything();
    CreateConnection: scope.connection(&request.name) => {
        let connection = request.resource(scope);
        let key = use_key(Some(&request.kms_key_identifier), &connection, scope);
        let policy = (!request.policy.is_empty()).then(|| Access::to(PUT_POLICY, connection.clone()));
        Accesses::one(Access::of(Self::OPERATION, connection)).and(key).and(policy)
    };
    UpdateConnection: scope.connection(&request.name) => {
        let connection = request.resource(scope);
        let key = use_key(request.kms_key_identifier.as_deref(), &connection, scope);
        let policy = request.policy.is_some().then(|| Access::to(PUT_POLICY, connection.clone()));
        let sends_role_tokens = match request.authorization.as_ref().and_then(|given| given.method.as_ref()) {
            Some(Method::Aws(aws)) => matches!(aws.credentials, Some(Credentials::WebIdentity(_))),
            other => matches!(other, Some(Method::RoleToken(_))),
        };
        let has_settings =
            request.authorization.is_some() || request.kms_key_identifier.is_some() || request.policy.is_some();
        let only_policy = request.authorization.is_none() && request.kms_key_identifier.is_none();
        let update = has_settings.then_some(Update::Connection { sends_role_tokens, only_policy });
        Accesses::one(Access::of(Self::OPERATION, connection)).and(key).and(policy).updating(update)
    };
    RotateRoleTokenKey: scope.whole_cluster();
}
