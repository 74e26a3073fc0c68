//! The actions of AWS operations that are only a part of one API operation, such as `iam:GetUserPolicy` of `GetUser`.
//!
//! Below feature level 3 such a call is decided under the broader action alone. Stored policies rely on that, so a
//! statement for the broader action also applies to the narrow one.
//!
//! A new operation of this kind needs a row here. `tests/aws/test_deny.py` fails until it has one.

/// Each broader action, with its narrow ones. They have its resource types.
pub const NARROW_ACTIONS: &[(&str, &[&str])] = &[
    (
        "iam:GetUser",
        &[
            "iam:GetUserPolicy",
            "iam:ListUserPolicies",
            "iam:ListAttachedUserPolicies",
            "iam:ListUserTags",
            "iam:ListGroupsForUser",
            "iam:ListMFADevices",
            "iam:ListSSHPublicKeys",
            "iam:ListSigningCertificates",
            "iam:ListServiceSpecificCredentials",
            "iam:GetLoginProfile",
            "iam:DeleteLoginProfile",
        ],
    ),
    ("iam:ListUsers", &["iam:ListVirtualMFADevices"]),
    (
        "iam:GetRole",
        &[
            "iam:GetRolePolicy",
            "iam:ListRolePolicies",
            "iam:ListAttachedRolePolicies",
            "iam:ListRoleTags",
            "iam:ListInstanceProfilesForRole",
        ],
    ),
    ("iam:UpdateRole", &["iam:UpdateRoleDescription"]),
    ("iam:GetPolicy", &["iam:GetPolicyVersion", "iam:ListPolicyVersions", "iam:ListPolicyTags"]),
    (
        "iam:UpdateOpenIDConnectProvider",
        &[
            "iam:AddClientIDToOpenIDConnectProvider",
            "iam:RemoveClientIDFromOpenIDConnectProvider",
            "iam:UpdateOpenIDConnectProviderThumbprint",
        ],
    ),
    (
        "kms:DescribeKey",
        &["kms:GetKeyPolicy", "kms:ListKeyPolicies", "kms:GetKeyRotationStatus", "kms:ListKeyRotations"],
    ),
    ("logs:DescribeLogGroups", &["logs:ListLogGroups"]),
    ("logs:TagResource", &["logs:TagLogGroup"]),
    ("logs:UntagResource", &["logs:UntagLogGroup"]),
    ("logs:ListTagsForResource", &["logs:ListTagsLogGroup"]),
    ("schemas:DescribeSchema", &["schemas:ExportSchema"]),
];

/// Returns the narrow actions of `broader`.
#[must_use]
pub fn narrow_actions(broader: &str) -> &'static [&'static str] {
    NARROW_ACTIONS.iter().find(|(own, _)| *own == broader).map_or(&[], |(_, narrow)| narrow)
}

/// Returns the broader action, if `action` is a narrow one.
#[must_use]
pub fn broader_action(action: &str) -> Option<&'static str> {
    // Puts and deliveries skip the search.
    if action.starts_with("events:") || action.starts_with("sqs:") {
        return None;
    }
    let has = |narrow: &[&str]| narrow.iter().any(|own| own.eq_ignore_ascii_case(action));
    NARROW_ACTIONS.iter().find(|(_, narrow)| has(narrow)).map(|(broader, _)| *broader)
}
