//! The definition and state of a rule.

use crate::arn::Arn;
use crate::fault::Fault;
use crate::limits::{DESCRIPTION_LIMIT_CHARS, PATTERN_LIMIT_CHARS, Quotas, SCHEDULE_LIMIT_CHARS};
use crate::name::{BusName, RuleName};

/// Whether a rule is enabled.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub enum RuleState {
    /// The rule matches events.
    #[default]
    Enabled,
    /// The rule matches no events.
    Disabled,
    /// The rule also matches read-only management events from `aws.` sources.
    EnabledWithAllManagementEvents,
}

impl RuleState {
    /// Every state.
    pub const ALL: [Self; 3] = [Self::Enabled, Self::Disabled, Self::EnabledWithAllManagementEvents];

    /// Returns the name used in the API.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Enabled => "ENABLED",
            Self::Disabled => "DISABLED",
            Self::EnabledWithAllManagementEvents => "ENABLED_WITH_ALL_CLOUDTRAIL_MANAGEMENT_EVENTS",
        }
    }

    /// Parses the name used in the API.
    ///
    /// # Errors
    /// Fails with [`Fault::Invalid`] if validation fails.
    pub fn parse(text: &str) -> Result<Self, Fault> {
        Self::ALL.into_iter().find(|state| state.word() == text).ok_or_else(|| {
            Fault::invalid(
                "State",
                "it must be ENABLED, DISABLED or ENABLED_WITH_ALL_CLOUDTRAIL_MANAGEMENT_EVENTS",
                text,
            )
        })
    }

    /// Whether the rule matches events or runs its schedule.
    #[must_use]
    pub const fn is_on(self) -> bool {
        !matches!(self, Self::Disabled)
    }
}

/// A rule. A field that is left out is empty: PutRule replaces the whole rule.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rule {
    /// The bus that the rule belongs to.
    pub bus: BusName,
    /// The name, unique on the bus.
    pub name: RuleName,
    /// Event pattern, JSON text.
    pub pattern: Option<String>,
    /// `rate(…)` or `cron(…)`.
    pub schedule: Option<String>,
    /// Whether the rule is enabled.
    pub state: RuleState,
    /// Free text, at most 512 characters.
    pub description: String,
    /// The role for targets that have no role of their own.
    pub role: Option<Arn>,
}

impl Rule {
    /// Validates the constraints that the field types do not enforce. The pattern and schedule are compiled elsewhere.
    ///
    /// # Errors
    /// Fails with [`Fault::Invalid`], and [`Fault::LimitExceeded`] for a pattern over its quota.
    pub fn check(&self, quotas: &Quotas) -> Result<(), Fault> {
        Fault::check_max_chars("Description", &self.description, DESCRIPTION_LIMIT_CHARS)?;
        if self.pattern.is_none() && self.schedule.is_none() {
            let reason = "Parameter(s) EventPattern or ScheduleExpression must be specified.";
            return Err(Fault::invalid("EventPattern", reason, ""));
        }
        if let Some(pattern) = &self.pattern {
            let chars = pattern.chars().count();
            if chars > PATTERN_LIMIT_CHARS {
                let reason = format!("it has {chars} characters, and must have at most {PATTERN_LIMIT_CHARS}");
                return Err(Fault::invalid("EventPattern", reason, pattern));
            }
            if chars as u64 > u64::from(quotas.pattern_chars) {
                return Err(Fault::limit("characters per event pattern", chars as u64, quotas.pattern_chars));
            }
        }
        let Some(schedule) = &self.schedule else {
            return Ok(());
        };
        Fault::check_max_chars("ScheduleExpression", schedule, SCHEDULE_LIMIT_CHARS)?;
        if !self.bus.is_default() {
            let reason = "ScheduleExpression is supported only on the default event bus.";
            return Err(Fault::invalid("ScheduleExpression", reason, schedule));
        }
        if self.state == RuleState::EnabledWithAllManagementEvents {
            return Err(Fault::invalid("State", "a rule with a schedule cannot have this state", self.state.word()));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn states_read_back() {
        for state in RuleState::ALL {
            assert_eq!(RuleState::parse(state.word()), Ok(state));
        }
        assert!(RuleState::parse("enabled").is_err());
        assert_eq!(RuleState::ALL.map(RuleState::is_on), [true, false, true]);
    }

    #[test]
    fn rule_limits_are_enforced() {
        let of = |length: usize| Some("p".repeat(length));
        let all = RuleState::EnabledWithAllManagementEvents;
        for (bus, pattern, schedule, state, description, good) in [
            ("default", of(1), None, RuleState::Enabled, 512, true),
            ("default", of(1), None, RuleState::Enabled, 513, false),
            ("default", of(2_048), None, all, 0, true),
            ("default", of(2_049), None, RuleState::Enabled, 0, false),
            ("default", of(4_097), None, RuleState::Enabled, 0, false),
            ("default", None, None, RuleState::Enabled, 0, false),
            ("default", None, of(256), RuleState::Disabled, 0, true),
            ("default", None, of(257), RuleState::Enabled, 0, false),
            ("b", None, of(9), RuleState::Enabled, 0, false),
            ("default", of(1), of(9), all, 0, false),
        ] {
            let rule = Rule {
                bus: BusName::parse(bus).unwrap(),
                name: RuleName::parse("r").unwrap(),
                pattern,
                schedule,
                state,
                description: "d".repeat(description),
                role: None,
            };
            assert_eq!(rule.check(&Quotas::default()).is_ok(), good, "{rule:?}");
        }
    }

    #[test]
    fn overlong_pattern_error_includes_the_length() {
        for (length, message) in [
            (2_049, "characters per event pattern would be `2049`, the limit is 2048".to_owned()),
            (
                4_097,
                format!(
                    "EventPattern `{}` is refused: it has 4097 characters, and must have at most 4096",
                    "p".repeat(128)
                ),
            ),
        ] {
            let rule = Rule {
                bus: BusName::parse("default").unwrap(),
                name: RuleName::parse("r").unwrap(),
                pattern: Some("p".repeat(length)),
                schedule: None,
                state: RuleState::Enabled,
                description: String::new(),
                role: None,
            };
            assert_eq!(rule.check(&Quotas::default()).unwrap_err().to_string(), message);
        }
    }
}
