//! Finds the customer-managed keys on which a request also needs `kms:Decrypt` or `kms:GenerateDataKey`.

use bascule_model::uid::Uid;
use bascule_policy::request::{Value, Values};
use bascule_statemachine::codec::control::keys;
use bascule_view::{EncryptionKey, View};

use crate::payload_read::omits_event;
use crate::resolved_resource::ResolvedResource;
use crate::{
    AuthzDenial, AuthzRequest, Caller, CallerKind, Observer, Requirement, ResourceRef, is_foreign, require, via_service,
};

/// The action for reading data that a key protects.
pub(super) const DECRYPT: &str = "kms:Decrypt";
/// The action for writing such data.
pub(super) const ENCRYPT: &str = "kms:GenerateDataKey";

/// The actions for which AWS uses the resource's key as the caller. For a bus, it does so as the service.
const WRITES: [&str; 2] = ["sqs:SendMessage", "logs:PutLogEvents"];

/// The actions that reveal a resource's events or messages.
const READS: [&str; 10] = [
    "sqs:ReceiveMessage",
    "bascule:TailEvents",
    "bascule:GetEvent",
    "bascule:ReadEventHistory",
    "bascule:ListDeadLetters",
    "bascule:ReadArchive",
    "events:StartReplay",
    "events:CreateArchive",
    "logs:GetLogEvents",
    "logs:FilterLogEvents",
];

pub(super) fn check(
    view: &View,
    caller: &Caller,
    request: &AuthzRequest<'_>,
    requirement: Requirement,
    observe: Observer,
) -> Result<(), AuthzDenial> {
    keys_to_decrypt(view, request).into_iter().try_for_each(|key| {
        ask(view, request, (DECRYPT, key), |decrypt| {
            require(view, caller, decrypt, requirement, observe)
                .map_err(|denial| explained(&denial, &format!("{DECRYPT} on `{}`", decrypt.arn)))
        })
    })?;
    // A call that reads now gets nothing under such a key, so only one that sets up a route needs an `Allow` for it.
    let of_disabled = if requirement == Requirement::Allow { Requirement::OnlyNoDeny } else { requirement };
    for key in disabled_keys(view, request).into_iter().filter(|_| Requirement::OnlyNoDeny.applies(view)) {
        ask(view, request, (DECRYPT, key), |decrypt| {
            require(view, caller, decrypt, of_disabled, observe)
                .map_err(|denial| explained(&denial, &format!("{DECRYPT} on `{}`", decrypt.arn)))
        })?;
    }
    let Some(key) = key_to_encrypt(view, caller, request) else { return Ok(()) };
    ask(view, request, (ENCRYPT, key), |encrypt| {
        require(view, caller, encrypt, Requirement::NoDeny, observe).map_err(|denial| {
            // The keys of other accounts are not revealed.
            let name = if is_foreign(caller, encrypt) { "its key".to_owned() } else { format!("`{}`", encrypt.arn) };
            explained(&denial, &format!("{ENCRYPT} on {name}"))
        })
    })
}

fn explained(denial: &AuthzDenial, needed: &str) -> AuthzDenial {
    let explain = |why: &str| format!("it also needs {needed}: {why}");
    AuthzDenial { public_reason: explain(&denial.public_reason), why: explain(&denial.why) }
}

/// Builds the request for an action on a key that is used for the resource of `request`.
pub(super) fn ask<T>(
    view: &View,
    request: &AuthzRequest<'_>,
    (action, key): (&str, &EncryptionKey),
    then: impl FnOnce(&AuthzRequest<'_>) -> T,
) -> T {
    let arn = view.cluster.as_ref().map(|cluster| key.arn(&cluster.scope)).unwrap_or_default();
    let on = ResourceRef::Resource { kind: keys::KIND, name: &key.name };
    let is_given = |key: &str| request.keys.iter().any(|(given, _)| given.eq_ignore_ascii_case(key));
    let via = via_service(view, request.arn).filter(|(key, _)| !is_given(key));
    let via = via.as_ref().map(|(key, service)| (*key, Values::One(Value::Text(service))));
    let keys: Vec<_> = request.keys.iter().copied().chain(via).collect();
    then(&AuthzRequest { action, arn: &arn, owner: key.account, on, keys: &keys, ..*request })
}

/// Returns the key of the queue or log group that the request writes to. Services use keys without a permission.
pub(super) fn key_to_encrypt<'a>(
    view: &'a View,
    caller: &Caller,
    request: &AuthzRequest<'_>,
) -> Option<&'a EncryptionKey> {
    if view.keys.is_empty()
        || !WRITES.iter().any(|write| write.eq_ignore_ascii_case(request.action))
        || matches!(caller.who, CallerKind::Service { .. })
        || !Requirement::NoDeny.applies(view)
    {
        return None;
    }
    let owner = match ResolvedResource::of(request, view) {
        ResolvedResource::Queue(queue) => queue.uid,
        ResolvedResource::Resource(group) => group.uid,
        _ => return None,
    };
    view.keys.key_of(owner).map(|key| &**key)
}

/// Returns the keys that guard the data that the request reads.
pub(super) fn keys_to_decrypt<'a>(view: &'a View, request: &AuthzRequest<'_>) -> Vec<&'a EncryptionKey> {
    owners_read(view, request).flat_map(|owner| view.keys.guards_of(owner)).map(|key| &**key).collect()
}

/// Returns the earlier keys that guard that data once they are enabled again. A route or a replay outlasts its call, so
/// they count now. A receive needs no such check, because it checks the key of each message.
fn disabled_keys<'a>(view: &'a View, request: &AuthzRequest<'_>) -> Vec<&'a EncryptionKey> {
    let owners = owners_read(view, request).filter(|owner| view.queue_by_uid(*owner).is_none());
    owners.flat_map(|owner| view.keys.disabled_guards_of(owner)).map(|key| &**key).collect()
}

/// Returns the resources under whose keys the request reads.
fn owners_read(view: &View, request: &AuthzRequest<'_>) -> impl Iterator<Item = Uid> + use<> {
    if view.keys.is_empty()
        || !READS.iter().any(|read| read.eq_ignore_ascii_case(request.action))
        || omits_event(request)
    {
        return [None, None].into_iter().flatten();
    }
    let owners = match ResolvedResource::of(request, view) {
        ResolvedResource::Bus(bus) => [Some(bus.uid), None],
        ResolvedResource::Queue(queue) => [Some(queue.uid), None],
        // An archive uses the key of its bus whenever it has none of its own.
        ResolvedResource::Resource(archive) => {
            let shares_key = !view.keys.has_had_own_key_since(archive.uid, archive.created);
            [Some(archive.uid), archive.reference("event-bus").filter(|_| shares_key)]
        }
        _ => [None, None],
    };
    owners.into_iter().flatten()
}
