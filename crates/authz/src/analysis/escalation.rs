//! Finds principals that can pass a role to a target, and so reach a resource that they cannot reach themselves.

use std::collections::BTreeSet;
use std::sync::Arc;

use bascule_model::arn::Arn;
use bascule_model::target::Route;
use bascule_policy::Policy;
use bascule_policy::analysis::{self, Answer, Budget, Code, DELIVERY_ACTIONS, Example, Finding, Undecided};
use bascule_policy::request::{Value, Values};
use bascule_view::iam_index::Role;

use crate::analysis::AccountAnalysis;
use crate::analysis::subjects::Subject;
use crate::target_authz::{DeliveryPermission, PIPES_SERVICE, SCHEDULER_SERVICE, preview_permission};
use crate::{ASSUME_ROLE, Caller, CallerKind, EVENTS_SERVICE};

const PASS_ROLE: &str = "iam:PassRole";
const PUT_TARGETS: &str = "events:PutTargets";
/// A service that assumes the roles of targets, and the action that gives it a target.
type Sender = (&'static str, &'static str);
const SENDERS: [Sender; 3] = [
    (EVENTS_SERVICE, PUT_TARGETS),
    (SCHEDULER_SERVICE, "scheduler:CreateSchedule"),
    (PIPES_SERVICE, "pipes:CreatePipe"),
];
/// The cost of resolving a request against the view.
const LOOKUP_STEPS: usize = 200;

/// Returns one finding for each role through which the principal can do more. `subjects` are those of the account.
pub fn escalations(
    account: &AccountAnalysis,
    subjects: &[Subject<'_>],
    principal: &str,
    budget: &mut Budget,
) -> Vec<Finding> {
    let Some(caller) = account.caller(principal) else { return Vec::new() };
    let mut search = Search { account, subjects, caller: &caller, budget, doubt: None };
    let mut findings = Vec::new();
    for role in account.view.iam.roles(account.scope.account()).filter(|role| role.arn != principal) {
        let result = SENDERS.into_iter().find_map(|sender| search.through(role, sender).transpose()).transpose();
        let claim = format!("it can do more by passing the role `{}`", role.name);
        let undecided = search.doubt.take().map(|reason| Finding::undecided(Code::Escalation, &claim, &reason));
        match result {
            Ok(found) => findings.extend(found.or(undecided)),
            Err(reason) => {
                findings.push(Finding::undecided(Code::Escalation, &format!("{claim} or a later one"), &reason));
                break;
            }
        }
    }
    findings
}

struct Search<'a> {
    account: &'a AccountAnalysis,
    subjects: &'a [Subject<'a>],
    caller: &'a Caller,
    budget: &'a mut Budget,
    /// Why a step for the current role was not decided.
    doubt: Option<Undecided>,
}

impl Search<'_> {
    fn ask(&mut self, caller: &Caller, action: &str, arn: &str, keys: &[(&str, &str)]) -> Result<Answer, Undecided> {
        self.budget.charge(LOOKUP_STEPS)?;
        let pairs: Vec<_> = keys.iter().map(|(key, value)| (*key, Values::One(Value::Text(value)))).collect();
        let request = self.account.request(action, arn, &pairs);
        let mut answer = self.account.find(caller, &request, self.budget);
        // Keys and reasons could come from the policy of another account's resource.
        let is_own = request.owner == self.account.scope.account();
        match &mut answer {
            Answer::Yes(example) if is_own => {
                example.keys.extend(keys.iter().map(|(key, value)| ((*key).to_owned(), vec![(*value).to_owned()])))
            }
            Answer::Yes(example) => example.keys.clear(),
            Answer::Undecided(reason) if is_own => self.doubt = Some(reason.clone()),
            Answer::Undecided(_) | Answer::No => {}
        }
        Ok(answer)
    }

    fn through(&mut self, role: &Role, (service, put_action): Sender) -> Result<Option<Finding>, Undecided> {
        let (account, caller) = (self.account, self.caller);
        let assumer = Caller { who: CallerKind::Service { name: service }, ..Caller::events() };
        if self.ask(caller, PASS_ROLE, &role.arn, &[("iam:PassedToService", service)])?.is_no()
            || self.ask(&assumer, ASSUME_ROLE, &role.arn, &[])?.is_no()
        {
            return Ok(None);
        }
        let Some(session) = account.caller(&role.arn) else { return Ok(None) };
        let of_both = [caller, &session].into_iter().flat_map(|one| one.identity.iter().chain(&one.boundary));
        let policies: Vec<Arc<Policy>> = of_both.chain([&role.trust]).cloned().collect();
        let rules = self.resources(put_action, &policies)?;
        for action in DELIVERY_ACTIONS {
            for target in self.resources(action, &policies)? {
                let arn = target.to_string();
                let Some(delivery) = self.ask(&session, action, &arn, &[])?.example() else { continue };
                if self.ask(caller, action, &arn, &[])?.is_no()
                    && let Some([put, pass]) = self.add_target(role, (service, put_action), &rules, action, &target)?
                {
                    let (what, or) = match service {
                        SCHEDULER_SERVICE => ("schedule", put_action),
                        PIPES_SERVICE => ("pipe", put_action),
                        _ => ("target", "events:TargetArn"),
                    };
                    let message = format!(
                        "it cannot perform {action} on `{arn}`, but can add a {what} that does so with the role `{}`; restrict iam:PassRole or {or}",
                        role.name
                    );
                    return Ok(Some(Finding::new(Code::Escalation, message, vec![put, pass, delivery])));
                }
            }
        }
        Ok(None)
    }

    /// Returns the two requests with which the caller can add a working target to one of the rules or schedules.
    fn add_target(
        &mut self,
        role: &Role,
        (service, put_action): Sender,
        rules: &[Arn],
        action: &str,
        target: &Arn,
    ) -> Result<Option<[Example; 2]>, Undecided> {
        let (account, caller) = (self.account, self.caller);
        for rule in rules.iter().filter(|rule| rule.account() == Some(role.account)) {
            let (rule_arn, target_arn) = (rule.to_string(), target.to_string());
            let passed = [("iam:PassedToService", service), ("iam:AssociatedResourceArn", rule_arn.as_str())];
            let key = (put_action == PUT_TARGETS).then_some(("events:TargetArn", target_arn.as_str()));
            let Some(put) = self.ask(caller, put_action, &rule_arn, key.as_slice())?.example() else { continue };
            let Some(pass) = self.ask(caller, PASS_ROLE, &role.arn, &passed)?.example() else { continue };
            // A schedule delivers in the name of its group.
            let group = rule.resource_of("scheduler", "schedule").and_then(|name| name.split('/').next());
            let group = group.and_then(|group| account.view.schedule_group_arn(role.account, group));
            let permission = preview_permission(
                &account.view,
                group.as_ref().unwrap_or(rule),
                Some(role.arn.as_str()),
                (action, target, Route::Local),
                account.now,
            );
            if !matches!(permission, DeliveryPermission::Never(_)) {
                return Ok(Some([put, pass]));
            }
        }
        Ok(None)
    }

    /// Returns the account's resources for an action, followed by a sample of the ARNs that the policies distinguish.
    fn resources(&mut self, action: &str, policies: &[Arc<Policy>]) -> Result<Vec<Arn>, Undecided> {
        let (account, budget) = (self.account, &mut *self.budget);
        let request = account.request(action, "*", &[]);
        let samples = account.with_space(self.caller, &request, |space, _| {
            analysis::sample_resources(&space, action, policies, budget)
        })?;
        // The first sample is in this account, so its prefix selects the resources of the same type.
        let prefix = samples.first().map_or("", |arn| arn.trim_end_matches(|letter| !matches!(letter, ':' | '/')));
        let mut arns: Vec<String> =
            self.subjects.iter().map(|subject| &subject.arn).filter(|arn| arn.starts_with(prefix)).cloned().collect();
        for bus in account.view.buses(account.scope.account()).filter(|_| action == PUT_TARGETS) {
            // Apart from their names, which the samples cover, rules differ only in these.
            let mut seen = BTreeSet::new();
            let distinct = bus.rules.values().filter(|&rule| seen.insert((&rule.tags, rule.creator)));
            arns.extend(distinct.map(|rule| Arn::rule(&account.scope, &bus.name, &rule.name).to_string()));
            budget.charge(bus.rules.len())?;
        }
        budget.charge(self.subjects.len())?;
        let parsed = arns.iter().chain(&samples).filter_map(|arn| Arn::parse("Arn", arn).ok());
        Ok(parsed.filter(|arn| account.view.account_here(arn).is_some()).collect())
    }
}
