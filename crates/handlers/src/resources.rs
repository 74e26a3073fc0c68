//! Generic create, describe, update, delete and list handlers for resource kinds that implement [`ResourceDefinition`].
//!
//! In: API requests, and each kind's [`ResourceDefinition`].
//! Out: commands that store the submitted settings unchanged, and responses built from the stored settings.
//! Never: per-kind field mapping. Requests, stored resources and responses use the same field names.
//!
//! Storage, paging, idempotency, permissions, references, tags, policies, `plan`, `apply` and `export` are generic. To
//! add a resource type, copy what is there for `ApiDestination` in each step:
//!
//! 1. In `statemachine::level::resources`, list the type with the form of its ARN and its stored fields, under a new
//!    feature. Add it to `API_KINDS` there, and name that entry in `LEVELS`.
//! 2. Write a `.proto` file with create, describe, update, delete and list. Generic code finds fields by name, so keep
//!    `name`, `description`, `request_id`, `validate_only`, `allow_stale`, `name_prefix`, `page_size`, `page_token`,
//!    `next_page_token`, `control_index`, `warnings`, `arn`, `creation_time` and `last_modified_time`. The other fields
//!    of the create request are stored. Each needs a field of the same name in the resource, and an `optional` one in
//!    the update request. A field `tags` makes the type taggable.
//! 3. Describe the type in a module among its feature's handlers, with its references, validation, quota and ranges.
//!    Zero means unset: set defaults in `check`, and refuse an explicit zero in `check_update`.
//! 4. Add five rows to `policy::catalog::operations`, and add the type to the rows of the tag operations. Add the ARN
//!    form to `RESOURCES` in `policy::catalog`. The prefix `events:` lets `BasculeAuditor` read and export the type.
//!    `resource_handlers!` writes the handlers and permissions. List the operations in `feature!`.
//! 5. Add the service to `crates/api/src/client.rs`. In `plan::catalog`, describe the type like `DESTINATION`, and add
//!    it to `RESOURCE_TYPES` after the types that it refers to.
//! 6. In `crates/cli/src/verbs`, copy `destination.rs`, with a flag per field, and add the command in `verbs.rs`.
//!    `resource/macros.rs` there shows all that `commands!` takes.
//! 7. Run `./x test`, which names the test tables to extend. Regenerate the CLI's snapshots (`BASCULE_SNAPSHOTS=write`)
//!    and the references (`./x docs --generate`), and update the manual and the changelog.
//!
//! `definition` has all that a type can declare. For examples, see registries (another ARN service, a policy), partners
//! (a type of the management account), schemas (children, versions), webhook sources (secrets, rights on other
//! resources) and validators (references, `prepare`).

pub mod access;
mod calls;
mod changes;
pub mod definition;
mod kind;
pub mod reads;
pub mod references;
pub mod requests;
mod secrets;
mod settings;

use bascule_api::fields::Fields;
use bascule_api::status::Refusal;
use bascule_ingress::errors;
use bascule_model::arn::{Arn, Scope};
use bascule_model::fault::{Fault, Kind as Noun};
use bascule_statemachine::codec::control::ResourceKey;
use bascule_statemachine::level::resources::ResourceLevels;
use bascule_view::Resource;

pub use bascule_permissions::resources::Needs;
pub use bascule_permissions::resources::Permission;
pub use bascule_permissions::resources::Reference;
pub use definition::Draft;
pub use definition::PolicyRules;
pub use definition::ResourceDefinition;
pub use requests::{ResourceChange, check_change, check_create, check_describe, check_list, check_update};

/// Converts a field name to EventBridge's spelling, such as `ConnectionArn`.
fn member(field: &str) -> String {
    let capital = |word: &str| {
        let mut letters = word.chars();
        letters.next().map(|first| first.to_ascii_uppercase().to_string() + letters.as_str()).unwrap_or_default()
    };
    field.split('_').map(capital).collect()
}

/// Replaces the generic word "resource" in a state machine error with the kind's own name.
pub fn specialize_error<K: ResourceDefinition>(refusal: Refusal) -> Refusal {
    name_kind(refusal, K::KIND, K::NOUN)
}

/// The error can also be about a parent or a reference, which is then named by its kind.
pub fn name_kind(refusal: Refusal, own_kind: &str, own_noun: &str) -> Refusal {
    let about = refusal.resource.as_ref().filter(|about| about.kind == Noun::Resource.word());
    let Some((kind, name)) = about.and_then(|about| about.name.split_once('/')) else { return refusal };
    let (noun, name) = (if kind == own_kind { own_noun.to_owned() } else { kind.replace('-', " ") }, name.to_owned());
    let message = refusal.message.replace(&format!("resource `{kind}/"), &format!("{noun} `"));
    Refusal { message, ..refusal }.with_metadata("name", name.clone()).with_resource(noun, name)
}

/// The error for a resource that does not exist.
pub fn missing<K: ResourceDefinition>(name: &str) -> Refusal {
    missing_named(K::KIND, K::NOUN, name)
}

fn missing_named(kind: &str, noun: &str, name: &str) -> Refusal {
    name_kind(errors::fault(Fault::not_found(Noun::Resource, format!("{kind}/{name}"))), kind, noun)
}

/// Like [`missing`], for a parent or a reference.
pub fn missing_of_kind(kind: &str, name: &str) -> Refusal {
    name_kind(errors::fault(Fault::not_found(Noun::Resource, format!("{kind}/{name}"))), "", "")
}

/// The ARN of a resource.
pub fn arn<K: ResourceDefinition>(scope: &Scope, name: &str) -> String {
    K::LEVELS.arn_of(scope, name)
}

/// Decodes the resource's stored settings. They have no tags, policy or secrets.
pub fn stored<K: ResourceDefinition>(resource: &Resource) -> Result<Fields, Refusal> {
    Fields::read::<K::Create>(&resource.spec).map_err(|error| errors::internal(&error.to_string()))
}

/// Returns the generic resource that an ARN names, if its kind has tags.
pub fn tagged(arn: &Arn) -> Option<ResourceKey> {
    // Only the canonical ARN was authorized.
    let arn = arn.canonical();
    let (kind, name) = ResourceLevels::of_arn(&arn)?;
    // API destinations get their tags only after they are created.
    let has_tags = kind.has_setting("tags") || kind.arn.service == "events";
    has_tags.then(|| ResourceKey { kind: kind.kind.to_owned(), name: name.to_owned() })
}

/// Generates the handlers and permission requirements of a resource kind from its five request types.
///
/// `@each` does so for single requests. `@permissions` and `@handlers` each generate one of the two.
#[macro_export]
macro_rules! resource_handlers {
    ($kind:ident: $create:ident, $describe:ident, $update:ident, $delete:ident, $list:ident $(,)?) => {
        $crate::resource_handlers!(@each $kind:
            $create check_create::<$kind> => create_resource;
            $describe check_describe::<$kind, _> => describe_resource;
            $update check_update::<$kind, _> => update_resource;
            $delete check_change::<$kind, _> => delete_resource;
            $list check_list::<$kind, _> => list_resources;
        );
    };
    (@permissions $kind:ident: $request:ident) => {
        impl bascule_permissions::RequiresPermissions<Handlers> for $request {
            fn resource(&self, asking: &bascule_permissions::RequestScope) -> bascule_permissions::NamedResource {
                $crate::resources::access::resource::<$kind, _>(self, asking)
            }

            fn accesses(&self, asking: &bascule_permissions::RequestScope) -> bascule_permissions::Accesses {
                let operation = <Self as bascule_permissions::operation::OperationRequest>::OPERATION;
                $crate::resources::access::accesses::<$kind, _>(self, operation, asking)
            }
        }
    };
    (@each $kind:ident: $($request:ident $check:ident::<$($of:tt),+> => $work:ident;)+) => {$(
        $crate::resource_handlers!(@permissions $kind: $request);
        $crate::resource_handlers!(@handlers $kind: $request $check::<$($of),+> => $work;);
    )+};
    (@handlers $kind:ident: $($request:ident $check:ident::<$($of:tt),+> => $work:ident;)+) => {$(
        impl bascule_ingress::routes::RequestHandler<$request> for Handlers {
            fn handle(&self, request: bascule_ingress::stack::Incoming<$request>) -> bascule_ingress::stack::Answer<'_, $request> {
                let work = |validated| self.$work::<$kind, _>(validated);
                self.stack.run(request, $crate::resources::$check::<$($of),+>, work)
            }
        }
    )+};
}

#[cfg(test)]
mod tests;
