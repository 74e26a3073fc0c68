//! What each reason means, and what to do about it. `docs/reference/event-reasons.md` is generated from this.

use bascule_api::v1::{Diagnosis, DiagnosisReason as Reason, EventOutcome};

/// The most characters of an error message or a pattern that an answer quotes.
const QUOTE_LIMIT_CHARS: usize = 500;

/// The values for the commands in a piece of advice.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Names<'a> {
    pub(super) id: &'a str,
    pub(super) bus: &'a str,
    /// The group of schedules, if the event is a run. `rule` is then its schedule.
    pub(super) group: &'a str,
    pub(super) rule: &'a str,
    pub(super) target: &'a str,
    pub(super) arn: &'a str,
    /// The queue that has the event's message.
    pub(super) queue: &'a str,
}

impl Names<'_> {
    pub(super) fn fill(&self, text: &str) -> String {
        let region = self.arn.split(':').nth(3).unwrap_or_default();
        let names = [
            ("{id}", self.id),
            ("{bus}", self.bus),
            ("{group}", self.group),
            ("{rule}", self.rule),
            ("{target}", self.target),
            ("{region}", region),
            ("{arn}", self.arn),
            ("{queue}", self.queue),
        ];
        names.into_iter().fold(text.to_owned(), |text, (name, value)| text.replace(name, value))
    }

    /// Puts a reason into words. `detail` is what is particular to this event, in sentences.
    pub(super) fn diagnosis(&self, outcome: EventOutcome, reason: Reason, detail: &str) -> Diagnosis {
        let (_, meaning, advice) = REASONS.iter().find(|(it, ..)| *it == reason).copied().unwrap_or((reason, "", ""));
        let advice = super::runs::advice(reason).filter(|_| !self.group.is_empty()).unwrap_or(advice);
        let summary = format!("{meaning} {detail}").trim_end().to_owned();
        Diagnosis { outcome: outcome.into(), reason: reason.into(), summary, advice: self.fill(advice) }
    }
}

/// Shortens text that others wrote.
pub(super) fn quote(text: &str) -> String {
    match text.char_indices().nth(QUOTE_LIMIT_CHARS) {
        Some((at, _)) => format!("{}…", &text[..at]),
        None => text.to_owned(),
    }
}

/// Makes a sentence such as `Last error: TIMEOUT: no response.` Returns nothing if there is nothing to say.
pub(super) fn labelled(label: &str, code: &str, message: &str) -> String {
    let message = quote(message.trim_end_matches('.'));
    match (code, message.as_str()) {
        ("", "") => String::new(),
        (text, "") | ("", text) => format!("{label}: {text}."),
        _ => format!("{label}: {code}: {message}."),
    }
}

/// Every reason, with its meaning and advice.
pub(super) const REASONS: &[(Reason, &str, &str)] = &[
    (Reason::Delivered, "The target accepted the event.", "If it is still missing, look at the receiver."),
    (
        Reason::Forwarded,
        "The event went on to another bus, in this region or another.",
        "Follow it there: `bascule event explain {id} --bus {arn}`.",
    ),
    (
        Reason::NotFound,
        "The history of the bus has no such event.",
        "Check the id, the bus, the account and the region. A denied, throttled or invalid put gets no id. The \
         AWS endpoint returns an id for a bus that does not exist, and drops the event. Look for both with \
         `bascule audit lookup --category all --event-name PutEvents --refused`.",
    ),
    (
        Reason::HistoryIncomplete,
        "The event was not found, but a part of the history is missing.",
        "If a node did not answer, ask again when it is back: only the node that received an unmatched event \
         knows it. If the event cannot be in the missing part, check the id, the bus, the account and the region. \
         Look for a put that failed or named a missing bus with `bascule audit lookup --category all --event-name \
         PutEvents --refused`.",
    ),
    (Reason::PutRefused, "The bus refused the event, and told its sender.", "Fix the cause, and put the event again."),
    (
        Reason::NoRule,
        "The bus has no rule with a pattern, or not the one that was asked for.",
        "Check the name of the bus, or create a rule with `bascule rule put`.",
    ),
    (
        Reason::PatternMismatch,
        "The event does not match the rule's pattern.",
        "Correct the pattern or the producer, and put the event again. \
         `bascule rule describe {rule} --bus {bus}` shows the pattern.",
    ),
    (
        Reason::OtherBusMatches,
        "A rule matches the event, but belongs to another bus.",
        "Put the event on the bus `{bus}`, or create the rule on the bus that the producer uses.",
    ),
    (
        Reason::RuleDisabled,
        "The rule matches, but is disabled.",
        "Run `bascule rule enable {rule} --bus {bus}`, and put the event again.",
    ),
    (
        Reason::RuleHasNoTarget,
        "The rule matches, but has no target.",
        "Add one with `bascule target put --bus {bus} --rule {rule} --id ID --arn ARN`, and put the event again.",
    ),
    (
        Reason::RuleChanged,
        "The rule matches now, but it or its targets were created, changed or enabled after the event.",
        "Put the event again. To make sure that a change applies to the next put, pass its index as \
         `--min-control-index`.",
    ),
    (
        Reason::RuleNotAddressed,
        "The event was scheduled, replayed or redriven for other rules only.",
        "Put the event on the bus, or replay it to this rule.",
    ),
    (
        Reason::RuleSkipsReads,
        "The event is the audit record of a read, which the rule does not ask for.",
        "Give the rule the state `ENABLED_WITH_ALL_CLOUDTRAIL_MANAGEMENT_EVENTS`.",
    ),
    (
        Reason::ContentUnavailable,
        "The event matched no rule, and its content is not available to say why.",
        "Test a copy of the event: `bascule pattern test --bus {bus} --event @FILE`.",
    ),
    (Reason::InProgress, "The delivery is pending, and nothing is known to hold it up.", "Ask again in a moment."),
    (
        Reason::Backlog,
        "The target takes events more slowly than they arrive.",
        "Wait, or raise the target's concurrency. `bascule delivery describe --bus {bus} --rule {rule}` shows \
         the progress.",
    ),
    (
        Reason::RateLimited,
        "More events wait than the target's rate limit allows in a second.",
        "Wait, or raise the limit of the destination or link. If the target is slower than its limit, raise \
         its concurrency.",
    ),
    (
        Reason::TargetPaused,
        "The target is paused.",
        "Run `bascule target resume --bus {bus} --rule {rule} --id {target}`. The event is then delivered.",
    ),
    (
        Reason::PermissionDenied,
        "A policy denies the delivery.",
        "Grant the permission to the rule's role with `bascule role put-policy`, or in the target's policy. The \
         event is then delivered, unless it has reached its maximum age.",
    ),
    (
        Reason::RegionOnly,
        "The bus is region-only, and the target leads out of the region.",
        "Use a target in this region, or change the setting with `bascule bus update`.",
    ),
    (
        Reason::KeyUnavailable,
        "An encryption key of the bus, queue or connection cannot be used.",
        "Enable the key with `bascule encryption-key enable NAME`, or restore its provider. The event is then \
         delivered.",
    ),
    (
        Reason::LinkUnusable,
        "The link to the target's region is missing, unpaired, paused or revoked.",
        "`bascule region link describe {region}` says how to restore it. The event waits until the link's \
         maximum age.",
    ),
    (
        Reason::RegionUnreachable,
        "The other region does not answer, or does not accept this forwarder.",
        "`bascule region link describe {region}` shows the last contact. Check the network, and the \
         acceptance in that region.",
    ),
    (
        Reason::Retrying,
        "An attempt failed, and the event will be tried again.",
        "Fix the target or its connection. `bascule target health --bus {bus} --rule {rule} --id {target}` \
         checks it.",
    ),
    (
        Reason::CircuitOpen,
        "The event waits because other calls to the target keep failing.",
        "Fix the target; the event follows the first success. \
         `bascule target health --bus {bus} --rule {rule} --id {target}` checks it.",
    ),
    (
        Reason::QueueFull,
        "The queue, broker, archive or account is at its size limit.",
        "Consume its messages, or raise the limit. The event is tried again.",
    ),
    (
        Reason::NodeProblem,
        "A temporary problem on a node prevented the attempt.",
        "Check `bascule cluster status`, and the log of the shard group's leader.",
    ),
    (
        Reason::NoLeader,
        "The leader of the event's shard group does not answer.",
        "Start the nodes that `bascule cluster status` names. Nothing is lost.",
    ),
    (
        Reason::TargetRefused,
        "The target refused the event, in a way that is not retried.",
        "Fix the target or the payload.",
    ),
    (
        Reason::TargetMissing,
        "The target, or something that it needs, does not exist.",
        "Create it, or correct the ARN with `bascule target put`.",
    ),
    (
        Reason::TransformFailed,
        "The target's input path or template did not give valid JSON.",
        "Correct it with `bascule target put`, and try it with `bascule target test --bus {bus} --rule {rule} \
         --id {target} --dry-run --detail JSON`.",
    ),
    (
        Reason::RequestInvalid,
        "The payload or a parameter of the call is too large or not allowed.",
        "Correct the target's input or parameters with `bascule target put`.",
    ),
    (
        Reason::HopLimit,
        "The event came from another bus, and cannot go on to a third.",
        "Send it from the first bus straight to `{arn}`.",
    ),
    (
        Reason::RegionHopLimit,
        "The event came from another region, and cannot cross again.",
        "Forward it from its own region, and add this region as `region` to the rule's pattern.",
    ),
    (
        Reason::RetriesExhausted,
        "Every attempt that the retry policy allows has failed.",
        "Fix the target, and consider a higher `--max-retry-attempts`.",
    ),
    (
        Reason::EventExpired,
        "The event reached the maximum age of its target or link.",
        "Remove what held it up, and consider a higher maximum age.",
    ),
    (
        Reason::DeadLetterDropped,
        "The delivery failed, and the bus had no room for another dead letter.",
        "The event is lost unless an archive has it. Finish the upgrade: a bus then keeps all dead letters.",
    ),
    (
        Reason::Undecryptable,
        "The event's key was destroyed, or the stored event is damaged.",
        "The event cannot be recovered. Have its producer put it again.",
    ),
    (
        Reason::TargetRemoved,
        "The target was removed while the event was pending.",
        "Put the event again, or replay it from an archive. To hold events back, pause a target instead.",
    ),
    (
        Reason::RuleDeleted,
        "The rule was deleted while the event was pending.",
        "Create the rule again; then put the event again, or replay it from an archive.",
    ),
    (
        Reason::QueueDeleted,
        "The queue was deleted before the event was stored in it, or before its message was processed.",
        "Create the queue again; then put the event again, or replay it from an archive.",
    ),
    (
        Reason::ResultNotRecorded,
        "The delivery has ended, but the history lacks its result.",
        "Look for it with `bascule dead-letter list --bus {bus}`, or in the target's dead-letter queue.",
    ),
    (
        Reason::SchemaViolated,
        "A validator of the bus found the event invalid, and refused it.",
        "Correct the producer or the schema, and send the event again. `bascule validator list --bus {bus}` shows \
         what the bus enforces.",
    ),
    (
        Reason::Quarantined,
        "A validator of the bus found the event invalid, and kept it from the rules.",
        "Correct the schema or the validator, and run `bascule dead-letter redrive {id} --bus {bus}` within 14 days. \
         `--skip-validation` releases the event as it is. If the event is wrong, correct its producer.",
    ),
    (
        Reason::SourceDeactivated,
        "The partner's event was acknowledged and dropped, because its source was deactivated.",
        "To receive later events, run `bascule event-source activate {bus}`.",
    ),
    (
        Reason::KeyBlocked,
        "The target is ordered, and an earlier event with the same key has not been delivered.",
        "See why with `bascule event explain {id} --bus {bus}`. `bascule target unblock {id} --bus {bus} --rule {rule} \
         --id {target}` retries that event now; with `--dead-letter`, it is given up.",
    ),
    (
        Reason::GivenUp,
        "The event blocked its ordering key, and someone gave it up.",
        "Make sure that the target can take it, also after later events of its key.",
    ),
    (
        Reason::HandlerFailed,
        "A consumer of the queue reported an error, and the message will come again.",
        "Fix the cause of the error. `bascule queue status {queue}` shows the consumers.",
    ),
    (
        Reason::MessageNotDeleted,
        "The message came again, because no consumer deleted it in time or reported an error.",
        "The consumer may crash, lack the right to delete, or outlast the visibility timeout. Run `bascule queue status \
         {queue}`.",
    ),
    (
        Reason::MessageDeadLettered,
        "Consumers failed to process the message, so it moved to a dead-letter queue.",
        "Fix the consumer. Then send the messages back with `bascule queue move start {queue}`.",
    ),
    (
        Reason::MessageExpired,
        "The queue's retention period ended before a consumer deleted the message.",
        "Put the event again, or replay it from an archive. Keep a consumer running, or raise `--message-retention`.",
    ),
    (
        Reason::MessagePurged,
        "The queue was purged before a consumer deleted the message.",
        "Put the event again, or replay it from an archive. The audit log says who called PurgeQueue.",
    ),
];
