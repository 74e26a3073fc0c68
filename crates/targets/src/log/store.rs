//! Stores what a target or a delivery log writes in its log group, and creates the group if it is missing.

use bascule_api::fields;
use bascule_api::v1::CreateLogGroupRequest;
use bascule_authz::target_authz::new_log_group::{self, NewGroupPermit};
use bascule_authz::target_authz::rule_arn;
use bascule_model::arn::Arn;
use bascule_model::delivery_log::check_group_name;
use bascule_model::limits::ACCOUNT_LOG_GROUPS_LIMIT_COUNT;
use bascule_model::time::Millis;
use bascule_routing::error::EntryError;
use bascule_routing::put::{EventPublisher, LogEntry};
use bascule_statemachine::codec::control::log_sources::{AddLogSource, LogSource};
use bascule_statemachine::control::log_group::KIND;
use bascule_statemachine::level::Feature;
use bascule_view::{Bus, Lane, View, log_groups};

use crate::limits::{AUTOMATIC_LOG_RETENTION_DAYS, LOG_SOURCES_LIMIT_COUNT};

/// Why events were not stored.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The ARN names no group that the writer could create.
    #[error("the log group does not exist, and cannot be created because {0}. Correct its ARN")]
    Missing(&'static str),
    /// A policy forbids the new group.
    #[error("the log group does not exist, and logs:CreateLogGroup is denied: {0}. Create the group")]
    Denied(String),
    /// The account's quota is used up.
    #[error(
        "the log group does not exist, and the account has its limit of {ACCOUNT_LOG_GROUPS_LIMIT_COUNT}. Delete one"
    )]
    TooManyGroups,
    /// The group's list of sources is full.
    #[error("the automatic log group has its limit of {LOG_SOURCES_LIMIT_COUNT} sources. Use another group")]
    TooManySources,
    /// Another command came first. The next attempt sees it.
    #[error("the log group has just been changed or deleted")]
    Changed,
    /// A key or a Raft group is unavailable.
    #[error(transparent)]
    Entry(#[from] EntryError),
}

/// A target or a delivery log that has the permission to write to `group`.
pub struct GroupWriter<'a> {
    /// The view that authorized it.
    pub view: &'a View,
    /// The bus of the events.
    pub bus: &'a Bus,
    /// The target, or `None` for the bus's delivery log.
    pub lane: Option<&'a Lane>,
    /// The log group.
    pub group: &'a Arn,
    /// The current time.
    pub now: Millis,
}

impl GroupWriter<'_> {
    /// Stores the entries encrypted. In an automatic group without a key, they keep the customer-managed key of their bus.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub async fn store(&self, put: &EventPublisher, entries: Vec<LogEntry>) -> Result<(), StoreError> {
        let mut newer = None;
        if let Some((add, permit)) = self.preparation()? {
            let account = self.group.account().unwrap_or_default();
            newer = Some(Box::pin(put.add_log_source(account, add, permit)).await?);
        }
        let view = newer.as_deref().unwrap_or(self.view);
        let group = log_groups::of_arn(view, self.group).ok_or(StoreError::Changed)?;
        let key = match log_groups::sources(view, group) {
            None if newer.is_none() => None,
            Some(sources) if newer.is_none() || sources.contains(&self.source()?) => {
                self.view.keys.own_key(self.bus.uid)
            }
            // The command was refused, or a user has created the group meanwhile, with tags that policies can test.
            _ => return Err(StoreError::Changed),
        };
        let stream = if self.lane.is_some() { log_groups::TARGET_STREAM } else { log_groups::DELIVERY_LOG_STREAM };
        put.append_service_log(view, (group, stream), key, entries).await?.then_some(()).ok_or(StoreError::Changed)
    }

    /// Returns why [`Self::store`] would fail before it writes.
    #[must_use]
    pub fn obstacle(&self) -> Option<StoreError> {
        self.preparation().err()
    }

    /// Returns the command that must precede the write. Apply checks the limits too, but each retry would then add a
    /// refused command to the control log.
    fn preparation(&self) -> Result<Option<(AddLogSource, Option<NewGroupPermit>)>, StoreError> {
        let permit = match log_groups::of_arn(self.view, self.group).map(|group| log_groups::sources(self.view, group))
        {
            None => Some(self.may_create()?),
            Some(None) => return Ok(None),
            Some(Some(sources)) if sources.contains(&self.source()?) => return Ok(None),
            Some(Some(sources)) if sources.len() >= LOG_SOURCES_LIMIT_COUNT as usize => {
                return Err(StoreError::TooManySources);
            }
            Some(Some(_)) => None,
        };
        let settings = CreateLogGroupRequest {
            name: group_name(self.group).to_owned(),
            log_group_class: "STANDARD".to_owned(),
            retention_days: AUTOMATIC_LOG_RETENTION_DAYS,
            ..CreateLogGroupRequest::default()
        };
        let add = AddLogSource {
            spec: fields::encode(&settings).into(),
            group: settings.name,
            group_limit: ACCOUNT_LOG_GROUPS_LIMIT_COUNT,
            source_limit: LOG_SOURCES_LIMIT_COUNT,
            source: Some(self.source()?),
        };
        Ok(Some((add, permit)))
    }

    fn may_create(&self) -> Result<NewGroupPermit, StoreError> {
        let (view, name) = (self.view, group_name(self.group));
        if !view.has(Feature::AutomaticLogGroups) {
            return Err(StoreError::Changed);
        }
        if view.account_here(self.group) != Some(self.bus.account) {
            return Err(StoreError::Missing("it is in another region or account"));
        }
        if name.is_empty() || check_group_name(name).is_err() {
            return Err(StoreError::Missing("a name must have 1 to 512 characters from `.-_/#A-Za-z0-9`"));
        }
        let permit =
            new_log_group::authorize(view, (&self.source_arn()?, self.lane), &self.group.canonical(), self.now)
                .map_err(|denial| StoreError::Denied(denial.public_reason))?;
        let has_room = view.resources(KIND, self.bus.account).count() < ACCOUNT_LOG_GROUPS_LIMIT_COUNT as usize;
        has_room.then_some(permit).ok_or(StoreError::TooManyGroups)
    }

    fn source(&self) -> Result<LogSource, StoreError> {
        let key = self.view.keys.key_of(self.bus.uid).map_or(0, |key| key.uid.0);
        Ok(LogSource { arn: self.source_arn()?.to_string(), key })
    }

    fn source_arn(&self) -> Result<Arn, StoreError> {
        let arn = match self.lane.filter(|lane| lane.is_of_schedules() || lane.pipe_part().is_some()) {
            Some(lane) => rule_arn(self.view, lane),
            None => {
                self.view.cluster.as_ref().map(|it| Arn::bus(&it.scope.of_account(self.bus.account), &self.bus.name))
            }
        };
        arn.ok_or(StoreError::Changed)
    }
}

/// Returns the group's name, without the `:*` suffix that AWS adds for its streams.
#[must_use]
pub fn group_name(arn: &Arn) -> &str {
    arn.log_group_name().unwrap_or_default()
}
