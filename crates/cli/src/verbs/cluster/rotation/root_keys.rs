//! `bascule cluster rotation rewrap`: moves data keys to the active root key until none is left.

use bascule_api::admin::v1::RewrapUnderRootKeyRequest;
use bascule_cli_io::client::{ApiClient, send_change};
use bascule_cli_io::error::Error;
use bascule_cli_io::explain::Exit;
use bascule_cli_io::output::OutputBlock;
use bascule_cli_io::output::record::Record;

use crate::verbs::{CliOutcome, WriteArgs};

pub(super) const DESTROY_HINT: &str = "nothing in the cluster needs the earlier root keys. Without them, backups from \
    before the rewrap open only with a saved copy of `keys.root` or the recovery key, and audit logs verify only with the \
    key that `bascule audit public-key --current` shows. Add `--yes` to proceed; this cannot be undone";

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
