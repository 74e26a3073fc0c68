//! Waits for the record of a session that another node has only just issued under an exposed key.

use std::time::Duration;

use bascule_keyring::session::SessionKeys;

const POLL_MS: u64 = 20;
/// A forged token is refused after this time.
const WAIT_LIMIT_MS: u64 = 1_000;

/// Returns at once for any other token. The caller must still decrypt it.
pub(crate) async fn await_record(keys: &SessionKeys, token: &[u8]) {
    for _ in 0..WAIT_LIMIT_MS / POLL_MS {
        if !keys.lacks_record(token) {
            return;
        }
        Box::pin(tokio::time::sleep(Duration::from_millis(POLL_MS))).await;
    }
}
