//! The tags of KMS keys.

use serde_json::json;

use bascule_api::v1;

use super::{Call, Output, page};

const LIST_LIMIT_TAGS: u32 = 50;

pub(super) async fn add(mut call: Call<'_>) -> Output {
    let tags = call.params.pairs("Tags", "TagKey", "TagValue")?;
    let resource_arn = call.finish_with_key()?;
    call.context.call(v1::TagResourceRequest { resource_arn, tags, ..Default::default() }).await?;
    Ok(json!({}))
}

pub(super) async fn remove(mut call: Call<'_>) -> Output {
    let tag_keys = call.params.texts("TagKeys")?;
    let resource_arn = call.finish_with_key()?;
    call.context.call(v1::UntagResourceRequest { resource_arn, tag_keys, ..Default::default() }).await?;
    Ok(json!({}))
}

/// The marker is the key of the next tag.
pub(super) async fn list(mut call: Call<'_>) -> Output {
    let limit = call.params.number_in("Limit", 1, LIST_LIMIT_TAGS)?.unwrap_or(LIST_LIMIT_TAGS);
    let marker = call.params.text_or_empty("Marker")?;
    let resource_arn = call.finish_with_key()?;
    let tags = call.context.call(v1::ListTagsForResourceRequest { resource_arn, allow_stale: false }).await?.tags;
    let mut rest = tags.range(marker..);
    let items =
        rest.by_ref().take(limit as usize).map(|(key, value)| json!({ "TagKey": key, "TagValue": value })).collect();
    Ok(page("Tags", items, rest.next().map_or("", |(key, _)| key)))
}
