//! Creates and deletes join tokens, and exchanges each for one node id.

use sha2::{Digest, Sha256};

use bascule_model::fault::{Fault, Kind};
use bascule_model::limits::{JOIN_TOKEN_LIMIT_SECONDS, JOIN_TOKEN_MIN_SECONDS, JOIN_TOKENS_LIMIT_COUNT};
use bascule_model::name::ZoneName;

use crate::codec::control as wire;
use crate::codec::control::NodeState;
use crate::codec::control::rows::{JoinTokenRow, NodeRow};
use crate::control::command_context::{CommandAbort, CommandContext, check_quota};
use crate::control::limits::JOIN_TOKEN_ID_LIMIT_CHARS;
use crate::control::membership;
use crate::control::reply::CommandSuccess;
use crate::control::state::{join_token_key, node_key};
use crate::table_ids::Table;

/// Hashes a join token's secret. Only the hash is stored.
#[must_use]
pub fn secret_hash(secret: &[u8; 32]) -> [u8; 32] {
    let mut hash = Sha256::new();
    hash.update(b"join token secret");
    hash.update(secret);
    hash.finalize().into()
}

/// The length of a SHA-256 hash.
const HASH_BYTES: usize = 32;

pub(super) fn create(
    ctx: &mut CommandContext<'_, '_>,
    create: &wire::CreateJoinToken,
) -> Result<CommandSuccess, CommandAbort> {
    membership::require_cluster_account(ctx)?;
    validate_token(create)?;
    if ctx.get::<JoinTokenRow>(&join_token_key(&create.id))?.is_some() {
        return Err(Fault::already_exists(Kind::JoinToken, &create.id).into());
    }
    let open = sweep(ctx)?;
    check_quota("open join tokens", open, JOIN_TOKENS_LIMIT_COUNT)?;
    let uid = ctx.new_uid()?;
    ctx.put(JoinTokenRow {
        uid,
        id: create.id.clone(),
        secret_hash: create.secret_hash.clone(),
        zone: create.zone.clone(),
        created_ms: ctx.now_ms,
        expires_ms: ctx.now_ms.saturating_add(create.life_ms),
        used_by: 0,
    });
    Ok(CommandSuccess::for_uid(uid))
}

/// Deletes a token. A node that already used it is not affected.
pub(super) fn delete(ctx: &mut CommandContext<'_, '_>, id: &str) -> Result<CommandSuccess, CommandAbort> {
    membership::require_cluster_account(ctx)?;
    let row = ctx.get::<JoinTokenRow>(&join_token_key(id))?;
    let row = row.ok_or_else(|| Fault::not_found(Kind::JoinToken, id))?;
    ctx.delete(&row, Kind::JoinToken, row.uid);
    Ok(CommandSuccess::for_uid(row.uid))
}

/// Admits one node per token. While still joining, that node may repeat the request with the same zone and address.
pub(super) fn admit(ctx: &mut CommandContext<'_, '_>, admit: &wire::AdmitNode) -> Result<CommandSuccess, CommandAbort> {
    membership::require_cluster_account(ctx)?;
    // Use one error for all cases, so that callers cannot learn whether a token exists.
    let denied = || Fault::AccessDenied { reason: "the join token is not good for this node".to_owned() };
    let row = ctx.get::<JoinTokenRow>(&join_token_key(&admit.token))?.unwrap_or_default();
    let good = is_equal(&row.secret_hash, &admit.secret_hash)
        && ctx.now_ms < row.expires_ms
        && (row.zone.is_empty() || row.zone == admit.zone);
    if !good {
        return Err(denied().into());
    }
    if row.used_by != 0 {
        let node = ctx.get::<NodeRow>(&node_key(row.used_by))?;
        let same = node.filter(|node| is_joining(node) && is_retry(node, admit)).ok_or_else(denied)?;
        return Ok(CommandSuccess::for_uid(same.id));
    }
    let id = membership::add_joining(ctx, &admit.zone, admit.facts.as_ref())?;
    ctx.put(JoinTokenRow { used_by: id, ..row });
    Ok(CommandSuccess::for_uid(id))
}

fn is_joining(node: &NodeRow) -> bool {
    node.state() == NodeState::Joining
}

fn is_retry(node: &NodeRow, admit: &wire::AdmitNode) -> bool {
    let address = |facts: &Option<wire::NodeFacts>| facts.as_ref().map(|facts| facts.address.clone());
    node.zone == admit.zone && address(&node.facts) == address(&admit.facts)
}

/// Deletes tokens that can no longer be used, and returns the number of unused ones.
fn sweep(ctx: &mut CommandContext<'_, '_>) -> Result<u32, CommandAbort> {
    let mut open = 0;
    for row in ctx.list::<JoinTokenRow>(Table::JoinTokens)? {
        let over = row.expires_ms <= ctx.now_ms;
        let used = row.used_by != 0;
        let asks = used && ctx.get::<NodeRow>(&node_key(row.used_by))?.is_some_and(|node| is_joining(&node));
        if over || (used && !asks) {
            ctx.delete(&row, Kind::JoinToken, row.uid);
        } else if !used {
            open += 1;
        }
    }
    Ok(open)
}

fn validate_token(create: &wire::CreateJoinToken) -> Result<(), CommandAbort> {
    if create.id.is_empty() {
        return Err(Fault::invalid("TokenId", "it must be there", "").into());
    }
    Fault::check_max_chars("TokenId", &create.id, JOIN_TOKEN_ID_LIMIT_CHARS)?;
    if create.secret_hash.len() != HASH_BYTES {
        let reason = "it must have 32 bytes";
        return Err(Fault::invalid("secret hash", reason, &create.secret_hash.len().to_string()).into());
    }
    let [least_ms, most_ms] = [JOIN_TOKEN_MIN_SECONDS, JOIN_TOKEN_LIMIT_SECONDS].map(|s| u64::from(s) * 1_000);
    if !(least_ms..=most_ms).contains(&create.life_ms) {
        let reason = format!("it must be {least_ms} to {most_ms} ms");
        return Err(Fault::invalid("life", reason, &create.life_ms.to_string()).into());
    }
    if !create.zone.is_empty() {
        ZoneName::parse(&create.zone)?;
    }
    Ok(())
}

/// Compares two hashes in constant time. Empty hashes are never equal.
fn is_equal(stored: &[u8], shown: &[u8]) -> bool {
    let differ = stored.iter().zip(shown).fold(0, |differ, (a, b)| differ | (a ^ b));
    stored.len() == HASH_BYTES && shown.len() == HASH_BYTES && differ == 0
}
