//! Checks target and dead-letter ARNs, rejecting those that can never work and warning about those that do not work
//! yet.
//!
//! This matches EventBridge's `PutTargets`, which rejects other regions but accepts a queue that does not exist.

use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::v1::Warning;
use bascule_authz::target_authz::{self, DeliveryPermission};
use bascule_ingress::errors;
use bascule_ingress::services::Services;
use bascule_model::arn::Arn;
use bascule_model::name::AccountId;
use bascule_model::target::{Route, Target};
use bascule_model::time::Millis;
use bascule_targets::kind::TargetObstacle;
use bascule_targets::{forwarders, kinds, route};
use bascule_view::{Connection, View};

use crate::request_fields;

/// Rejects a dead-letter queue in another region or partition.
pub fn check_dead_letters(view: &View, arn: &str) -> Result<(), Refusal> {
    let field = "DeadLetterConfig.Arn";
    let Some(arn) = request_fields::arn(field, arn)? else { return Ok(()) };
    let scope = &Services::cluster(view)?.scope;
    scope.check_local(field, "The ARN of the dead-letter queue", &arn).map_err(errors::fault)
}

/// An existing or new rule, with the role used by targets that have no role of their own.
pub struct SendingRule<'a> {
    /// Its ARN.
    pub rule: &'a Arn,
    /// The role of those targets that have none. May be empty.
    pub role: &'a str,
    /// The time at which permissions are decided.
    pub now: Millis,
}

impl SendingRule<'_> {
    /// Returns warnings if the target or its dead-letter queue cannot currently receive events.
    pub fn warnings(&self, view: &View, target: &Target) -> Vec<Warning> {
        let id = target.id.as_str();
        let role = target.role.as_ref().map_or_else(|| self.role.to_owned(), Arn::to_string);
        let dead_letters = target.dead_letter.as_ref().and_then(|queue| {
            let what = format!("Dead letters of target `{id}` go to the bus's dead-letter table");
            let is_schedule = target_authz::service_of(self.rule) == target_authz::SCHEDULER_SERVICE;
            self.warning(
                view,
                (id, target.put_by),
                (queue, Route::Local),
                if is_schedule { &role } else { "" },
                [&what, &what],
            )
        });
        let what = format!("Events for target `{id}` become dead letters");
        let denied = format!("Events for target `{id}` wait, up to their maximum age,");
        let own = self.warning(view, (id, target.put_by), (&target.arn, target.route), &role, [&what, &denied]);
        own.into_iter()
            .chain(unusable_link(view, target))
            .chain(self.kept_route(view, target))
            .chain(dead_letters)
            .collect()
    }

    /// Returns warnings if a bus's dead-letter queue cannot currently be used.
    pub fn of_bus(&self, view: &View, bus: &str, dead_letter: &str) -> Vec<Warning> {
        let what = "Dead letters go to the bus's dead-letter table";
        let queue = Arn::parse("Arn", dead_letter).ok();
        queue
            .and_then(|queue| self.warning(view, (bus, None), (&queue, Route::Local), "", [what, what]))
            .into_iter()
            .collect()
    }

    /// Checks one ARN. `effects` says what happens while the resource is unusable, and while access to it is denied.
    fn warning(
        &self,
        view: &View,
        (subject, put_by): (&str, Option<AccountId>),
        (arn, route): (&Arn, Route),
        role: &str,
        effects: [&str; 2],
    ) -> Option<Warning> {
        let [if_unusable, if_denied] = effects;
        let warning = |code: Reason, why: String, cure: &str| Warning {
            warning_code: code.name().to_owned(),
            subject: subject.to_owned(),
            resource_arn: arn.to_string(),
            warning_message: format!(
                "{why}. {} until {cure}.",
                if code == Reason::AccessDenied { if_denied } else { if_unusable }
            ),
        };
        // Do not reveal whether another account's resource exists. A missing one is reported as access denied.
        let own = arn.account() == put_by.or(self.rule.account());
        match kinds::of_arn(arn, route).filter(|_| own).and_then(|kind| kind.obstacle(view, arn)) {
            Some(TargetObstacle::Missing(what)) => {
                return Some(warning(Reason::ResourceNotFound, format!("{what} does not exist"), "you create it"));
            }
            Some(TargetObstacle::Inactive { why, until }) => return Some(warning(Reason::InvalidState, why, until)),
            None => {}
        }
        let connection = route.connection().and_then(|uid| view.connection_by_uid(uid));
        if let Some(connection) = connection.filter(|connection| !connection.authorized) {
            let why = format!("Connection `{}` is not authorized", connection.name);
            return Some(warning(Reason::InvalidState, why, "you authorize the connection again"));
        }
        let action = (kinds::of_arn(arn, route)?.action(), arn, route);
        let permission = target_authz::preview_for(view, (self.rule, put_by), Some(role), action, self.now);
        let DeliveryPermission::Never(refused) = permission else { return None };
        let cure = connection.filter(|_| role.is_empty()).map(|connection| self.admission(connection));
        Some(warning(
            Reason::AccessDenied,
            capitalize(&refused.public_reason),
            cure.as_deref().unwrap_or("a policy allows it"),
        ))
    }

    /// Says how a connection can admit the rule, to follow the word "until".
    fn admission(&self, connection: &Connection) -> String {
        let (name, rule) = (&connection.name, self.rule.resource().strip_prefix("rule/").unwrap_or_default());
        // `--allow-rule` replaces the whole policy.
        let fix = match connection.document.is_empty() {
            true => format!("run `bascule connection update {name} --allow-rule {rule}`"),
            false => format!("extend its policy with `bascule connection update {name} --policy @FILE`"),
        };
        format!("the target has a role, or the connection admits the rule: {fix}")
    }

    /// Warns if the target was stored before the connection that a new target with its ARN would use.
    fn kept_route(&self, view: &View, target: &Target) -> Option<Warning> {
        let new = route::resolve(view, self.rule.account()?, &target.arn, None).filter(|it| *it != target.route)?;
        let (id, name) = (target.id.as_str(), &view.connection_by_uid(new.connection()?)?.name);
        Some(Warning {
            warning_code: "ROUTE_KEPT".to_owned(),
            subject: id.to_owned(),
            resource_arn: target.arn.to_string(),
            warning_message: format!(
                "Target `{id}` does not use connection `{name}`, because the target was stored first. To use the \
                 connection, remove the target and put it again."
            ),
        })
    }
}

/// Warns if the target is a forwarder that cannot send yet.
fn unusable_link(view: &View, target: &Target) -> Option<Warning> {
    let why = forwarders::usable_link(view, target.arn.region()).err().filter(|_| target.route == Route::Region)?;
    let id = target.id.as_str();
    Some(Warning {
        warning_code: Reason::InvalidState.name().to_owned(),
        subject: id.to_owned(),
        resource_arn: target.arn.to_string(),
        warning_message: format!("{}. Events for target `{id}` wait until then.", capitalize(&why)),
    })
}

/// Capitalizes the first letter.
fn capitalize(text: &str) -> String {
    let mut letters = text.chars();
    letters.next().map(|first| first.to_uppercase().chain(letters).collect()).unwrap_or_default()
}
