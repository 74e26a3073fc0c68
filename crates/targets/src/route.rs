//! Decides whether a target's ARN means a resource of this cluster, one in AWS, or a bus in a linked region.
//!
//! People who migrate keep their account number and region, so the same ARN can mean both. The built-in queue or bus
//! then wins, unless a connection names that service. So does a bus in a linked region.
//!
//! A target stores its route. Resolving the route at each delivery would let a new connection redirect existing
//! targets.

use bascule_model::arn::Arn;
use bascule_model::cause::Cause;
use bascule_model::fault::Fault;
use bascule_model::name::AccountId;
use bascule_model::target::{Route, Target};
use bascule_statemachine::level::Feature;
use bascule_view::{View, claims};

use crate::kinds;

/// Returns the route for an ARN in a rule of `account`, or `None` if it is in AWS and no connection reaches it.
///
/// `stored` is the rule's target with the same id. If it has the same ARN, it keeps its route while that still works.
#[must_use]
pub fn resolve(view: &View, account: AccountId, arn: &Arn, stored: Option<&Target>) -> Option<Route> {
    let is_emulator = view.is_emulator;
    let kept = stored.filter(|stored| stored.arn == *arn).map(|stored| stored.route).filter(|route| match route {
        Route::Local | Route::Region => true,
        Route::Aws { connection } => claims::reaching(view, *connection, arn).is_some(),
        Route::Recorded => is_emulator,
    });
    if kept.is_some() || kinds::of_arn(arn, Route::Recorded).is_none() {
        return Some(kept.unwrap_or_default());
    }
    let claim = claims::claim(view, account, arn);
    let is_here = view.account_here(arn).is_some_and(|owner| owner == account || view.iam.account(owner).is_some());
    // Earlier releases had no FIFO queues, so the ARN of a missing one keeps any other meaning that it has.
    let is_missing_fifo = matches!(arn.queue_name(), Ok(Some(name)) if name.is_fifo()) && view.queue_of(arn).is_none();
    // The emulator creates accounts on first use.
    let may_be_here = is_here || (is_emulator && view.account_here(arn).is_some());
    let can_be_built_in = kinds::checked(arn, Route::Local).is_ok()
        && (!is_missing_fifo || (may_be_here && claim.is_none() && view.has(Feature::Ordering)));
    let owner = view.account_here(arn).filter(|_| can_be_built_in);
    let is_built_in = is_here && can_be_built_in;
    let is_linked = can_be_forwarder(view, arn) && view.link(arn.region()).is_some();
    match claim {
        Some(claim) if claim.names_service || !(is_built_in || is_linked) => {
            Some(Route::Aws { connection: claim.connection })
        }
        _ if is_linked => Some(Route::Region),
        _ if owner.is_some() => Some(Route::Local),
        // EventBridge has no standard queues in other regions as targets either, so that is most likely a wrong region.
        _ if is_emulator && !(can_be_built_in && arn.service() == "sqs") => Some(Route::Recorded),
        _ => None,
    }
}

/// Whether the ARN is that of a bus in another region of this cluster's partition.
fn can_be_forwarder(view: &View, arn: &Arn) -> bool {
    let is_elsewhere = view
        .cluster
        .as_ref()
        .is_some_and(|cluster| cluster.scope.partition() == arn.partition() && cluster.scope.region() != arn.region());
    is_elsewhere && kinds::of_arn(arn, Route::Region).is_some()
}

/// The error for an ARN without a route.
#[must_use]
pub fn unreachable(view: &View, arn: &Arn) -> Fault {
    let (account, region) = (arn.account().unwrap_or_default(), arn.region());
    let mut reason = format!(
        "No connection reaches `{}` in the AWS account {account} and the region {region}. Create one with `bascule \
         connection create NAME --aws-account {account} --aws-region {region} --aws-access-key-id ID \
         --aws-secret-access-key-file FILE`. Add `--allow-all-rules` unless the rule has a role.",
        arn.service()
    );
    let mut local = "A built-in target must be in the same region: the ARN";
    let mut cause = Cause::NoConnection;
    if can_be_forwarder(view, arn) {
        cause = Cause::NoLink;
        local = "If it is in this cluster, it must be in the same region: the ARN";
        reason = format!(
            "There is no link to the region {region}. If it is a Bascule cluster, create one with `bascule region link \
             create {region} --endpoint HOST:PORT`. If the bus is in AWS: {reason}"
        );
    }
    if let Some(cluster) = view.cluster.as_ref().filter(|_| kinds::checked(arn, Route::Local).is_ok())
        && let Err(Fault::Invalid { reason: why, .. }) = cluster.scope.check_local("Arn", local, arn)
    {
        reason = format!("{reason} {why}");
    }
    Fault::invalid("Arn", reason, &arn.to_string()).because(cause)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bascule_model::name::TargetId;
    use bascule_model::uid::{ControlIndex, Uid};
    use bascule_statemachine::codec::control::Auth;
    use bascule_statemachine::codec::control::credentials::Claim;
    use bascule_statemachine::codec::control::rows::{AccountRow, ConnectionRow, MetaRow};
    use bascule_statemachine::control::state::State;

    use super::*;

    const OWN: &str = "us-east-1:000000000011";
    /// Another account of the cluster, an account that only AWS has, and this account in another region.
    const LOCAL: &str = "us-east-1:000000000022";
    const OUTSIDE: &str = "us-east-1:000000000033";
    const FAR: &str = "eu-west-1:000000000011";
    const AWS: Option<Route> = Some(Route::Aws { connection: Uid(1) });

    /// A cluster in which `owner` has one connection, which claims `place` for these services.
    fn view(owner: u64, place: &str, services: &[&str]) -> View {
        let (partition, region) = ("aws".to_owned(), "us-east-1".to_owned());
        let cluster = MetaRow { cluster_id: vec![1; 16].into(), account: 11, partition, region, ..MetaRow::default() };
        let mut state = State { cluster: Some(cluster), ..State::default() };
        state.accounts.insert(AccountId::from_number(22).unwrap(), AccountRow { number: 22, ..AccountRow::default() });
        let (region, account) = place.split_once(':').unwrap();
        let services = services.iter().map(|service| (*service).to_owned()).collect();
        let claim = Claim { account: account.parse().unwrap(), region: region.to_owned(), services };
        let auth = Some(Auth { claim: Some(claim), ..Auth::default() });
        let row = ConnectionRow { uid: 1, account: owner, name: "aws".to_owned(), auth, ..ConnectionRow::default() };
        state.connections.insert(Uid(1), row);
        View::of(ControlIndex(1), state)
    }

    fn route(view: &View, arn: &str, stored: Option<Route>, is_emulator: bool) -> Option<Route> {
        let arn = Arn::parse("Arn", &format!("arn:aws:{arn}")).unwrap();
        let target = Target::new(TargetId::parse("t").unwrap(), arn.clone()).unwrap();
        let stored = stored.map(|route| Target { route, ..target });
        let mut view = view.clone();
        view.is_emulator = is_emulator;
        resolve(&view, AccountId::from_number(11).unwrap(), &arn, stored.as_ref())
    }

    #[test]
    fn a_built_in_resource_wins_unless_the_claim_names_its_service() {
        let (local, recorded) = (Some(Route::Local), Some(Route::Recorded));
        // The routes with a claim for all services, with one for this service, without one, and in the emulator.
        for (service, place, resource, expected) in [
            ("sqs", OWN, "q", [local, AWS, local, local]),
            ("events", LOCAL, "event-bus/b", [local, AWS, local, local]),
            ("sqs", OUTSIDE, "q", [AWS, AWS, local, local]),
            ("sqs", OWN, "q.fifo", [AWS, AWS, None, recorded]),
            ("sqs", FAR, "q", [AWS, AWS, None, None]),
            ("events", FAR, "event-bus/b", [AWS, AWS, None, recorded]),
            ("lambda", OWN, "function:f", [AWS, AWS, None, recorded]),
            ("events", OWN, "api-destination/d", [local; 4]),
        ] {
            let arn = format!("{service}:{place}:{resource}");
            let of_another_account = view(22, place, &[service]);
            let found = [
                route(&view(11, place, &[]), &arn, None, false),
                route(&view(11, place, &[service]), &arn, None, true),
                route(&of_another_account, &arn, None, false),
                route(&of_another_account, &arn, None, true),
            ];
            assert_eq!(found, expected, "{arn}");
        }
    }

    #[test]
    fn the_emulator_expects_a_missing_fifo_queue_of_its_region_to_be_created() {
        let mut view = view(22, FAR, &[]);
        Arc::make_mut(view.cluster.as_mut().unwrap()).level = Feature::Ordering.level();
        for (place, expected) in [(OWN, Route::Local), (OUTSIDE, Route::Local), (FAR, Route::Recorded)] {
            assert_eq!(route(&view, &format!("sqs:{place}:q.fifo"), None, true), Some(expected), "{place}");
        }
    }

    #[test]
    fn a_stored_target_keeps_its_route_while_that_works() {
        let (arn, deleted) = (format!("sqs:{OWN}:q"), Some(Route::Aws { connection: Uid(9) }));
        for (services, stored, expected) in [
            (&["sqs"][..], Some(Route::Local), Some(Route::Local)),
            (&[], AWS, AWS),
            (&["sqs"], deleted, AWS),
            (&["sns"], AWS, Some(Route::Local)),
            (&["sqs"], Some(Route::Recorded), AWS),
        ] {
            assert_eq!(route(&view(11, OWN, services), &arn, stored, false), expected, "{services:?} {stored:?}");
        }
    }
}
