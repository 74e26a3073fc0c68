//! The codes that stored replies hold in place of a reason, and the wording of each.
//!
//! The reply to a request is stored for a day, and all replicas must store the same bytes. A stored sentence can
//! therefore never be reworded, but the text of a code can.

use bascule_model::cause::Cause;

use crate::codec::control as wire;

macro_rules! codes {
    ($($name:ident = $number:literal, $text:literal;)*) => {
        /// Why apply refuses a command. Numbers must never change.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub(super) enum RefusalCode {
            $($name = $number,)*
        }

        impl RefusalCode {
            pub(super) const ALL: &[Self] = &[$(Self::$name,)*];

            const fn text(self) -> &'static str {
                match self {
                    $(Self::$name => $text,)*
                }
            }
        }
    };
}

// Each `{}` takes the next value. A code must keep the number and order of its values.
codes! {
    AccountManages = 1, "can't be closed since it manages the organization.";
    AccountClosed = 2, "is closed.";
    BusHasRules = 3, "can't be deleted since it has rules.";
    BusInUse = 4, "can't be deleted since it is used by {} `{}`: delete that first";
    MembershipChanged = 5, "gained a node or changed a node's state during the call. Try again.";
    VersionIsDefault = 6, "is the default version. Make another one the default, then delete it.";
    ResourceInUse = 7, "is used by {} `{}`: delete that or change it first";
    RuleHasTargets = 8, "can't be deleted since it has targets.";
    UserHasAccessKeys = 9, "can't be deleted since it has `{}` access keys.";
    NodeRemoved = 10, "was removed from the cluster.";
    ChildrenPerParent = 11, "{}s per {}";
    VersionBytes = 12, "bytes of {} versions per account";
    OnlyVersion = 13, "has no other version. Delete the {} instead";
    UniqueKeyTaken = 14, "can't be stored since {} `{}` already has this {}. Update that one";
    RegistriesPerAccount = 15, "registries per account";
    ClaimTaken = 20, "claims the same AWS account, region and services as connection `{}`. Update that one.";
    IdentityOfOtherAccount = 30, "is reserved for another account. Use another identity, or ask that account or the management account to run `bascule user identity release`";
    IdentityNamesAccount = 31, "names account {}, and only its users can have it. Use another identity";
    IdentityInUse = 32, "belongs to user `{}` of account {}. Remove it from that user first";
    ReservedIdentities = 33, "reserved certificate identities per account (see `bascule user identity release`)";
    LinkTokenUsed = 34, "the link token was already used, and its pairing has ended. Run `bascule region link token` in {} for a new one";
    PendingOffers = 40, "pending event sources of one partner for one account";
    ScheduleBytes = 70, "bytes of schedule settings and input per {}";
    BeingDeleted = 71, "is being deleted. Wait until it is gone, and create it again";
    ScheduleTargets = 72, "different schedule targets per account";
    GroupCountRange = 80, "it must be {} to {}: shard groups cannot be removed";
    KeyGroupCountRange = 81, "it must be {} to {}: a cluster cannot have fewer key groups than now, or more than shard groups";
    CertificatesOnRecord = 210, "unexpired certificates on record";
    SessionsOnRecord = 211, "unexpired sessions and workload certificates on record";
    NoExposedKeys = 212, "has no retirement to postpone: no removed node has keys that are still accepted.";
    RetirementStarted = 213, "is already retiring its old keys: see `bascule cluster rotation status`.";
    PostponementRange = 214, "it must be {} to {}: a postponement must end after the current deadline";
    RootKeyUnsettled = 220, "is rotating its keys. Wait with `bascule cluster rotation status --wait 600`, and try again.";
    RewrapNeedsKey = 221, "is {}. Both keys must be enabled for a rewrap";
}

impl RefusalCode {
    /// Returns the cause that callers act on, if the code has one.
    pub(super) fn cause(self, values: &[impl AsRef<str>]) -> Option<Cause> {
        match self {
            Self::BusHasRules => Some(Cause::BusHasRules),
            Self::BusInUse if values.first().is_some_and(|kind| kind.as_ref() == "archive") => {
                Some(Cause::BusHasArchive)
            }
            Self::BusInUse => Some(Cause::BusInUse),
            Self::UniqueKeyTaken => Some(Cause::UniqueKeyTaken),
            Self::ClaimTaken => Some(Cause::ClaimTaken),
            _ => None,
        }
    }
}

/// A reason that apply has given, and what is stored for it.
#[derive(Debug)]
pub(super) struct CodedReason {
    pub(super) text: String,
    code: RefusalCode,
    values: Vec<String>,
}

impl CodedReason {
    pub(super) fn new(code: RefusalCode, values: &[&str]) -> Self {
        Self { text: fill(code.text(), values), code, values: values.iter().map(|it| (*it).to_owned()).collect() }
    }
}

/// Replaces each `{}` in the template with the next value.
pub(super) fn fill(template: &str, values: &[impl AsRef<str>]) -> String {
    let (mut parts, mut values) = (template.split("{}"), values.iter());
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        text.push_str(values.next().map_or("", AsRef::as_ref));
        text.push_str(part);
    }
    text
}

/// Replaces each of the given reasons in a reply with its code. Causes are left out, since older builds store none.
pub(super) fn to_stored(mut reply: wire::Reply, reasons: &[CodedReason]) -> wire::Reply {
    for fault in faults(&mut reply) {
        set_cause(fault, None);
        let Some(text) = reason_of(fault) else { continue };
        if let Some(reason) = reasons.iter().find(|reason| reason.text == *text) {
            text.clear();
            (fault.code, fault.values) = (reason.code as u32, reason.values.clone());
        }
    }
    reply
}

/// Replaces the codes in a stored reply with this build's texts.
pub(super) fn from_stored(mut reply: wire::Reply) -> wire::Reply {
    for fault in faults(&mut reply).filter(|fault| fault.code != 0) {
        let (number, values) = (std::mem::take(&mut fault.code), std::mem::take(&mut fault.values));
        let code = RefusalCode::ALL.iter().find(|code| **code as u32 == number);
        set_cause(fault, code.and_then(|code| code.cause(&values)));
        if let Some(text) = reason_of(fault) {
            *text = code.map_or_else(|| format!("(reason {number})"), |code| fill(code.text(), &values));
        }
    }
    reply
}

fn faults(reply: &mut wire::Reply) -> impl Iterator<Item = &mut wire::Fault> {
    reply.fault.iter_mut().chain(reply.failed.iter_mut().filter_map(|target| target.fault.as_mut()))
}

/// The name of a cause follows the other texts, in the two kinds of fault that can have one.
fn set_cause(fault: &mut wire::Fault, cause: Option<Cause>) {
    let other_texts = match fault.number {
        4 => 3,
        6 => 2,
        _ => return,
    };
    fault.texts.truncate(other_texts);
    fault.texts.extend(cause.map(|cause| cause.name().to_owned()));
}

/// Returns the text of a fault that is prose: its reason, or the name of its limit. `reply` numbers the faults.
fn reason_of(fault: &mut wire::Fault) -> Option<&mut String> {
    match fault.number {
        3 | 5 | 10 | 12 | 13 => fault.texts.first_mut(),
        4 | 6 => fault.texts.get_mut(1),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use bascule_model::fault::{Fault, Kind};
    use bascule_model::uid::{ControlIndex, Uid};

    use super::*;
    use crate::control::reply::{CommandSuccess, Outcome, Reply};

    #[test]
    fn every_fault_with_a_reason_can_store_a_code() {
        let reasons = [CodedReason::new(RefusalCode::BusInUse, &["{}", "a"])];
        let reason = || reasons[0].text.clone();
        assert_eq!(reason(), "can't be deleted since it is used by {} `a`: delete that first");
        for fault in [
            Fault::limit(&reason(), 2_u32, 1_u32),
            Fault::invalid("Name", reason(), "n"),
            Fault::InvalidPattern { reason: reason() },
            Fault::invalid_state(Kind::Bus, "n", reason()),
            Fault::AccessDenied { reason: reason() },
            Fault::Unavailable { reason: reason() },
            Fault::Internal { reason: reason() },
        ] {
            let fault = fault.because(Cause::BusInUse);
            let one_target = CommandSuccess { uid: Uid(1), failed: vec![("id".to_owned(), fault.clone())] };
            for outcome in [Outcome::Refused(fault), Outcome::Done(one_target)] {
                let reply = Reply { index: ControlIndex(1), outcome };
                let stored = to_stored(reply.to_wire(), &reasons);
                assert!(!format!("{stored:?}").contains("deleted"), "{stored:?}");
                assert!(!format!("{stored:?}").contains(Cause::BusInUse.name()), "{stored:?}");
                assert_eq!(Reply::from_wire(&from_stored(stored)), reply);
            }
        }
    }
}
