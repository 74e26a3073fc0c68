//! Remembers how a session has loaded its pages, so that their updates neither fill the audit log nor repeat denials.
//!
//! Any client can send the header of an update. So the header alone changes nothing: a call counts as a repeat only if
//! this node has itself seen the same operation succeed, with its own audit record, for the same session and URL.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bascule_api::fields::Fields;
use bascule_api::status::Refusal;
use bascule_keyring::signature::sha256_hex;
use bascule_model::time::BootMillis;

use crate::limits::{
    CONTENT_READ_LIMIT_MS, CONTENT_READS_LIMIT_COUNT, DENIALS_LIMIT_COUNT, LOADS_LIMIT_PAGES, PAGE_DENIALS_LIMIT_COUNT,
    REPEATS_LIMIT_MS,
};

/// `assets/updates.js` sends it. Its value is the digest of the content that the page shows.
pub(crate) const UPDATE_HEADER: &str = "bascule-update";

/// These differ between a load and its updates, and do not decide whether a call is denied.
const CHANGING_FIELDS: [&str; 6] =
    ["start_time", "end_time", "page_token", "page_size", "allow_stale", "include_preview"];
/// `allow_stale = true` in protobuf, for the requests in which that is field 13.
const ALLOW_STALE: [u8; 2] = [13 << 3, 1];

/// An API call, in a form that does not depend on its type.
pub(crate) struct Call {
    pub(crate) operation: &'static str,
    pub(crate) message_name: String,
    pub(crate) encoded: Vec<u8>,
}

impl Call {
    /// The same request with `allow_stale`, if it has that field. An update need not ask a majority.
    pub(crate) fn allowing_stale(&self) -> Option<Vec<u8>> {
        let encoded = [&self.encoded[..], &ALLOW_STALE].concat();
        Fields::of_encoded(&self.message_name, &encoded).flag("allow_stale").then_some(encoded)
    }

    fn fingerprint(&self) -> String {
        let mut fields = Fields::of_encoded(&self.message_name, &self.encoded);
        fields.clear(&CHANGING_FIELDS);
        sha256_hex(&fields.encode())
    }
}

/// What the calls of one page have met since the user loaded it.
#[derive(Clone)]
pub(crate) struct Load {
    /// When `recorded` was last emptied.
    since: BootMillis,
    /// The operations that have succeeded with an audit record of their own.
    recorded: BTreeSet<&'static str>,
    /// When the reads of content so far are within their rate again.
    content_paid_at: BootMillis,
    /// When their rate allows the reads that were last refused.
    content_due_at: BootMillis,
    /// By operation and fingerprint. An empty fingerprint stands for all calls of the operation.
    denied: BTreeMap<(&'static str, String), Refusal>,
}

impl Load {
    pub(crate) fn new(now: BootMillis) -> Self {
        let (recorded, denied) = (BTreeSet::new(), BTreeMap::new());
        Self { since: now, recorded, content_paid_at: now, content_due_at: now, denied }
    }

    pub(crate) fn is_recorded(&self, operation: &str) -> bool {
        self.recorded.contains(operation)
    }

    pub(crate) fn has_denials(&self, operation: &str) -> bool {
        self.denied.keys().any(|(denied, _)| *denied == operation)
    }

    pub(crate) fn denial(&self, call: &Call) -> Option<Refusal> {
        if !self.has_denials(call.operation) {
            return None;
        }
        let find = |fingerprint| self.denied.get(&(call.operation, fingerprint));
        find(call.fingerprint()).or_else(|| find(String::new())).cloned()
    }

    /// Counts reads of events' content, if their rate allows them.
    pub(crate) fn take_content_reads(&mut self, count: u64, now: BootMillis) -> bool {
        let ahead_ms = self.content_paid_at.since(now) + count * CONTENT_READ_LIMIT_MS;
        let excess_ms = ahead_ms.saturating_sub(CONTENT_READS_LIMIT_COUNT * CONTENT_READ_LIMIT_MS);
        self.content_due_at = BootMillis(now.0 + excess_ms);
        if excess_ms == 0 {
            self.content_paid_at = BootMillis(now.0 + ahead_ms);
        }
        excess_ms == 0
    }

    /// Whether the last reads of content were refused, and would be again.
    pub(crate) fn waits_for_content(&self, now: BootMillis) -> bool {
        self.content_due_at.since(now) > 0
    }

    pub(crate) fn note_success(&mut self, operation: &'static str) {
        self.recorded.insert(operation);
    }

    pub(crate) fn note_denial(&mut self, call: &Call, refusal: &Refusal) {
        let fingerprint = if self.denied.len() < PAGE_DENIALS_LIMIT_COUNT { call.fingerprint() } else { String::new() };
        self.denied.insert((call.operation, fingerprint), refusal.clone());
    }
}

/// The pages of a session that update themselves, by the hashes of their URLs. The most recent one is last.
#[derive(Default)]
pub(crate) struct Loads(VecDeque<(String, Load)>);

impl Loads {
    /// The load that an update of this page continues.
    pub(crate) fn resume(&self, url: &str, now: BootMillis) -> Option<Load> {
        let key = sha256_hex(url.as_bytes());
        let load = self.0.iter().find(|(known, _)| *known == key)?.1.clone();
        Some(if now.since(load.since) < REPEATS_LIMIT_MS {
            load
        } else {
            Load { since: now, recorded: BTreeSet::new(), ..load }
        })
    }

    pub(crate) fn keep(&mut self, url: &str, load: Load) {
        let key = sha256_hex(url.as_bytes());
        self.0.retain(|(known, _)| *known != key);
        self.0.push_back((key, load));
        while self.0.len() > LOADS_LIMIT_PAGES
            || self.0.iter().map(|(_, load)| load.denied.len()).sum::<usize>() > DENIALS_LIMIT_COUNT
        {
            self.0.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use bascule_api::fields;
    use bascule_api::reasons::Reason;
    use bascule_api::time::timestamp;
    use bascule_api::v1::{GetMetricDataRequest, ListRulesRequest};
    use bascule_model::time::Millis;

    use super::*;

    fn metrics(bus: &str, start_ms: u64) -> Call {
        let start_time = Some(timestamp(Millis(start_ms)));
        let request = GetMetricDataRequest { event_bus_name: bus.to_owned(), start_time, ..Default::default() };
        let message_name = "bascule.v1.GetMetricDataRequest".to_owned();
        Call { operation: "GetMetricData", message_name, encoded: fields::encode(&request) }
    }

    fn denied(buses: impl IntoIterator<Item = usize>) -> Load {
        let mut load = Load::new(BootMillis(0));
        for bus in buses {
            load.note_denial(&metrics(&bus.to_string(), 0), &Refusal::new(Reason::AccessDenied, "no"));
        }
        load
    }

    #[test]
    fn refused_reads_wait_until_their_rate_allows_them() {
        let mut load = Load::new(BootMillis(0));
        assert!(load.take_content_reads(10, BootMillis(0)) && !load.waits_for_content(BootMillis(0)));
        assert!(!load.take_content_reads(10, BootMillis(5_000)));
        assert!(load.waits_for_content(BootMillis(119_999)) && !load.waits_for_content(BootMillis(120_000)));
        assert!(load.take_content_reads(10, BootMillis(120_000)));
    }

    #[test]
    fn calls_get_their_own_records_again_after_a_while_but_denials_stay() {
        let (mut loads, mut load) = (Loads::default(), denied([1]));
        load.note_success("ListRules");
        loads.keep("/bus", load);
        assert!(loads.resume("/bus?bus=other", BootMillis(0)).is_none());
        for (now, is_recorded) in [(REPEATS_LIMIT_MS - 1, true), (REPEATS_LIMIT_MS, false)] {
            let load = loads.resume("/bus", BootMillis(now)).unwrap();
            assert_eq!([load.is_recorded("ListRules"), load.is_recorded("ListQueues")], [is_recorded, false]);
            assert!(load.denial(&metrics("1", 0)).is_some());
        }
    }

    #[test]
    fn content_is_read_in_a_burst_and_then_at_a_steady_rate() {
        let mut load = Load::new(BootMillis(0));
        for (now, count, expected) in [
            (0, 10, true),
            (0, 3, false),
            (0, 2, true),
            (14_999, 1, false),
            (15_000, 1, true),
            (900_000, 12, true),
            (900_000, 1, false),
        ] {
            assert_eq!(load.take_content_reads(count, BootMillis(now)), expected, "{now} {count}");
        }
    }

    #[test]
    fn a_denial_holds_for_its_resource_at_any_time() {
        let load = denied([1]);
        assert_eq!([metrics("1", 9_000), metrics("2", 0)].map(|call| load.denial(&call).is_some()), [true, false]);
    }

    #[test]
    fn too_many_denials_stop_the_whole_operation() {
        let load = denied(0..PAGE_DENIALS_LIMIT_COUNT * 2);
        assert_eq!(load.denied.len(), PAGE_DENIALS_LIMIT_COUNT + 1);
        assert!(load.denial(&metrics("other", 0)).is_some());
    }

    #[test]
    fn a_session_forgets_its_oldest_pages() {
        for (denials, kept) in [(0, LOADS_LIMIT_PAGES), (32, DENIALS_LIMIT_COUNT / 32)] {
            let mut loads = Loads::default();
            (0..100).for_each(|page| loads.keep(&page.to_string(), denied(0..denials)));
            assert_eq!(loads.0.len(), kept);
            assert!(loads.resume("99", BootMillis(0)).is_some());
        }
    }

    #[test]
    fn only_requests_that_have_the_field_become_stale() {
        let request = ListRulesRequest { name_prefix: "a".to_owned(), ..Default::default() };
        let message_name = "bascule.v1.ListRulesRequest".to_owned();
        let stale = Call { operation: "ListRules", message_name, encoded: fields::encode(&request) }.allowing_stale();
        assert_eq!(fields::decode(&stale.unwrap()).ok(), Some(ListRulesRequest { allow_stale: true, ..request }));
        assert!(metrics("a", 0).allowing_stale().is_none());
    }
}
