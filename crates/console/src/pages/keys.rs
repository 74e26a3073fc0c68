//! The customer-managed encryption keys, and what depends on each.

use futures_util::future::join_all;
use maud::{Html, html};

use bascule_api::status::Refusal;
use bascule_api::v1::{
    DescribeEncryptionKeyRequest, DescribeEncryptionKeyResponse, EncryptionKey, KeyState, ListEncryptionKeysRequest,
};

use crate::html::layout::Page;
use crate::html::{forms, links, parts};
use crate::limits::DETAILED_PAGE_ROWS;
use crate::visit::Visit;

pub(super) async fn page(visit: &Visit<'_>) -> Result<Page, Refusal> {
    let (name_prefix, page_token) = (visit.param("prefix"), visit.page_token());
    let search = forms::filter(visit, "Search", &forms::line("Name starts with", "prefix", &name_prefix, ""));
    let request =
        ListEncryptionKeysRequest { name_prefix, page_size: DETAILED_PAGE_ROWS, page_token, allow_stale: false };
    let listed = visit.call(request).await;
    // A list does not say what uses a key.
    let describe =
        |key: &EncryptionKey| visit.call(DescribeEncryptionKeyRequest { name: key.name.clone(), allow_stale: false });
    let described = join_all(listed.iter().flat_map(|it| &it.encryption_keys).map(describe)).await;
    let list = parts::section("Customer-managed keys", listed, |it| {
        let empty = "No key was found. Data without such a key is encrypted with the cluster's own keys.";
        let rows = it.encryption_keys.iter().zip(described).map(row);
        html! {
            (parts::table(&["Key", "State", "Provider", "Used by", "Actions"], rows, empty))
            (visit.pager(&it.next_page_token))
        }
    });
    Ok(Page::new("Encryption keys", html! { (search) (list) }))
}

fn row((key, described): (&EncryptionKey, Result<DescribeEncryptionKeyResponse, Refusal>)) -> Html {
    html! {
        td { (key.name) p.muted { (key.description) } }
        td { (parts::badge(key.state())) p { (parts::prose(&key.state_reason)) } }
        td { (key.provider) }
        td {
            @match described {
                Ok(it) => @for user in it.encryption_key.unwrap_or_default().used_by { p { (user) } },
                Err(refusal) => p.muted { (parts::prose(&refusal.message)) },
            }
        }
        td { @if key.state() == KeyState::Disabled { (links::action("Enable", "enable-key", &[("key", &key.name)])) } }
    }
}
