//! Limits of the AWS endpoint.

/// Deadline of one API call. It exceeds the longest long poll.
pub(crate) const CALL_LIMIT_MS: u64 = 30_000;
/// Length of the `Host` header: a DNS name and a port.
pub(crate) const HOST_LIMIT_BYTES: usize = 260;
/// Time for a request body to arrive. A slower request gets status 408.
pub(crate) const BODY_LIMIT_MS: u64 = 10_000;
/// Size of a request body. It fits a payload of 1 MiB that is fully percent-encoded. A larger body gets status 413.
pub(crate) const BODY_LIMIT_BYTES: usize = 4 * 1_024 * 1_024;
/// Bodies up to this size do not count towards [`BODIES_LIMIT_BYTES`], so large requests cannot block them.
pub(crate) const SMALL_BODY_BYTES: usize = 32 * 1_024;
/// Total size of the request bodies in memory, and separately of the responses that clients have not read yet.
/// Each account has a share. Further requests get status 503.
pub(crate) const BODIES_LIMIT_BYTES: usize = 256 * 1_024 * 1_024;
/// The same for one client address. When memory is short, the address that holds the most without having authenticated
/// loses its largest body. About 250 addresses can displace a sender of 1 MiB on an idle node. Behind a load balancer,
/// all clients share one address unless `listen.proxy_protocol_from` is set.
pub(crate) const ADDRESS_BODIES_LIMIT_BYTES: usize = 64 * 1_024 * 1_024;
/// Difference between the time of a signature and the node's clock.
pub(crate) const CLOCK_SKEW_LIMIT_MS: u64 = 300_000;
/// Length of an access key id.
pub(crate) const KEY_ID_LIMIT_BYTES: usize = 128;
/// Signed changes that a node remembers for replay protection, each for 6 minutes. Each account has a share. Further
/// changes get `ThrottlingException`. Changes whose invocation id is unsigned fill at most half of the limit, and then
/// pass without being remembered. With an unsigned id, a repeat is refused only if `amz-sdk-invocation-id` and
/// `amz-sdk-request` are unchanged. A refused repeat gets `RequestReplayed` with status 503.
pub(crate) const REPLAY_LIMIT_ATTEMPTS: u64 = 500_000;
/// The same for one user or web identity, including its sessions.
pub(crate) const REPLAY_ORIGIN_LIMIT_ATTEMPTS: u64 = 50_000;

/// Most JSON values in an EventBridge request. A parsed value takes far more memory than its text.
pub(crate) const EVENTS_REQUEST_LIMIT_VALUES: usize = 20_000;
/// Most constraint violations that one error lists.
pub(crate) const VIOLATIONS_LIMIT_COUNT: usize = 10;
/// Most characters of a rejected name or value that an EventBridge or CloudEvents error repeats.
pub(crate) const EXCERPT_LIMIT_CHARS: usize = 300;
/// Most events in a batch of CloudEvents.
pub(crate) const CLOUDEVENTS_BATCH_LIMIT_EVENTS: usize = 100;
/// Most attributes of one CloudEvent.
pub(crate) const CLOUDEVENT_LIMIT_ATTRIBUTES: usize = 64;
/// Length of a pipe's `StateReason`, as in AWS. A longer problem is cut.
pub(crate) const STATE_REASON_LIMIT_CHARS: usize = 512;
/// Pages that one `ListPipes` reads to find pipes that match its filters. It then returns a short page with a token.
pub(crate) const PIPES_LISTING_LIMIT_PAGES: usize = 20;
/// Regions in which the emulator has resources at the same time. Each takes a node, and AWS has fewer.
pub(crate) const EMULATOR_LIMIT_REGIONS: usize = 64;
