//! Finds the dead letters that a redrive or purge selects, in a bus's table or a queue, with bounded work per call.

use bascule_api::status::Refusal;
use bascule_handlers::page::Page;
use bascule_handlers::request_fields;
use bascule_ingress::errors;
use bascule_ingress::services::Services;
use bascule_ingress::stack::Authorized;
use bascule_model::id::EventId;
use bascule_model::time::Millis;
use bascule_model::uid::{GroupId, Sequence, Uid};
use bascule_routing::put::SEQUENCE_ELSEWHERE;
use bascule_statemachine::ports::query::StoredDeadLetter;
use bascule_statemachine::shard::stored::StoredMessage;

use super::attribute;
use crate::limits::{
    DEAD_LETTERS_LIMIT_BYTES, EXAMINED_LIMIT_BYTES, EXAMINED_LIMIT_LETTERS, REDRIVE_LIMIT_IDS, REDRIVE_LIMIT_LETTERS,
};

/// The fields with which a request selects dead letters.
pub(super) struct Filters {
    pub(super) event_ids: Vec<String>,
    pub(super) error_code: String,
    pub(super) rule_arn: String,
    pub(super) all: bool,
    pub(super) next_token: String,
}

/// Validated filters, and where the previous call stopped.
pub(super) struct Selection {
    ids: Vec<EventId>,
    error_code: String,
    rule_arn: String,
    page: Page,
}

/// What one call has read.
#[derive(Default)]
pub(super) struct Examined {
    letters: usize,
    bytes: usize,
}

impl Examined {
    pub(super) fn add(&mut self, letter: &StoredDeadLetter) {
        self.letters += 1;
        self.bytes += letter.message.counted_bytes();
    }

    pub(super) const fn is_at_limit(&self) -> bool {
        self.letters >= EXAMINED_LIMIT_LETTERS || self.bytes >= EXAMINED_LIMIT_BYTES
    }
}

/// How far the calls have come.
pub(super) struct Cursor {
    group: GroupId,
    after: (Sequence, Uid),
    end: Sequence,
    /// When this call began.
    began: Millis,
    /// Letters from this time on are left out, in all groups.
    until: Millis,
    is_finished: bool,
}

impl Cursor {
    const fn start(group: GroupId) -> Self {
        Self {
            group,
            after: (Sequence(0), Uid(0)),
            end: Sequence(u64::MAX),
            began: Millis(0),
            until: Millis(u64::MAX),
            is_finished: false,
        }
    }

    fn read(text: &str) -> Option<Self> {
        let mut parts = text.split('.');
        let mut next = || parts.next()?.parse::<u64>().ok();
        let group = GroupId(next()?.try_into().ok()?);
        let (after, end) = ((Sequence(next()?), Uid(next()?)), Sequence(next()?));
        Some(Self { after, end, until: Millis(next().unwrap_or(u64::MAX)), ..Self::start(group) })
    }

    /// Notes a sequence number that a redrive has used in the group. It stops at the first, or it would never finish with
    /// a target that fails again at once. An event whose key has moved fails in another group, so only its time tells.
    pub(super) fn end_before(&mut self, sequence: Sequence) {
        self.end = self.end.min(sequence);
        if sequence == SEQUENCE_ELSEWHERE {
            self.until = self.until.min(self.began);
        }
    }
}

impl Selection {
    /// `owner` is the name of the bus or queue.
    pub(super) fn check(permit: &Authorized, owner: &str, filters: Filters) -> Result<Self, Refusal> {
        let Filters { event_ids, error_code, rule_arn, all, next_token } = filters;
        request_fields::arn("RuleArn", &rule_arn)?;
        if !all && event_ids.is_empty() && error_code.is_empty() && rule_arn.is_empty() {
            return Err(errors::field("All", "it must be set unless EventIds, ErrorCode or RuleArn is given", "false"));
        }
        if event_ids.len() > REDRIVE_LIMIT_IDS {
            let limit = format!("the limit is {REDRIVE_LIMIT_IDS} IDs");
            return Err(errors::field("EventIds", limit, &event_ids.len().to_string()));
        }
        let parse = |id: &String| EventId::parse(id).ok_or_else(|| errors::field("EventIds", "it must be a UUID", id));
        let ids = event_ids.iter().map(parse).collect::<Result<_, _>>()?;
        let page = Page::check(permit, 0, next_token, &[owner, &rule_arn, &error_code])?;
        Ok(Self { ids, error_code, rule_arn, page })
    }

    fn selects(&self, letter: &StoredMessage) -> bool {
        let has = |name, wanted: &str| wanted.is_empty() || attribute(letter, name) == wanted;
        let listed = self.ids.is_empty() || letter.event_id().is_some_and(|id| self.ids.contains(&id));
        listed && has("RULE_ARN", &self.rule_arn) && has("ERROR_CODE", &self.error_code)
    }

    /// Returns up to `limit` selected rows of a bus or queue, all from one group. There may be none before the end.
    pub(super) async fn next(
        &self,
        services: &Services,
        owner: Uid,
        limit: usize,
    ) -> Result<(Vec<StoredDeadLetter>, Cursor), Refusal> {
        let mut cursor = Cursor::read(&self.page.after(&services.handles)?).unwrap_or(Cursor::start(GroupId(0)));
        let (mut selected, mut bytes, mut examined) = (Vec::new(), 0, Examined::default());
        let first = cursor.group;
        cursor.began = services.clock.wall();
        for group in services.leaders.groups().into_iter().filter(|group| *group >= first) {
            if !selected.is_empty() {
                return Ok((selected, cursor));
            }
            if group > first {
                cursor = Cursor { began: cursor.began, until: cursor.until, ..Cursor::start(group) };
            }
            let mut has_more = true;
            while has_more {
                let letters = services.leaders.dead_letters(group, owner, cursor.after, REDRIVE_LIMIT_LETTERS).await;
                let mut letters = letters.map_err(|error| errors::query_error(&error))?;
                letters.retain(|letter| letter.sequence < cursor.end);
                has_more = letters.len() == REDRIVE_LIMIT_LETTERS;
                for letter in letters {
                    if selected.len() == limit || bytes >= DEAD_LETTERS_LIMIT_BYTES || examined.is_at_limit() {
                        return Ok((selected, cursor));
                    }
                    examined.add(&letter);
                    cursor.after = (letter.sequence, letter.target);
                    if letter.message.enqueued() < cursor.until && self.selects(&letter.message) {
                        bytes += letter.message.counted_bytes();
                        selected.push(letter);
                    }
                }
                // A local leader answers without yielding.
                tokio::task::yield_now().await;
            }
        }
        Ok((selected, Cursor { is_finished: true, ..cursor }))
    }

    /// Returns the token for the next call, which is empty at the end.
    pub(super) fn token(&self, services: &Services, cursor: &Cursor) -> String {
        let Cursor { group, after: (sequence, target), end, until, is_finished: false, .. } = cursor else {
            return String::new();
        };
        self.page.token(&services.handles, &format!("{}.{}.{}.{}.{}", group.0, sequence.0, target.0, end.0, until.0))
    }
}
