//! Warns about rules that forward events from bus to bus in a loop.
//!
//! The hop limit ends such a loop with a dead letter. The search must not reveal other accounts' configuration, so it
//! hides their names, ignores their patterns, and follows only those of their targets that policies allow.
//!
//! A loop is not refused, because EventBridge's clients expect such rules to be accepted.

use std::collections::{BTreeSet, VecDeque};

use bascule_api::v1::Warning;
use bascule_authz::target_authz::{DeliveryPermission, effective_role};
use bascule_handlers::request_fields;
use bascule_ingress::stack::Authorized;
use bascule_model::arn::{Arn, Scope};
use bascule_model::name::AccountId;
use bascule_model::rule::{self, RuleState};
use bascule_model::target::Target;
use bascule_model::time::Millis;
use bascule_pattern::{Pattern, lint};
use bascule_targets::authorization;
use bascule_view::{Bus, Rule, View};

/// The work for one call, counted in rules visited and pattern values compared.
const SEARCH_LIMIT_STEPS: usize = 200_000;
/// What a policy evaluation counts as.
const PERMISSION_COST_STEPS: usize = 200;
const PATH_LIMIT_BUSES: usize = 16;

/// A search for loops through one rule.
pub(super) struct LoopSearch<'a> {
    view: &'a View,
    scope: &'a Scope,
    caller: AccountId,
    now: Millis,
    bus: &'a Bus,
    rule: &'a rule::Rule,
    steps_left: usize,
}

impl<'a> LoopSearch<'a> {
    /// `rule` has the new settings, which the view lacks in a dry run. `None` if the rule is disabled.
    pub(super) fn new(view: &'a View, permit: &Authorized, rule: &'a rule::Rule, now: Millis) -> Option<Self> {
        let bus = view.bus(permit.account(), rule.bus.as_str()).filter(|_| rule.state != RuleState::Disabled)?;
        let scope = &view.cluster.as_ref()?.scope;
        Some(Self { view, scope, caller: permit.caller_account(), now, bus, rule, steps_left: SEARCH_LIMIT_STEPS })
    }

    /// Checks the targets that the rule already has.
    pub(super) fn stored_targets(mut self) -> Vec<Warning> {
        let bus = self.bus;
        let lanes = bus.rules.get(self.rule.name.as_str()).into_iter().flat_map(|rule| rule.targets.values());
        lanes.filter_map(|lane| self.target(&lane.target)).collect()
    }

    /// Returns a warning if this target of the rule leads back to the rule's bus.
    pub(super) fn target(&mut self, target: &Target) -> Option<Warning> {
        let Target { id, arn, .. } = target;
        let first = self.follow(self.bus, self.rule, target)?;
        let pattern = Pattern::parse_stored(self.rule.pattern.as_deref()?).ok()?;
        let way_back = self.way_back(first, &pattern)?;
        let describe = |(bus, rule): &(&Bus, &Rule)| match bus.account == self.caller {
            true => format!("`{}` (rule `{}`)", bus.name, rule.name),
            false => "another account".to_owned(),
        };
        let mut path: Vec<String> = way_back.iter().map(describe).collect();
        path.dedup();
        let (bus, rule) = (&self.bus.name, &self.rule.name);
        let path = format!("`{bus}` (rule `{rule}`) -> {} -> `{bus}`", path.join(" -> "));
        // Responses of the AWS endpoint have no place for warnings.
        tracing::warn!(account = %self.bus.account, path, "a rule forms a loop between buses");
        Some(Warning {
            warning_code: "BUS_LOOP".to_owned(),
            subject: id.as_str().to_owned(),
            resource_arn: arn.to_string(),
            warning_message: format!(
                "Target `{id}` forms a loop between buses: {path}. An event is forwarded only once, so one that also \
                 matches the second rule becomes a dead letter there. Remove a target, or match different sources."
            ),
        })
    }

    /// Finds a shortest path from `first` to the rule's bus, over rules that could match the same event as `pattern`.
    fn way_back(&mut self, first: &'a Bus, pattern: &Pattern) -> Option<Vec<(&'a Bus, &'a Rule)>> {
        let mut seen = BTreeSet::from([first.uid]);
        let mut queue = VecDeque::from([(first, Vec::new())]);
        while let Some((bus, path)) = queue.pop_front() {
            for rule in bus.rules.iter().map(|(_, rule)| &**rule) {
                self.steps_left = self.steps_left.checked_sub(1)?;
                for next in self.next_buses(bus, rule, pattern) {
                    let longer = || path.iter().copied().chain([(bus, rule)]).collect::<Vec<_>>();
                    if next.uid == self.bus.uid {
                        return Some(longer());
                    }
                    if path.len() + 2 < PATH_LIMIT_BUSES && seen.insert(next.uid) {
                        queue.push_back((next, longer()));
                    }
                }
            }
        }
        None
    }

    fn next_buses(&mut self, bus: &Bus, rule: &Rule, pattern: &Pattern) -> Vec<&'a Bus> {
        let enabled = rule.settings.state != RuleState::Disabled;
        let Some(own_pattern) = rule.pattern.as_ref().filter(|_| enabled) else { return Vec::new() };
        let targets = rule.targets.values().map(|lane| &lane.target);
        let next: Vec<_> = targets.filter_map(|it| self.follow(bus, &rule.settings, it)).collect();
        let compare = !next.is_empty() && bus.account == self.caller;
        if compare && !lint::may_overlap(pattern, own_pattern, &mut self.steps_left) { Vec::new() } else { next }
    }

    /// The bus that a target sends to, if the search may go there.
    fn follow(&mut self, from: &Bus, rule: &rule::Rule, target: &Target) -> Option<&'a Bus> {
        let to: &Bus = self.view.bus_of(target.local_arn()?)?;
        if from.account == self.caller && to.account == self.caller {
            return Some(to);
        }
        self.steps_left = self.steps_left.checked_sub(PERMISSION_COST_STEPS)?;
        let role = request_fields::text(effective_role(target, rule.role.as_ref()));
        let rule = Arn::rule(&self.scope.of_account(from.account), &from.name, &rule.name);
        let permission =
            authorization::preview_permission(self.view, &rule, Some(&role), (&target.arn, target.route), self.now);
        (!matches!(permission, DeliveryPermission::Never(_))).then_some(to)
    }
}
