//! Permissions required by requests for generic resources: the operation's action on the resource and on everything
//! that it references.

use bascule_api::fields::Fields;
use bascule_api::json::ContractMessage;

use crate::handlers::resources::{ArnForm, ResourceDefinition};
use crate::operation::{Operation, OperationRequest};
use crate::stack::access::encryption_keys::use_key;
use crate::stack::access::updates::{Update, has_settings};
use crate::stack::access::{Access, Accesses, NamedResource, RequestScope, ResourceLookup};

/// Returns the request's resource, or `*` for a listing.
pub(crate) fn resource<K: ResourceDefinition, Q: ContractMessage>(
    request: &Q,
    request_scope: &RequestScope,
) -> NamedResource {
    named::<K>(&Fields::of(request), request_scope)
}

/// Returns all permissions that a request needs.
pub(crate) fn accesses<K: ResourceDefinition, Q: ContractMessage>(
    request: &Q,
    operation: Operation,
    request_scope: &RequestScope,
) -> Accesses {
    let fields = Fields::of(request);
    let (on, tags) = (named::<K>(&fields, request_scope), fields.texts("tags").into_iter().collect());
    let tagging = Access::tagging("events:TagResource", &on, &tags);
    let key = use_key(Some(&fields.text("kms_key_identifier")), &on, request_scope);
    let all = Accesses::one(Access::of(operation, on).with_tags(&tags)).and(tagging).and(key);
    if !fields.has("name") {
        return all;
    }
    let kind = |field: &str| field.trim_end_matches("_arn").replace('_', "-");
    let given: Vec<&str> = K::REFERENCES.iter().copied().filter(|field| fields.is_given(field)).collect();
    let on_given = |operation: Operation| {
        let resources = given.iter().map(|field| request_scope.resource_by_arn(&kind(field), &fields.text(field)));
        resources.map(|resource| Access::of(operation, resource)).collect::<Vec<_>>()
    };
    let (all, create) = (all.and(on_given(operation)), <K::Create as OperationRequest>::OPERATION);
    let connection = given.iter().find_map(|field| {
        let lookup = request_scope.resource_by_arn(&kind(field), &fields.text(field)).lookup;
        if let ResourceLookup::Connection(name) = lookup { Some(name) } else { None }
    });
    if operation == create {
        return all.updating(connection.map(Update::NewDestination));
    }
    if !operation.changes() || !has_settings(&fields) {
        return all;
    }
    let replaced = given.iter().copied().map(kind).collect();
    all.and(on_given(create)).updating(Some(Update::Resource { create, replaced, connection }))
}

fn named<K: ResourceDefinition>(fields: &Fields, request_scope: &RequestScope) -> NamedResource {
    let name = fields.text("name");
    match K::ARN_FORM {
        ArnForm::Cluster => request_scope.cluster_resource(K::KIND, &name),
        _ if !fields.has("name") => request_scope.everything(),
        ArnForm::Events => request_scope.resource(K::KIND, &name),
        ArnForm::Iam => request_scope.iam_resource(K::KIND, &name),
        ArnForm::Target => request_scope.target_resource(K::KIND, &name),
    }
}
