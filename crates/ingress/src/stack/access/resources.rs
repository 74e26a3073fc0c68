//! Permissions required by requests for generic resources: the operation's action on the resource and on everything
//! that it references.

use bascule_api::fields::Fields;
use bascule_api::json::ContractMessage;

use crate::family::resources::Description;
use crate::operation::Operation;
use crate::stack::access::{Access, Accesses, Asking, Named};

/// Returns the request's resource, or `*` for a listing.
pub(crate) fn resource<K: Description, Q: ContractMessage>(request: &Q, asking: &Asking) -> Named {
    named::<K>(&Fields::of(request), asking)
}

/// Returns all permissions that a request needs.
pub(crate) fn accesses<K: Description, Q: ContractMessage>(
    request: &Q,
    operation: Operation,
    asking: &Asking,
) -> Accesses {
    let fields = Fields::of(request);
    let (on, tags) = (named::<K>(&fields, asking), fields.texts("tags").into_iter().collect());
    let tagging = Access::tagging("events:TagResource", &on, &tags);
    let all = Accesses::one(Access::of(operation, on).with_tags(&tags)).and(tagging);
    if !fields.has("name") {
        return all;
    }
    let given = K::REFERENCES.iter().filter(|field| fields.is_given(field));
    all.and(given.map(|field| {
        let kind = field.trim_end_matches("_arn").replace('_', "-");
        Access::of(operation, asking.resource_given(&kind, &fields.text(field)))
    }))
}

fn named<K: Description>(fields: &Fields, asking: &Asking) -> Named {
    if fields.has("name") { asking.resource(K::KIND, &fields.text("name")) } else { asking.everything() }
}
