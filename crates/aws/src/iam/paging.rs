//! IAM's paging: `MaxItems`, `Marker` and `IsTruncated`. A truncated page may have fewer items than requested.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Value, json};

use bascule_api::status::Refusal;
use bascule_ingress::limits::PAGE_LIMIT_ITEMS;

use super::Output;
use crate::query::{Params, invalid};

const MAX_ITEMS_LIMIT_COUNT: u32 = 1_000;

/// The page that a request asks for.
pub(super) struct Paging {
    pub(super) page_size: u32,
    pub(super) page_token: String,
}

impl Paging {
    pub(super) fn take(params: &mut Params) -> Result<Self, Refusal> {
        let wanted = params.number_in("MaxItems", 1, MAX_ITEMS_LIMIT_COUNT)?.unwrap_or(MAX_ITEMS_LIMIT_COUNT);
        Ok(Self { page_size: wanted.min(PAGE_LIMIT_ITEMS as u32), page_token: params.text_or_empty("Marker")? })
    }

    /// Cuts the page out of a list that the API returns whole. Each item has a unique sort key. The marker holds the
    /// key of the next item, so that deleting items while paging skips none.
    pub(super) fn cut(self, member: &str, items: impl IntoIterator<Item = (String, Value)>) -> Output {
        let start = URL_SAFE_NO_PAD.decode(self.page_token).ok().and_then(|bytes| String::from_utf8(bytes).ok());
        let start = start.ok_or_else(|| invalid("Marker", "must be the Marker of the previous response"))?;
        let mut rest = BTreeMap::from_iter(items).split_off(&start).into_iter();
        let items: Vec<_> = rest.by_ref().take(self.page_size as usize).map(|(_, item)| item).collect();
        Ok(page(member, items, &rest.next().map(|(key, _)| URL_SAFE_NO_PAD.encode(key)).unwrap_or_default()))
    }
}

/// A page of a list; `marker` is empty for the last one.
pub(super) fn page(member: &str, items: impl IntoIterator<Item = Value>, marker: &str) -> Value {
    let truncated = !marker.is_empty();
    json!({ member: Value::from_iter(items), "IsTruncated": truncated, "Marker": truncated.then_some(marker) })
}
