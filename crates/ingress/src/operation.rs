//! Lists every API operation with its policy action; a test compares the list with the API descriptors.
//!
//! Actions that exist in EventBridge, SQS, IAM or Organizations keep their AWS names. The others use the `bascule:`
//! prefix.

macro_rules! operations {
    ($($variant:ident $action:literal $does:ident;)+) => {
        /// An API operation.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[expect(missing_docs, reason = "operations are documented in the .proto files")]
        pub enum Operation { $($variant,)+ }

        impl Operation {
            /// Every operation.
            pub const ALL: &'static [Self] = &[$(Self::$variant,)+];

            /// Returns the gRPC method name.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$variant => stringify!($variant),)+ }
            }

            /// Returns the policy action that the operation requires.
            #[must_use]
            pub const fn action(self) -> &'static str {
                match self { $(Self::$variant => $action,)+ }
            }

            /// Whether the operation modifies state.
            #[must_use]
            pub const fn changes(self) -> bool {
                match self { $(Self::$variant => operations!(@$does),)+ }
            }
        }
    };
    (@changes) => { true };
    (@reads) => { false };
}

operations! {
    PutEvents "events:PutEvents" changes;
    StreamEvents "events:PutEvents" changes;
    TailEvents "bascule:TailEvents" reads;
    GetEvent "bascule:GetEvent" reads;
    CreateEventBus "events:CreateEventBus" changes;
    DescribeEventBus "events:DescribeEventBus" reads;
    UpdateEventBus "events:UpdateEventBus" changes;
    DeleteEventBus "events:DeleteEventBus" changes;
    ListEventBuses "events:ListEventBuses" reads;
    PutPermission "events:PutPermission" changes;
    RemovePermission "events:RemovePermission" changes;
    PutRule "events:PutRule" changes;
    DescribeRule "events:DescribeRule" reads;
    ListRules "events:ListRules" reads;
    EnableRule "events:EnableRule" changes;
    DisableRule "events:DisableRule" changes;
    DeleteRule "events:DeleteRule" changes;
    TestEventPattern "events:TestEventPattern" reads;
    PutTargets "events:PutTargets" changes;
    RemoveTargets "events:RemoveTargets" changes;
    ListTargetsByRule "events:ListTargetsByRule" reads;
    ListRuleNamesByTarget "events:ListRuleNamesByTarget" reads;
    CreateArchive "events:CreateArchive" changes;
    DescribeArchive "events:DescribeArchive" reads;
    UpdateArchive "events:UpdateArchive" changes;
    DeleteArchive "events:DeleteArchive" changes;
    ListArchives "events:ListArchives" reads;
    ReadArchive "bascule:ReadArchive" reads;
    CreateApiDestination "events:CreateApiDestination" changes;
    DescribeApiDestination "events:DescribeApiDestination" reads;
    UpdateApiDestination "events:UpdateApiDestination" changes;
    DeleteApiDestination "events:DeleteApiDestination" changes;
    ListApiDestinations "events:ListApiDestinations" reads;
    CreateConnection "events:CreateConnection" changes;
    DescribeConnection "events:DescribeConnection" reads;
    UpdateConnection "events:UpdateConnection" changes;
    DeleteConnection "events:DeleteConnection" changes;
    ListConnections "events:ListConnections" reads;
    DeauthorizeConnection "events:DeauthorizeConnection" changes;
    CreateQueue "sqs:CreateQueue" changes;
    UpdateQueue "sqs:SetQueueAttributes" changes;
    DeleteQueue "sqs:DeleteQueue" changes;
    PurgeQueue "sqs:PurgeQueue" changes;
    SendMessage "sqs:SendMessage" changes;
    GetQueueArn "sqs:GetQueueUrl" reads;
    TagQueue "sqs:TagQueue" changes;
    UntagQueue "sqs:UntagQueue" changes;
    ListQueueTags "sqs:ListQueueTags" reads;
    DescribeQueue "sqs:GetQueueAttributes" reads;
    ListQueues "sqs:ListQueues" reads;
    PutQueuePolicy "sqs:SetQueueAttributes" changes;
    DeleteQueuePolicy "sqs:SetQueueAttributes" changes;
    ReceiveMessage "sqs:ReceiveMessage" changes;
    DeleteMessage "sqs:DeleteMessage" changes;
    ChangeMessageVisibility "sqs:ChangeMessageVisibility" changes;
    Subscribe "sqs:ReceiveMessage" changes;
    TagResource "events:TagResource" changes;
    UntagResource "events:UntagResource" changes;
    ListTagsForResource "events:ListTagsForResource" reads;
    StartReplay "events:StartReplay" changes;
    DescribeReplay "events:DescribeReplay" reads;
    ListReplays "events:ListReplays" reads;
    PauseReplay "bascule:PauseReplay" changes;
    ResumeReplay "bascule:ResumeReplay" changes;
    CancelReplay "events:CancelReplay" changes;
    DeleteReplay "bascule:DeleteReplay" changes;
    LookupEvents "cloudtrail:LookupEvents" reads;
    TailAuditRecords "cloudtrail:LookupEvents" reads;
    ListDeadLetters "bascule:ListDeadLetters" reads;
    RedriveDeadLetters "bascule:RedriveDeadLetters" changes;
    DescribeDelivery "bascule:DescribeDelivery" reads;
    DescribeQuotas "bascule:DescribeQuotas" reads;
    UpdateQuotas "bascule:UpdateQuotas" changes;
    CreateBackup "bascule:CreateBackup" reads;
    DescribeCluster "bascule:DescribeCluster" reads;
    ListNodes "bascule:ListNodes" reads;
    CreateJoinToken "bascule:CreateJoinToken" changes;
    ListJoinTokens "bascule:ListJoinTokens" reads;
    DeleteJoinToken "bascule:DeleteJoinToken" changes;
    DrainNode "bascule:DrainNode" changes;
    ResumeNode "bascule:ResumeNode" changes;
    RemoveNode "bascule:RemoveNode" changes;
    CanStopNode "bascule:CanStopNode" reads;
    FinishUpgrade "bascule:FinishUpgrade" changes;
    HoldUpgrade "bascule:HoldUpgrade" changes;
    ResumeUpgrade "bascule:ResumeUpgrade" changes;
    RevokeCertificate "bascule:RevokeCertificate" changes;
    ListRevokedCertificates "bascule:ListRevokedCertificates" reads;
    GetAuditPublicKey "bascule:GetAuditPublicKey" reads;
    GetAuditManifest "bascule:GetAuditManifest" reads;
    ReadAuditLog "bascule:ReadAuditLog" reads;
    StartRotation "bascule:StartRotation" changes;
    DescribeRotation "bascule:DescribeRotation" reads;
    RetireOldKeys "bascule:RetireOldKeys" changes;
    CreateUser "iam:CreateUser" changes;
    GetUser "iam:GetUser" reads;
    ListUsers "iam:ListUsers" reads;
    UpdateUser "iam:UpdateUser" changes;
    DeleteUser "iam:DeleteUser" changes;
    SetUserIdentities "bascule:SetUserIdentities" changes;
    PutUserPolicy "iam:PutUserPolicy" changes;
    DeleteUserPolicy "iam:DeleteUserPolicy" changes;
    AttachUserPolicy "iam:AttachUserPolicy" changes;
    DetachUserPolicy "iam:DetachUserPolicy" changes;
    TagUser "iam:TagUser" changes;
    UntagUser "iam:UntagUser" changes;
    CreateAccessKey "iam:CreateAccessKey" changes;
    ListAccessKeys "iam:ListAccessKeys" reads;
    UpdateAccessKey "iam:UpdateAccessKey" changes;
    DeleteAccessKey "iam:DeleteAccessKey" changes;
    CreateRole "iam:CreateRole" changes;
    GetRole "iam:GetRole" reads;
    ListRoles "iam:ListRoles" reads;
    UpdateRole "iam:UpdateRole" changes;
    UpdateAssumeRolePolicy "iam:UpdateAssumeRolePolicy" changes;
    RevokeRoleSessions "bascule:RevokeRoleSessions" changes;
    DeleteRole "iam:DeleteRole" changes;
    PutRolePolicy "iam:PutRolePolicy" changes;
    DeleteRolePolicy "iam:DeleteRolePolicy" changes;
    AttachRolePolicy "iam:AttachRolePolicy" changes;
    DetachRolePolicy "iam:DetachRolePolicy" changes;
    TagRole "iam:TagRole" changes;
    UntagRole "iam:UntagRole" changes;
    CreatePolicy "iam:CreatePolicy" changes;
    GetPolicy "iam:GetPolicy" reads;
    ListPolicies "iam:ListPolicies" reads;
    DeletePolicy "iam:DeletePolicy" changes;
    CreatePolicyVersion "iam:CreatePolicyVersion" changes;
    DeletePolicyVersion "iam:DeletePolicyVersion" changes;
    TagPolicy "iam:TagPolicy" changes;
    UntagPolicy "iam:UntagPolicy" changes;
    CreateEncryptionKey "kms:CreateKey" changes;
    DescribeEncryptionKey "kms:DescribeKey" reads;
    UpdateEncryptionKey "kms:UpdateKeyDescription" changes;
    ListEncryptionKeys "kms:ListKeys" reads;
    RotateEncryptionKey "kms:RotateKeyOnDemand" changes;
    DisableEncryptionKey "kms:DisableKey" changes;
    EnableEncryptionKey "kms:EnableKey" changes;
    ScheduleKeyDeletion "kms:ScheduleKeyDeletion" changes;
    CancelKeyDeletion "kms:CancelKeyDeletion" changes;
    DestroyEncryptionKey "bascule:DestroyKey" changes;
    RotateDataKeys "bascule:RotateDataKeys" changes;
    CreateOidcProvider "iam:CreateOpenIDConnectProvider" changes;
    DescribeOidcProvider "iam:GetOpenIDConnectProvider" reads;
    UpdateOidcProvider "iam:UpdateOpenIDConnectProvider" changes;
    DeleteOidcProvider "iam:DeleteOpenIDConnectProvider" changes;
    ListOidcProviders "iam:ListOpenIDConnectProviders" reads;
    SetDefaultPolicyVersion "iam:SetDefaultPolicyVersion" changes;
    DescribeOrganization "organizations:DescribeOrganization" reads;
    CreateOrganizationalUnit "organizations:CreateOrganizationalUnit" changes;
    UpdateOrganizationalUnit "organizations:UpdateOrganizationalUnit" changes;
    DeleteOrganizationalUnit "organizations:DeleteOrganizationalUnit" changes;
    ListOrganizationalUnits "organizations:ListOrganizationalUnits" reads;
    CreateAccount "organizations:CreateAccount" changes;
    DescribeAccount "organizations:DescribeAccount" reads;
    ListAccounts "organizations:ListAccounts" reads;
    MoveAccount "organizations:MoveAccount" changes;
    CloseAccount "organizations:CloseAccount" changes;
    ReopenAccount "bascule:ReopenAccount" changes;
    CreateControlPolicy "organizations:CreatePolicy" changes;
    UpdateControlPolicy "organizations:UpdatePolicy" changes;
    DescribeControlPolicy "organizations:DescribePolicy" reads;
    ListControlPolicies "organizations:ListPolicies" reads;
    DeleteControlPolicy "organizations:DeletePolicy" changes;
    AttachControlPolicy "organizations:AttachPolicy" changes;
    DetachControlPolicy "organizations:DetachPolicy" changes;
    ListAccess "bascule:AnalyzeAccess" reads;
    ListFindings "bascule:AnalyzeAccess" reads;
    ListUnusedAccess "bascule:ListUnusedAccess" reads;
    CheckPolicy "bascule:AnalyzeAccess" reads;
    DescribeAccountSettings "bascule:DescribeAccountSettings" reads;
    UpdateAccountSettings "bascule:UpdateAccountSettings" changes;
    AssumeRole "sts:AssumeRole" reads;
    GetCallerIdentity "sts:GetCallerIdentity" reads;
    SimulatePrincipalPolicy "iam:SimulatePrincipalPolicy" reads;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operations_match_the_api_descriptors() {
        // Method names appear verbatim in the descriptors, so a wrong name in the list would not be found.
        let contract = bascule_api::FILE_DESCRIPTOR_SET;
        for operation in Operation::ALL {
            let name = operation.name().as_bytes();
            assert!(contract.windows(name.len()).any(|window| window == name), "{operation:?}");
        }
        // Each request message is named after its method, so this covers every method.
        let requests = names(contract).into_iter().filter_map(|name| name.strip_suffix("Request").map(str::to_owned));
        for name in requests.filter(|name| !name.is_empty()) {
            assert!(Operation::ALL.iter().any(|operation| operation.name() == name), "{name} is in no row");
        }
    }

    /// Every identifier in the bytes that looks like a message's name.
    fn names(bytes: &[u8]) -> std::collections::BTreeSet<String> {
        let text: String =
            bytes.iter().map(|byte| if byte.is_ascii_alphanumeric() { *byte as char } else { ' ' }).collect();
        let words =
            text.split_ascii_whitespace().filter(|word| word.starts_with(|first: char| first.is_ascii_uppercase()));
        words.map(str::to_owned).collect()
    }
}
