//! `bascule cluster rotation rewrap` and `destroy-root-keys`: the two steps that give up earlier root keys.

use bascule_api::admin::v1::{DestroyOldRootKeysResponse, RewrapUnderRootKeyRequest};
use bascule_cli_io::client::{ApiClient, send_change};
use bascule_cli_io::error::Error;
use bascule_cli_io::explain::Exit;
use bascule_cli_io::output::OutputBlock;
use bascule_cli_io::output::record::Record;

use crate::verbs::{CliOutcome, WriteArgs};

pub(super) const DESTROY_HINT: &str = "nothing in the cluster needs the earlier root keys. Without them, backups from \
    before the rewrap open only with a saved copy of `keys.root` or the recovery key, and audit logs verify only with the \
    key that `bascule audit public-key --current` shows. Add `--yes` to proceed; this cannot be undone";

/// Adds the scheduled backups that need the keys.
pub(super) fn with_backups(mut outcome: CliOutcome, response: DestroyOldRootKeysResponse) -> CliOutcome {
    let DestroyOldRootKeysResponse { affected_backups, backup_listing_error: error, .. } = response;
    outcome.view.json =
        outcome.view.json.texts("AffectedBackups", &affected_backups).text("BackupListingError", &error);
    if !error.is_empty() {
        let text = format!("warning: cannot list the scheduled backups that need the earlier root keys: {error}");
        outcome.view.add(OutputBlock::Line(text));
    } else if !affected_backups.is_empty() {
        let rows = affected_backups.into_iter().map(|file| vec![file]).collect();
        outcome.view.add(OutputBlock::Rows { head: vec!["SCHEDULED BACKUPS THAT NEED THE EARLIER ROOT KEYS"], rows });
    }
    outcome
}

pub(super) async fn rewrap(client: &ApiClient, mut writing: WriteArgs) -> Result<CliOutcome, Error> {
    let mut moved = 0;
    let last = loop {
        let response = send_change!(client, writing, RewrapUnderRootKeyRequest {});
        moved += u64::from(response.rewrapped_count);
        if writing.validate_only || response.remaining_count == 0 {
            break response;
        }
        // With the same id, the next call would count as a retry.
        writing.request_id = None;
    };
    let text = match writing.validate_only {
        true => format!("data keys that would be rewrapped under the active root key: {}", last.remaining_count),
        false => format!("data keys rewrapped under the active root key: {moved}"),
    };
    let json = Record::new()
        .number("RewrappedCount", moved)
        .number("RemainingCount", u64::from(last.remaining_count))
        .text("Obstacle", &last.obstacle)
        .texts("OldRootKeyIds", &last.old_root_key_ids);
    let mut outcome = CliOutcome::changed(text, json, last.control_index);
    let verdict = if !last.obstacle.is_empty() {
        outcome.exit = if writing.validate_only { Exit::Done } else { Exit::Negative };
        last.obstacle
    } else if last.old_root_key_ids.is_empty() {
        "this node has no earlier root key".to_owned()
    } else {
        "nothing in the cluster needs the earlier root keys. Make a backup, and then run \
         `bascule cluster rotation destroy-root-keys`"
            .to_owned()
    };
    outcome.view.add(OutputBlock::Line(verdict));
    Ok(outcome)
}
