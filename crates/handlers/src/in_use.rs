//! Warns when a deleted resource is still referenced, because events sent to it become dead letters.

use std::fmt;

use bascule_api::reasons::Reason;
use bascule_api::v1::Warning;
use bascule_authz::target_authz::DeliveryPermission;
use bascule_model::arn::Arn;
use bascule_model::name::AccountId;
use bascule_model::target::Route;
use bascule_model::time::Millis;
use bascule_model::uid::Uid;
use bascule_targets::authorization;
use bascule_view::{Bus, Lane, Rule, View};

/// Maximum number of references that a warning names. The rest are only counted.
const NAMED_LIMIT_USES: usize = 3;
/// Number of targets to scan before yielding to other tasks.
const SCAN_BATCH_LIMIT_TARGETS: usize = 4_096;

/// The resource being deleted.
#[derive(Debug, Clone)]
#[expect(missing_docs, reason = "the variants explain their fields")]
pub enum DeletedResource {
    /// A resource that can be a target, identified by its canonical ARN.
    Target(Arn),
    /// A role, by ARN.
    Role(String),
    /// The link of the management account to a region.
    Link { account: AccountId, region: String },
}

/// The references to a resource: the first few, and the total count.
#[derive(Debug, Default)]
struct ResourceUses {
    named: Vec<ResourceUse>,
    count: usize,
}

impl Extend<ResourceUse> for ResourceUses {
    fn extend<T: IntoIterator<Item = ResourceUse>>(&mut self, uses: T) {
        for it in uses {
            self.count += 1;
            if self.named.len() < NAMED_LIMIT_USES {
                self.named.push(it);
            }
        }
    }
}

/// A reference to the resource.
#[derive(Debug, Clone, PartialEq, Eq)]
enum ResourceUse {
    Target { id: String, rule: String, how: &'static str },
    Rule(String),
    Schedules(String),
    Pipe { name: String, part: &'static str },
    Bus(String),
    Queue(String),
    OtherAccount,
}

impl fmt::Display for ResourceUse {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Target { id, rule, how } => write!(out, "{how}target `{id}` of rule `{rule}`"),
            Self::Rule(rule) => write!(out, "rule `{rule}`"),
            Self::Schedules(group) => write!(out, "schedules of the group `{group}`"),
            Self::Pipe { name, part } => write!(out, "the {part} of pipe `{name}`"),
            Self::Bus(bus) => write!(out, "the dead-letter configuration of bus `{bus}`"),
            Self::Queue(queue) => write!(out, "the redrive policy of queue `{queue}`"),
            Self::OtherAccount => out.write_str("a target of another account"),
        }
    }
}

impl DeletedResource {
    fn is(&self, arn: &Arn) -> bool {
        match self {
            Self::Target(deleted) => {
                // Cheap checks first, to avoid canonicalizing the ARNs of unrelated targets.
                let name = deleted.resource().rsplit('/').next().unwrap_or_default();
                arn.service() == deleted.service() && arn.resource().contains(name) && arn.canonical() == *deleted
            }
            Self::Role(role) => arn.service() == "iam" && arn.to_string() == *role,
            Self::Link { region, .. } => arn.region() == region,
        }
    }

    /// Returns the account that owns the resource.
    fn account(&self) -> Option<AccountId> {
        match self {
            Self::Target(deleted) => deleted.account(),
            Self::Role(role) => Arn::parse("RoleArn", role).ok()?.account(),
            Self::Link { account, .. } => Some(*account),
        }
    }

    fn of_lane(&self, view: &View, lane: &Lane, now: Millis) -> Option<ResourceUse> {
        let target = (!view.is_unused_lane(lane.uid)).then_some(&lane.target)?;
        let how = match self {
            Self::Target(_) if target.local_arn().is_some_and(|arn| self.is(arn)) => "",
            Self::Target(_) => {
                target.dead_letter.as_ref().filter(|arn| self.is(arn)).map(|_| "the dead-letter configuration of ")?
            }
            Self::Role(_) => target.role.as_ref().filter(|arn| self.is(arn)).map(|_| "")?,
            Self::Link { .. } => (target.route == Route::Region && self.is(&target.arn)).then_some("")?,
        };
        let (bus, rule) = (view.bus_by_uid(lane.bus)?, view.rule(lane.rule)?);
        if Some(bus.account) != self.account() {
            // Do not reveal another account's target unless it is allowed to deliver here.
            return (authorization::permission(view, lane, now) == DeliveryPermission::AllEvents)
                .then_some(ResourceUse::OtherAccount);
        }
        if let Some(part) = lane.pipe_part() {
            return Some(ResourceUse::Pipe { name: rule.name.to_string(), part: part.id() });
        }
        if let Some(group) = view.schedule_group_of(lane) {
            return Some(ResourceUse::Schedules(group.to_owned()));
        }
        Some(ResourceUse::Target { id: target.id.as_str().to_owned(), rule: rule_path(bus, rule), how })
    }

    fn of_rule(&self, bus: &Bus, rule: &Rule) -> Option<ResourceUse> {
        let Self::Role(role) = self else { return None };
        rule.settings
            .role
            .as_ref()
            .filter(|arn| arn.to_string() == *role)
            .map(|_| ResourceUse::Rule(rule_path(bus, rule)))
    }

    fn of_settings(&self, view: &View) -> Vec<ResourceUse> {
        let Self::Target(deleted) = self else { return Vec::new() };
        // Only queues can receive dead letters.
        let account = deleted.account().filter(|_| matches!(deleted.queue_name(), Ok(Some(_))));
        let Some(account) = account else { return Vec::new() };
        let buses = view.buses(account).filter(|bus| bus.settings.dead_letter.as_ref().is_some_and(|arn| self.is(arn)));
        let queues = view.queues(account).map(|queue| &queue.settings);
        let queues = queues.filter(|queue| queue.redrive.as_ref().is_some_and(|redrive| self.is(&redrive.to)));
        let buses = buses.map(|bus| ResourceUse::Bus(bus.name.to_string()));
        buses.chain(queues.map(|queue| ResourceUse::Queue(queue.name.to_string()))).collect()
    }

    /// Finds all references to the resource. `view` must predate the deletion.
    async fn uses(&self, view: &View, now: Millis) -> ResourceUses {
        let mut uses = ResourceUses::default();
        uses.extend(self.of_settings(view));
        let mut from = Uid(0);
        while let Some(last) = self.of_lanes(view, from, now, &mut uses) {
            from = Uid(last.0 + 1);
            tokio::task::yield_now().await;
        }
        if let Self::Role(_) = self {
            for bus in view.every_bus().cloned().collect::<Vec<_>>() {
                for (at, rule) in bus.rules.values().enumerate() {
                    uses.extend(self.of_rule(&bus, rule));
                    if at.is_multiple_of(SCAN_BATCH_LIMIT_TARGETS) {
                        tokio::task::yield_now().await;
                    }
                }
            }
        }
        uses
    }

    /// Scans one batch of targets. Returns the last uid scanned, or `None` if no targets were left.
    fn of_lanes(&self, view: &View, from: Uid, now: Millis, uses: &mut ResourceUses) -> Option<Uid> {
        let mut last = None;
        for lane in view.lanes_from(from).take(SCAN_BATCH_LIMIT_TARGETS) {
            uses.extend(self.of_lane(view, lane, now));
            last = Some(lane.uid);
        }
        last
    }

    /// Returns a warning if the resource is still referenced. `view` must predate the deletion; `noun` and `name` are
    /// used in the message.
    pub async fn warnings(&self, view: &View, arn: &Arn, noun: &str, name: &str, now: Millis) -> Vec<Warning> {
        let uses = self.uses(view, now).await;
        if uses.count == 0 {
            return Vec::new();
        }
        let until = match self {
            Self::Target(arn) if arn.service() == "logs" => {
                "their next event creates it again, or is written in plain text if the operator chose that"
            }
            Self::Target(_) => "nothing can be delivered there any more",
            Self::Role(_) => "deliveries that use this role will fail",
            Self::Link { .. } => "events for that region wait for a new link, and become dead letters after 14 days",
        };
        vec![Warning {
            warning_code: Reason::ResourceInUse.name().to_owned(),
            subject: name.to_owned(),
            resource_arn: arn.to_string(),
            warning_message: message(noun, name, &uses, until),
        }]
    }
}

/// Formats the warning, naming the first few references.
fn message(noun: &str, name: &str, uses: &ResourceUses, until: &str) -> String {
    let mut named: Vec<String> = uses.named.iter().map(ToString::to_string).collect();
    if let more @ 1.. = uses.count.saturating_sub(uses.named.len()) {
        named.push(format!("{more} more"));
    }
    let them = if uses.count == 1 { "it" } else { "them" };
    format!("{noun} `{name}` is still used by {}. Change or remove {them}: {until}.", named.join(", "))
}

fn rule_path(bus: &Bus, rule: &Rule) -> String {
    format!("{}/{}", bus.name, rule.name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_warning_names_the_first_uses_and_counts_the_others() {
        let target = |id: &str, how| ResourceUse::Target { id: id.to_owned(), rule: "default/ship".to_owned(), how };
        let all = [
            target("a", ""),
            target("b", "the dead-letter configuration of "),
            ResourceUse::Bus("orders".to_owned()),
            ResourceUse::Queue("slow".to_owned()),
            ResourceUse::OtherAccount,
        ];
        for (count, expected) in [
            (1, "Queue `q` is still used by target `a` of rule `default/ship`. Change or remove it: why."),
            (
                5,
                "Queue `q` is still used by target `a` of rule `default/ship`, the dead-letter configuration \
                 of target `b` of rule `default/ship`, the dead-letter configuration of bus `orders`, 2 more. \
                 Change or remove them: why.",
            ),
        ] {
            let mut uses = ResourceUses::default();
            uses.extend(all[..count].iter().cloned());
            assert_eq!(message("Queue", "q", &uses, "why"), expected);
        }
    }
}
