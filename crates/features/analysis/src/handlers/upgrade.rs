//! Handles ListUpgradeChanges, account by account.

use bascule_api::admin::v1::{ListUpgradeChangesRequest, ListUpgradeChangesResponse};
use bascule_api::status::Refusal;
use bascule_handlers::page::{self, Page};
use bascule_ingress::analysis_threads::QUERIES;
use bascule_ingress::handlers;
use bascule_ingress::stack::{Authorized, Validated};

use crate::{Handlers, upgrade_check};

pub(super) fn check_list_changes(
    permit: &Authorized,
    request: ListUpgradeChangesRequest,
) -> Result<(Page, bool), Refusal> {
    Ok((Page::check(permit, request.page_size, request.page_token, &[])?, request.allow_stale))
}

/// Reads the account at which a page begins, and how many of its changes were listed before.
fn position(token: &str) -> Option<(u64, usize)> {
    let (account, listed) = token.split_once('/').unwrap_or(("0", "0"));
    Some((account.parse().ok()?, listed.parse().ok()?))
}

impl Handlers {
    pub(super) async fn handle_list_upgrade_changes(
        &self,
        validated: Validated<(Page, bool)>,
    ) -> Result<ListUpgradeChangesResponse, Refusal> {
        let (_, (page, allow_stale)) = validated.into_parts();
        let (first, listed) = position(&page.after(&self.services.handles)?).ok_or_else(page::refused)?;
        let (view, now) = (self.services.view(allow_stale).await?, self.services.clock.wall());
        let account_from =
            |first: u64| view.iam.accounts().filter(|it| !it.closed && it.id.number() >= first).map(|it| it.id).min();
        let Some(account) = account_from(first) else { return Ok(ListUpgradeChangesResponse::default()) };
        let next_account = account_from(account.number() + 1);
        let listed = if account.number() == first { listed } else { 0 };
        let features = self.services.features;
        let all =
            QUERIES.run(&*self.services.spawn, move || upgrade_check::changes(features, &view, account, now)).await?;
        let end = listed + page.size();
        let count = all.outcomes.len() + all.behavior.len();
        let next = if end < count { Some((account, end)) } else { next_account.map(|next| (next, 0)) };
        let token = next.map(|(account, listed)| page.token(&self.services.handles, &format!("{account}/{listed}")));
        // The changes of behavior are counted after the outcomes.
        let [first_note, notes_end] = [listed, end].map(|at| at.saturating_sub(all.outcomes.len()));
        Ok(ListUpgradeChangesResponse {
            changes: all.outcomes.into_iter().take(end).skip(listed).collect(),
            behavior_changes: all.behavior.into_iter().take(notes_end).skip(first_note).collect(),
            next_page_token: token.unwrap_or_default(),
        })
    }
}

handlers! {
    ListUpgradeChangesRequest: check_list_changes => handle_list_upgrade_changes;
}
