//! Adds the permissions that come with sending events to a log group, and with reading or erasing them.
//!
//! Nobody has decided who may read a group that was created by its first write, and its name may be a mistake. So it is
//! as closed as its sources.

use bascule_model::arn::Arn;
use bascule_model::uid::Uid;
use bascule_policy::request::{Value, Values};
use bascule_statemachine::codec::control::keys;
use bascule_statemachine::codec::control::log_sources::LogSource;
use bascule_statemachine::control::log_group::KIND;
use bascule_view::{EncryptionKey, View, log_groups};

use crate::payload_read::{self, Origin};
use crate::{AuthzDenial, AuthzRequest, Caller, Observer, Requirement, ResourceRef, key_use, require, via_service};

pub(super) const CREATE: &str = "logs:CreateLogGroup";
const READS: [&str; 2] = ["logs:GetLogEvents", "logs:FilterLogEvents"];
/// The actions that decide how long the events are kept, and under which key.
const CHANGES: [&str; 6] = [
    CREATE,
    "logs:AssociateKmsKey",
    "logs:DeleteLogGroup",
    "logs:DeleteLogStream",
    "logs:PutRetentionPolicy",
    "logs:DeleteRetentionPolicy",
];

pub(super) fn check(
    view: &View,
    caller: &Caller,
    request: &AuthzRequest<'_>,
    observe: Observer,
) -> Result<(), AuthzDenial> {
    let is = |action: &str| action.eq_ignore_ascii_case(request.action);
    let further = |why| Further { view, caller, request, observe, why };
    // A call that names a stream writes by itself, and sets up no target or delivery log.
    if is("logs:PutLogEvents") && !request.arn.contains(":log-stream:") {
        let Ok(arn) = Arn::parse("Arn", request.arn) else { return Ok(()) };
        return match log_groups::of_arn(view, &arn).map(|group| view.keys.key_of(group.uid)) {
            Some(Some(key)) => further("has a key").key(key_use::ENCRYPT, (key, request.arn), Requirement::NoDeny),
            None if view.settings().require_log_groups && view.account_here(&arn) == caller.account => {
                further("does not exist").require(&AuthzRequest { action: CREATE, ..*request }, Requirement::NoDeny)
            }
            _ => Ok(()),
        };
    }
    let ResourceRef::Resource { kind: KIND, name } = request.on else { return Ok(()) };
    let is_read = READS.into_iter().any(is);
    let group = view.resource(KIND, request.owner, name).filter(|_| is_read || CHANGES.into_iter().any(is));
    let sources = group.and_then(|group| log_groups::sources(view, group)).unwrap_or_default();
    // A group whose sources cannot be read can still be deleted.
    let mut sources = sources.iter().filter(|source| is_read || !source.arn.is_empty());
    sources.try_for_each(|source| further("was created automatically").source(source, is_read))
}

/// Checks further permissions of a request.
struct Further<'a> {
    view: &'a View,
    caller: &'a Caller,
    request: &'a AuthzRequest<'a>,
    observe: Observer,
    /// Follows "the log group" in a denial.
    why: &'static str,
}

impl Further<'_> {
    fn require(&self, needed: &AuthzRequest<'_>, requirement: Requirement) -> Result<(), AuthzDenial> {
        require(self.view, self.caller, needed, requirement, self.observe).map_err(|mut denial| {
            for reason in [&mut denial.public_reason, &mut denial.why] {
                *reason = format!(
                    "the log group {}, so it also needs {} on `{}`: {reason}",
                    self.why, needed.action, needed.arn
                );
            }
            denial
        })
    }

    fn source(&self, source: &LogSource, is_read: bool) -> Result<(), AuthzDenial> {
        let Some(owner) = Arn::parse("Arn", &source.arn).ok().and_then(|arn| arn.account()) else {
            let why = "the sources of the log group cannot be read; delete the group".to_owned();
            return Err(AuthzDenial { public_reason: why.clone(), why });
        };
        let (action, arn, on) = match source.arn.split_once(":event-bus/") {
            Some((_, bus)) => ("bascule:TailEvents", source.arn.clone(), ResourceRef::Bus(bus)),
            None => (
                "scheduler:GetSchedule",
                source.arn.replacen(":schedule-group/", ":schedule/", 1) + "/*",
                ResourceRef::Nothing,
            ),
        };
        let read = AuthzRequest { action, arn: &arn, owner, on, tags: &[], keys: &[], ..*self.request };
        let (on_source, on_key) = if is_read {
            (Requirement::AllowIfStrict, Requirement::Allow)
        } else {
            (Requirement::NoDeny, Requirement::NoDeny)
        };
        self.require(&read, on_source)?;
        if let Some((_, group)) = source.arn.split_once(":schedule-group/").filter(|_| is_read) {
            payload_read::check(self.view, self.caller, &read, (Origin::Group(group), None), self.observe)?;
        }
        // That covers the key only while the bus exists.
        let mut is_rewrapped = false;
        for other in self.view.keys.rewrapped_with(Uid(source.key)) {
            self.key(key_use::DECRYPT, (&**other, &source.arn), Requirement::NoDeny)?;
            is_rewrapped = true;
        }
        let key = self.view.keys.get(Uid(source.key)).filter(|key| is_rewrapped || !key.spec.state().is_final());
        key.map_or(Ok(()), |key| self.key(key_use::DECRYPT, (key, &source.arn), on_key))
    }

    /// `user` is the ARN of the resource that has the key.
    fn key(
        &self,
        action: &str,
        (key, user): (&EncryptionKey, &str),
        requirement: Requirement,
    ) -> Result<(), AuthzDenial> {
        let Some(cluster) = &self.view.cluster else { return Ok(()) };
        let (arn, on) = (key.arn(&cluster.scope), ResourceRef::Resource { kind: keys::KIND, name: &key.name });
        let via = via_service(self.view, user);
        let via = via.as_ref().map(|(key, service)| (*key, Values::One(Value::Text(service))));
        let needed = AuthzRequest {
            action,
            arn: &arn,
            owner: key.account,
            on,
            tags: &[],
            keys: via.as_slice(),
            ..*self.request
        };
        self.require(&needed, requirement)
    }
}
