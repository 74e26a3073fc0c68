//! Decides whether a bus admits the events that a rule of another region forwards.
//!
//! In: a view, the sender as its linked cluster describes it, a bus, and the event.
//! Out: success, or a denial that tells the sender which principal the bus's owner would have to allow.
//! Never: treats the sender as a local account with the same number, or shows it anything of a policy.
//!
//! The principal `*` does not admit other regions by itself. Otherwise accepting a link would change what stored
//! policies allow, and could make a policy public that had passed the block on public access. Putting the region into a
//! sender's names is not enough: a condition such as `arn:aws:events:*:111122223333:*` would still match an unrelated
//! account.

use std::net::IpAddr;

use bascule_model::arn::Arn;
use bascule_model::name::AccountId;
use bascule_model::time::Millis;
use bascule_policy::explain::explain;
use bascule_policy::request::{Value, Values};
use bascule_policy::{Decision, decide, regional};
use bascule_view::{Bus, View};

use crate::permit::Permit;
use crate::target_authz::{EventAttributes, PUT_EVENTS, applies_to_all_events, of_event};
use crate::{AuthzDenial, AuthzRequest, Caller, CallerKind, OrgPosition, ResourceRef, UnknownPrincipal, with_request};

/// A role of another region that forwards events. Only `region` is authenticated; the rest is what that region says.
#[derive(Debug, Clone, Copy)]
pub struct RegionalSender<'a> {
    /// The linked region.
    pub region: &'a str,
    /// The account's number there.
    pub account: AccountId,
    /// The role's ARN as the sender knows it, without a region.
    pub role_arn: &'a str,
    /// The id of its organization; empty for none.
    pub organization: &'a str,
    /// The account's path in that organization.
    pub organization_path: &'a str,
    /// The ARN of the forwarding rule; empty if it is not known.
    pub rule_arn: &'a str,
}

impl Caller {
    /// Puts the region into each of the sender's names. Returns `None` if its role or rule is not of its account.
    pub(super) fn of_region(partition: &str, sender: &RegionalSender<'_>) -> Option<Self> {
        let region = sender.region;
        let own = |text: &str| Arn::parse("Arn", text).ok().filter(|arn| arn.account() == Some(sender.account));
        let role = own(sender.role_arn).filter(|arn| arn.service() == "iam" && regional::is_role(arn.resource()))?;
        let is_rule = |arn: Arn| arn.region() == region && arn.resource_of("events", "rule").is_some();
        if !sender.rule_arn.is_empty() && !own(sender.rule_arn).is_some_and(is_rule) {
            return None;
        }
        let qualified = |name: &str| if name.is_empty() { String::new() } else { format!("{region}:{name}") };
        let place = (!sender.organization.is_empty()).then(|| OrgPosition {
            organization: qualified(sender.organization),
            path: qualified(sender.organization_path),
        });
        let account = format!("{region}:{}", sender.account);
        let role_arn = format!("arn:{partition}:iam:{account}:{}", role.resource());
        Some(Self { who: CallerKind::Regional { role_arn, account }, place, ..Self::events() })
    }
}

/// Authorizes one event. Without an `event`, as in a health check, success only means that some event may be allowed.
///
/// # Errors
/// Fails unless the bus's policy and the resource control policies of its account allow the sender.
pub fn authorize(
    view: &View,
    sender: &RegionalSender<'_>,
    bus: &Bus,
    event: Option<&EventAttributes>,
    from: IpAddr,
    now: Millis,
) -> Result<Permit, AuthzDenial> {
    let plain = |why: &str| AuthzDenial { public_reason: why.to_owned(), why: why.to_owned() };
    let cluster = view.cluster.as_ref().ok_or_else(|| plain("the receiving cluster is not initialized"))?;
    let caller = Caller::of_region(cluster.scope.partition(), sender).ok_or_else(|| {
        plain(
            "the sender's role and rule must be of its own account and region, and the role's path must have no colon",
        )
    })?;
    let arn = Arn::bus(&cluster.scope.of_account(bus.account), &bus.name).to_string();
    let denied = |why: String| {
        let (role, name, region, account) = (caller.arn(), &bus.name, sender.region, sender.account);
        let public_reason = format!(
            "no policy allows `{role}` to {PUT_EVENTS} on `{arn}`, or one denies it. The bus's owner can allow this \
             principal, or its whole account with `bascule bus permission add {name} --statement-id \
             {region}-{account} --principal {region}:{account}`"
        );
        AuthzDenial { public_reason, why: format!("`{role}` may not {PUT_EVENTS} on `{arn}`: {why}") }
    };
    if view.iam.account(bus.account).is_some_and(|owner| owner.closed) {
        return Err(denied(UnknownPrincipal::Closed(bus.account).to_string()));
    }
    let mut keys = of_event(event);
    keys.push(("events:eventBusInvocation", Values::One(Value::Bool(true))));
    if !sender.rule_arn.is_empty() {
        keys.push(("aws:SourceArn", Values::One(Value::Text(sender.rule_arn))));
    }
    let (owner, on) = (bus.account, ResourceRef::Bus(bus.name.as_str()));
    let question =
        AuthzRequest { action: PUT_EVENTS, arn: &arn, owner, on, tags: &[], keys: &keys, from: Some(from), now };
    with_request(view, &caller, &question, |request, layers| match decide(request, layers) {
        Decision::Allowed(_) => Ok(Permit(bus.uid)),
        Decision::Denied(denial)
            if event.is_none() && !applies_to_all_events(&denial, || explain(request, layers).statements) =>
        {
            Ok(Permit(bus.uid))
        }
        Decision::Denied(denial) => Err(denied(denial.to_string())),
    })
}
