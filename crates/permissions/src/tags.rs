//! The actions and condition keys of tagging.

use std::collections::BTreeMap;

use bascule_model::limits::TAGS_LIMIT_COUNT;

use crate::NamedResource;
use crate::operation::Operation;

/// Returns the action of a tagging operation. As in AWS, some services have their own.
pub fn tag_action(operation: Operation, resource: &NamedResource) -> &'static str {
    let [tag, untag, list] = match resource.arn.split(':').nth(2) {
        Some("iam") if resource.arn.contains(":oidc-provider/") => {
            ["iam:TagOpenIDConnectProvider", "iam:UntagOpenIDConnectProvider", "iam:ListOpenIDConnectProviderTags"]
        }
        Some("kms") => ["kms:TagResource", "kms:UntagResource", "kms:ListResourceTags"],
        Some("scheduler") => ["scheduler:TagResource", "scheduler:UntagResource", "scheduler:ListTagsForResource"],
        Some("pipes") => ["pipes:TagResource", "pipes:UntagResource", "pipes:ListTagsForResource"],
        Some("logs") => ["logs:TagResource", "logs:UntagResource", "logs:ListTagsForResource"],
        Some("schemas") => ["schemas:TagResource", "schemas:UntagResource", "schemas:ListTagsForResource"],
        _ => return operation.action(),
    };
    match operation {
        Operation::TagResource => tag,
        Operation::UntagResource => untag,
        _ => list,
    }
}

/// Converts keys to tags with empty values, which supplies `aws:TagKeys`.
pub fn keys(keys: &[String]) -> BTreeMap<String, String> {
    keys.iter().take(TAGS_LIMIT_COUNT + 1).map(|key| (key.clone(), String::new())).collect()
}
