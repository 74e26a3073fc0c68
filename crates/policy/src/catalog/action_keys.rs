//! Says which actions have which condition keys. `tests/aws/test_deny_reference.py` compares this with AWS's reference.

use super::{ACTIONS, CONNECTION, ENCRYPTION_KEY, EVENT_SOURCE, ROLE, RULE, ResourceType, USER};

/// The actions whose `iam:PermissionsBoundary` is the stored one. Those that set a boundary have the new one.
pub const WITH_STORED_BOUNDARY: &[&str] = &[
    "iam:AttachRolePolicy",
    "iam:AttachUserPolicy",
    "iam:DeleteRole",
    "iam:DeleteRolePermissionsBoundary",
    "iam:DeleteRolePolicy",
    "iam:DeleteUserPermissionsBoundary",
    "iam:DeleteUserPolicy",
    "iam:DetachRolePolicy",
    "iam:DetachUserPolicy",
    "iam:GetRole",
    "iam:PutRolePolicy",
    "iam:PutUserPolicy",
    "iam:UpdateAssumeRolePolicy",
    "iam:UpdateRole",
    "iam:UpdateRoleDescription",
];

const WITH_NEW_BOUNDARY: &[&str] = &[
    "iam:CreateRole",
    "iam:CreateUser",
    "iam:PutRolePermissionsBoundary",
    "iam:PutUserPermissionsBoundary",
    "iam:UpdateUser",
];

/// The actions that can have tags in the request, besides those that only add or remove tags.
const WITH_REQUEST_TAGS: &[&str] = &[
    "bascule:Create*",
    "events:CreateApiDestination",
    "events:CreateArchive",
    "events:CreateEventBus",
    "events:PutRule",
    "iam:CreateOpenIDConnectProvider",
    "iam:CreatePolicy",
    "iam:CreateRole",
    "iam:CreateUser",
    "kms:CreateKey",
    "logs:CreateDelivery",
    "logs:CreateLogGroup",
    "logs:PutDelivery*",
    "pipes:CreatePipe",
    "scheduler:CreateScheduleGroup",
    "schemas:Create*",
    "sqs:CreateQueue",
    "sts:AssumeRole",
    "sts:SetSourceIdentity",
];

const KEY_USE: &[&str] = &["kms:Decrypt", "kms:GenerateDataKey"];
const ASSUMING: &[&str] = &["sts:AssumeRole", "sts:SetSourceIdentity", "sts:TagSession"];

/// Whether a request for `action` can have `key`. It is true for the keys that do not depend on the action.
#[must_use]
pub fn has_key(action: &str, key: &str) -> bool {
    let starts = |text: &str, start: &str| text.get(..start.len()).is_some_and(|it| it.eq_ignore_ascii_case(start));
    let is = |own: &&str| own.strip_suffix('*').map_or(own.eq_ignore_ascii_case(action), |start| starts(action, start));
    let among = |actions: &[&str]| actions.iter().any(is);
    let on = |wanted: &ResourceType| resource_types(action).contains(&wanted);
    let name = action.split_once(':').unwrap_or_default().1;
    match key.split('/').next().unwrap_or_default().to_ascii_lowercase().as_str() {
        "aws:requesttag" | "aws:tagkeys" => starts(name, "Tag") || starts(name, "Untag") || among(WITH_REQUEST_TAGS),
        "aws:resourcetag" => resource_types(action).iter().any(|own| ![CONNECTION, EVENT_SOURCE].contains(own)),
        "bascule:certificateidentity" => among(&["bascule:SetUserIdentities"]),
        "events:creatoraccount" => on(RULE),
        "events:source" | "events:detail-type" => among(&["events:PutEvents", "events:PutRule"]),
        "events:detail.eventtypecode" | "events:detail.service" | "events:detail.useridentity.principalid" => {
            among(&["events:PutRule"])
        }
        "events:eventbusinvocation" => among(&["events:PutEvents"]),
        "events:targetarn" => among(&["events:PutTargets", "bascule:UseConnection"]),
        "iam:associatedresourcearn" | "iam:passedtoservice" => among(&["iam:PassRole"]),
        "iam:permissionsboundary" => among(WITH_STORED_BOUNDARY) || among(WITH_NEW_BOUNDARY),
        "iam:policyarn" => among(&["iam:Attach*", "iam:Detach*"]),
        "iam:resourcetag" => on(USER) || on(ROLE),
        "kms:bypasspolicylockoutsafetycheck" => among(&["kms:CreateKey", "kms:PutKeyPolicy"]),
        "kms:calleraccount" => among(&["kms:*"]) || on(ENCRYPTION_KEY),
        "kms:encryptionalgorithm" | "kms:viaservice" => among(KEY_USE),
        "kms:keyorigin" | "kms:keyspec" | "kms:keyusage" | "kms:multiregion" | "kms:resourcealiases" => {
            on(ENCRYPTION_KEY)
        }
        "kms:requestalias" => among(KEY_USE) || among(&["kms:DescribeKey"]),
        "kms:rotationperiodindays" => among(&["kms:EnableKeyRotation"]),
        "kms:schedulekeydeletionpendingwindowindays" => among(&["kms:ScheduleKeyDeletion"]),
        "logs:deliverydestinationresourcearn" => among(&["logs:PutDeliveryDestination"]),
        "logs:loggeneratingresourcearns" => among(&["logs:PutDeliverySource"]),
        "organizations:policytype" => among(&["organizations:*"]) && name.to_ascii_lowercase().contains("polic"),
        "sts:externalid" | "sts:sourceidentity" => among(ASSUMING),
        "sts:identitytokenaudience" => among(&["sts:GetWebIdentityToken"]),
        "sts:rolesessionname" => among(ASSUMING) || among(&["sts:AssumeRoleWithWebIdentity"]),
        _ => true,
    }
}

fn resource_types(action: &str) -> &'static [&'static ResourceType] {
    let (service, name) = action.split_once(':').unwrap_or_default();
    let mut groups = ACTIONS.iter().filter(|group| group.service.eq_ignore_ascii_case(service));
    groups.find(|group| group.names.iter().any(|own| own.eq_ignore_ascii_case(name))).map_or(&[], |group| group.on)
}
