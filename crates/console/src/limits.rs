//! Limits of the console.

/// Fields of a query or a form.
pub(crate) const PARAMS_LIMIT_COUNT: usize = 32;
/// Rows on a page that needs one call in all.
pub(crate) const PAGE_ROWS: u32 = 50;
/// Rows on a page that needs one call for each row. The overview checks this many buses, and as many schedule groups.
pub(crate) const DETAILED_PAGE_ROWS: u32 = 20;
/// Events whose attempts the page of a target shows.
pub(crate) const ATTEMPTS_LIMIT_EVENTS: usize = 10;
/// Calls for the dead letters that one page groups. Each returns up to 100.
pub(crate) const DEAD_LETTERS_LIMIT_CALLS: usize = 10;
/// How long an action goes on with an operation that takes several calls, and the overview with checking pipes.
pub(crate) const ACTION_LIMIT_MS: u64 = 20_000;
/// Forms of one session that can still be confirmed.
pub(crate) const OPEN_FORMS_LIMIT_COUNT: usize = 256;
/// The shortest time between two updates of a page. `assets/updates.js` waits longer for idle users and slow pages.
pub(crate) const UPDATE_INTERVAL_SECONDS: u32 = 5;
/// The longest time that a node asks for, however many pages are open.
pub(crate) const UPDATE_INTERVAL_LIMIT_SECONDS: u32 = 60;
/// The shortest time after a call has failed. Such a call gets an audit record each time.
pub(crate) const FAILED_UPDATE_INTERVAL_SECONDS: u32 = 30;
/// How long the updates of a page are only counted in the audit log, before one gets full records again.
pub(crate) const REPEATS_LIMIT_MS: u64 = 15 * 60_000;
/// A read of events' content always gets its own audit record. The updates of a page may make one in this time.
pub(crate) const CONTENT_READ_LIMIT_MS: u64 = 15_000;
/// How many such reads a page may make ahead of that rate.
pub(crate) const CONTENT_READS_LIMIT_COUNT: u64 = 12;
/// Pages whose loads a session remembers. The next update of any other page counts as a new load.
pub(crate) const LOADS_LIMIT_PAGES: usize = 32;
/// Denied calls that are remembered for one page. After that, a denial stops all updates of its operation.
pub(crate) const PAGE_DENIALS_LIMIT_COUNT: usize = 64;
/// Denied calls that are remembered for all pages of a session.
pub(crate) const DENIALS_LIMIT_COUNT: usize = 256;
/// How long a change of the user's policies can take to hide or show a button on a newly loaded page.
pub(crate) const RIGHTS_LIMIT_MS: u64 = 60_000;
/// Actions that one policy simulation takes.
pub(crate) const SIMULATED_LIMIT_ACTIONS: usize = 32;
/// Statements at which a policy simulation cuts its results.
pub(crate) const SIMULATED_LIMIT_STATEMENTS: usize = 2_048;
/// Targets of a rule that is copied. One call stores them all.
pub(crate) const COPY_LIMIT_TARGETS: usize = 10;
/// Levels of JSON that are indented. Otherwise deep nesting would multiply a payload's size.
pub(crate) const INDENT_LIMIT_LEVELS: usize = 12;
/// JSON beyond this size is shown as it is.
pub(crate) const INDENT_LIMIT_BYTES: usize = 64 * 1_024;
/// Size of the session cookie's value. Browsers keep 4,096 bytes, including the name and the attributes.
pub(crate) const COOKIE_LIMIT_BYTES: usize = 3_900;
/// How far the clocks of two nodes may differ for a session to move between them.
pub(crate) const CLOCKS_LIMIT_MS: u64 = 60_000;
/// Ended sessions that a node remembers. It finds earlier ones in the audit logs.
pub(crate) const ENDED_LIMIT_SESSIONS: usize = 65_536;
/// Pages of the audit logs that are searched for a session's logout.
pub(crate) const LOGOUT_SEARCH_LIMIT_PAGES: usize = 32;
/// Pages of a list that are read to count or check all of it. Each has up to 100 rows.
pub(crate) const COUNTING_LIMIT_CALLS: usize = 20;
/// How long a delivery may wait before the overview calls it stuck.
pub(crate) const WAITING_LIMIT_SECONDS: u64 = 15;
/// Alarms, pipes or validators that the overview names.
pub(crate) const TROUBLE_LIMIT_ROWS: usize = 10;
/// Characters of a message that a peek shows.
pub(crate) const MESSAGE_LIMIT_CHARS: usize = 16_384;
/// Time for a person to log in at the OpenID Connect provider.
pub(crate) const OIDC_LOGIN_LIMIT_SECONDS: u32 = 600;
/// Logins that wait for the provider at once. Unauthenticated clients can start them.
pub(crate) const OIDC_LOGINS_LIMIT_COUNT: usize = 8;
/// How long the provider's discovery document is kept.
pub(crate) const OIDC_CONFIGURATION_LIMIT_MS: u64 = 300_000;
/// Size of the file with the client secret.
pub(crate) const CLIENT_SECRET_LIMIT_BYTES: u64 = 4_096;
