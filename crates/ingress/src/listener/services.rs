//! Implements the generated gRPC service traits by forwarding each method to its handler.

use std::pin::Pin;

use futures_util::{Stream, StreamExt};
use tonic::server::NamedService;
use tonic::transport::server::Router;
use tonic::{Request, Response, Status, Streaming};

use bascule_api::admin::v1 as admin;
use bascule_api::iam::v1 as iam;
use bascule_api::status::Refusal;
use bascule_api::v1;

use crate::handlers::{ApiService, RequestHandler};
use crate::listener::request;
use crate::stack::{Incoming, ResponseStream};

/// A response stream in the form that tonic expects.
type GrpcStream<A> = Pin<Box<dyn Stream<Item = Result<A, Status>> + Send>>;

/// Dispatches a request to its handler.
async fn dispatch<Q>(
    service: &ApiService,
    incoming: Result<Incoming<Q>, Refusal>,
) -> Result<<ApiService as RequestHandler<Q>>::Answer, Refusal>
where
    ApiService: RequestHandler<Q>,
{
    service.handle(incoming?).await
}

fn unary_response<A>(answer: Result<A, Refusal>) -> Result<Response<A>, Status> {
    answer.map(Response::new).map_err(|refusal| refusal.to_status())
}

fn stream_response<A: 'static>(answers: Result<ResponseStream<A>, Refusal>) -> Result<Response<GrpcStream<A>>, Status> {
    let answers = answers.map_err(|refusal| refusal.to_status())?;
    Ok(Response::new(Box::pin(answers.map(|answer| answer.map_err(|refusal| refusal.to_status())))))
}

macro_rules! services {
    ($($package:ident::$module:ident::$service:ident $server:ident {
        $($method:ident $request:ident $answer:ident;)*
        $(+ { $($more:tt)+ })?
    })+) => {
        $(#[tonic::async_trait]
        impl $package::$module::$service for ApiService {
            $(async fn $method(
                &self,
                request: Request<$package::$request>,
            ) -> Result<Response<$package::$answer>, Status> {
                unary_response(dispatch(self, request::one(request)).await)
            })*
            $($($more)+)?
        })+

        /// The names of all API services, for health checks.
        pub(super) const NAMES: &[&str] = &[$($package::$module::$server::<ApiService>::NAME,)+];

        /// Adds every service to a router.
        pub(super) fn add<L: Clone>(router: Router<L>, service: &ApiService, max_bytes: usize) -> Router<L> {
            router$(.add_service(
                $package::$module::$server::new(service.clone())
                    .max_decoding_message_size(max_bytes)
                    .max_encoding_message_size(max_bytes),
            ))+
        }
    };
}

services! {
    v1::events_server::Events EventsServer {
        put_events PutEventsRequest PutEventsResponse;
        get_event GetEventRequest GetEventResponse;
        + {
            type TailEventsStream = GrpcStream<v1::TailEventsResponse>;

            async fn tail_events(
                &self,
                request: Request<v1::TailEventsRequest>,
            ) -> Result<Response<Self::TailEventsStream>, Status> {
                stream_response(dispatch(self, request::one(request)).await)
            }
        }
    }
    v1::event_streams_server::EventStreams EventStreamsServer {
        + {
            type StreamEventsStream = GrpcStream<v1::StreamEventsResponse>;

            async fn stream_events(
                &self,
                request: Request<Streaming<v1::StreamEventsRequest>>,
            ) -> Result<Response<Self::StreamEventsStream>, Status> {
                stream_response(dispatch(self, request::many(request)).await)
            }
        }
    }
    v1::event_buses_server::EventBuses EventBusesServer {
        create_event_bus CreateEventBusRequest CreateEventBusResponse;
        describe_event_bus DescribeEventBusRequest DescribeEventBusResponse;
        update_event_bus UpdateEventBusRequest UpdateEventBusResponse;
        delete_event_bus DeleteEventBusRequest DeleteEventBusResponse;
        list_event_buses ListEventBusesRequest ListEventBusesResponse;
        put_permission PutPermissionRequest PutPermissionResponse;
        remove_permission RemovePermissionRequest RemovePermissionResponse;
    }
    v1::replays_server::Replays ReplaysServer {
        start_replay StartReplayRequest StartReplayResponse;
        describe_replay DescribeReplayRequest DescribeReplayResponse;
        list_replays ListReplaysRequest ListReplaysResponse;
        pause_replay PauseReplayRequest PauseReplayResponse;
        resume_replay ResumeReplayRequest ResumeReplayResponse;
        cancel_replay CancelReplayRequest CancelReplayResponse;
        delete_replay DeleteReplayRequest DeleteReplayResponse;
    }
    v1::rules_server::Rules RulesServer {
        put_rule PutRuleRequest PutRuleResponse;
        describe_rule DescribeRuleRequest DescribeRuleResponse;
        list_rules ListRulesRequest ListRulesResponse;
        enable_rule EnableRuleRequest EnableRuleResponse;
        disable_rule DisableRuleRequest DisableRuleResponse;
        delete_rule DeleteRuleRequest DeleteRuleResponse;
        test_event_pattern TestEventPatternRequest TestEventPatternResponse;
    }
    v1::targets_server::Targets TargetsServer {
        put_targets PutTargetsRequest PutTargetsResponse;
        remove_targets RemoveTargetsRequest RemoveTargetsResponse;
        list_targets_by_rule ListTargetsByRuleRequest ListTargetsByRuleResponse;
        list_rule_names_by_target ListRuleNamesByTargetRequest ListRuleNamesByTargetResponse;
    }
    v1::archives_server::Archives ArchivesServer {
        create_archive CreateArchiveRequest CreateArchiveResponse;
        describe_archive DescribeArchiveRequest DescribeArchiveResponse;
        update_archive UpdateArchiveRequest UpdateArchiveResponse;
        delete_archive DeleteArchiveRequest DeleteArchiveResponse;
        list_archives ListArchivesRequest ListArchivesResponse;
        read_archive ReadArchiveRequest ReadArchiveResponse;
    }
    v1::api_destinations_server::ApiDestinations ApiDestinationsServer {
        create_api_destination CreateApiDestinationRequest CreateApiDestinationResponse;
        describe_api_destination DescribeApiDestinationRequest DescribeApiDestinationResponse;
        update_api_destination UpdateApiDestinationRequest UpdateApiDestinationResponse;
        delete_api_destination DeleteApiDestinationRequest DeleteApiDestinationResponse;
        list_api_destinations ListApiDestinationsRequest ListApiDestinationsResponse;
    }
    v1::connections_server::Connections ConnectionsServer {
        create_connection CreateConnectionRequest CreateConnectionResponse;
        describe_connection DescribeConnectionRequest DescribeConnectionResponse;
        update_connection UpdateConnectionRequest UpdateConnectionResponse;
        delete_connection DeleteConnectionRequest DeleteConnectionResponse;
        list_connections ListConnectionsRequest ListConnectionsResponse;
        deauthorize_connection DeauthorizeConnectionRequest DeauthorizeConnectionResponse;
    }
    v1::queues_server::Queues QueuesServer {
        create_queue CreateQueueRequest CreateQueueResponse;
        update_queue UpdateQueueRequest UpdateQueueResponse;
        delete_queue DeleteQueueRequest DeleteQueueResponse;
        purge_queue PurgeQueueRequest PurgeQueueResponse;
        send_message SendMessageRequest SendMessageResponse;
        get_queue_arn GetQueueArnRequest GetQueueArnResponse;
        tag_queue TagQueueRequest TagQueueResponse;
        untag_queue UntagQueueRequest UntagQueueResponse;
        list_queue_tags ListQueueTagsRequest ListQueueTagsResponse;
        describe_queue DescribeQueueRequest DescribeQueueResponse;
        list_queues ListQueuesRequest ListQueuesResponse;
        put_queue_policy PutQueuePolicyRequest PutQueuePolicyResponse;
        delete_queue_policy DeleteQueuePolicyRequest DeleteQueuePolicyResponse;
        receive_message ReceiveMessageRequest ReceiveMessageResponse;
        delete_message DeleteMessageRequest DeleteMessageResponse;
        change_message_visibility ChangeMessageVisibilityRequest ChangeMessageVisibilityResponse;
        + {
            type SubscribeStream = GrpcStream<v1::SubscribeResponse>;

            async fn subscribe(
                &self,
                request: Request<Streaming<v1::SubscribeRequest>>,
            ) -> Result<Response<Self::SubscribeStream>, Status> {
                stream_response(dispatch(self, request::many(request)).await)
            }
        }
    }
    v1::tags_server::Tags TagsServer {
        tag_resource TagResourceRequest TagResourceResponse;
        untag_resource UntagResourceRequest UntagResourceResponse;
        list_tags_for_resource ListTagsForResourceRequest ListTagsForResourceResponse;
    }
    admin::dead_letters_server::DeadLetters DeadLettersServer {
        list_dead_letters ListDeadLettersRequest ListDeadLettersResponse;
        redrive_dead_letters RedriveDeadLettersRequest RedriveDeadLettersResponse;
    }
    admin::audit_server::Audit AuditServer {
        lookup_events LookupEventsRequest LookupEventsResponse;
        + {
            type TailAuditRecordsStream = GrpcStream<admin::TailAuditRecordsResponse>;

            async fn tail_audit_records(
                &self,
                request: Request<admin::TailAuditRecordsRequest>,
            ) -> Result<Response<Self::TailAuditRecordsStream>, Status> {
                stream_response(dispatch(self, request::one(request)).await)
            }
        }
    }
    admin::backups_server::Backups BackupsServer {
        + {
            type CreateBackupStream = GrpcStream<admin::CreateBackupResponse>;

            async fn create_backup(
                &self,
                request: Request<admin::CreateBackupRequest>,
            ) -> Result<Response<Self::CreateBackupStream>, Status> {
                stream_response(dispatch(self, request::one(request)).await)
            }
        }
    }
    admin::deliveries_server::Deliveries DeliveriesServer {
        describe_delivery DescribeDeliveryRequest DescribeDeliveryResponse;
    }
    admin::quotas_server::Quotas QuotasServer {
        describe_quotas DescribeQuotasRequest DescribeQuotasResponse;
        update_quotas UpdateQuotasRequest UpdateQuotasResponse;
    }
    admin::cluster_server::Cluster ClusterServer {
        describe_cluster DescribeClusterRequest DescribeClusterResponse;
        list_nodes ListNodesRequest ListNodesResponse;
        create_join_token CreateJoinTokenRequest CreateJoinTokenResponse;
        list_join_tokens ListJoinTokensRequest ListJoinTokensResponse;
        delete_join_token DeleteJoinTokenRequest DeleteJoinTokenResponse;
        drain_node DrainNodeRequest DrainNodeResponse;
        resume_node ResumeNodeRequest ResumeNodeResponse;
        remove_node RemoveNodeRequest RemoveNodeResponse;
        can_stop_node CanStopNodeRequest CanStopNodeResponse;
        finish_upgrade FinishUpgradeRequest FinishUpgradeResponse;
        hold_upgrade HoldUpgradeRequest HoldUpgradeResponse;
        resume_upgrade ResumeUpgradeRequest ResumeUpgradeResponse;
    }
    admin::certificates_server::Certificates CertificatesServer {
        revoke_certificate RevokeCertificateRequest RevokeCertificateResponse;
        list_revoked_certificates ListRevokedCertificatesRequest ListRevokedCertificatesResponse;
    }
    admin::audit_proofs_server::AuditProofs AuditProofsServer {
        get_audit_public_key GetAuditPublicKeyRequest GetAuditPublicKeyResponse;
        get_audit_manifest GetAuditManifestRequest GetAuditManifestResponse;
        read_audit_log ReadAuditLogRequest ReadAuditLogResponse;
    }
    admin::rotation_server::Rotation RotationServer {
        start_rotation StartRotationRequest StartRotationResponse;
        describe_rotation DescribeRotationRequest DescribeRotationResponse;
        retire_old_keys RetireOldKeysRequest RetireOldKeysResponse;
    }
    iam::users_server::Users UsersServer {
        create_user CreateUserRequest CreateUserResponse;
        get_user GetUserRequest GetUserResponse;
        list_users ListUsersRequest ListUsersResponse;
        update_user UpdateUserRequest UpdateUserResponse;
        delete_user DeleteUserRequest DeleteUserResponse;
        set_user_identities SetUserIdentitiesRequest SetUserIdentitiesResponse;
        put_user_policy PutUserPolicyRequest PutUserPolicyResponse;
        delete_user_policy DeleteUserPolicyRequest DeleteUserPolicyResponse;
        attach_user_policy AttachUserPolicyRequest AttachUserPolicyResponse;
        detach_user_policy DetachUserPolicyRequest DetachUserPolicyResponse;
        tag_user TagUserRequest TagUserResponse;
        untag_user UntagUserRequest UntagUserResponse;
    }
    v1::encryption_keys_server::EncryptionKeys EncryptionKeysServer {
        create_encryption_key CreateEncryptionKeyRequest CreateEncryptionKeyResponse;
        describe_encryption_key DescribeEncryptionKeyRequest DescribeEncryptionKeyResponse;
        update_encryption_key UpdateEncryptionKeyRequest UpdateEncryptionKeyResponse;
        list_encryption_keys ListEncryptionKeysRequest ListEncryptionKeysResponse;
        rotate_encryption_key RotateEncryptionKeyRequest RotateEncryptionKeyResponse;
        disable_encryption_key DisableEncryptionKeyRequest DisableEncryptionKeyResponse;
        enable_encryption_key EnableEncryptionKeyRequest EnableEncryptionKeyResponse;
        schedule_key_deletion ScheduleKeyDeletionRequest ScheduleKeyDeletionResponse;
        cancel_key_deletion CancelKeyDeletionRequest CancelKeyDeletionResponse;
        destroy_encryption_key DestroyEncryptionKeyRequest DestroyEncryptionKeyResponse;
        rotate_data_keys RotateDataKeysRequest RotateDataKeysResponse;
    }
    iam::oidc_providers_server::OidcProviders OidcProvidersServer {
        create_oidc_provider CreateOidcProviderRequest CreateOidcProviderResponse;
        describe_oidc_provider DescribeOidcProviderRequest DescribeOidcProviderResponse;
        update_oidc_provider UpdateOidcProviderRequest UpdateOidcProviderResponse;
        delete_oidc_provider DeleteOidcProviderRequest DeleteOidcProviderResponse;
        list_oidc_providers ListOidcProvidersRequest ListOidcProvidersResponse;
    }
    iam::access_keys_server::AccessKeys AccessKeysServer {
        create_access_key CreateAccessKeyRequest CreateAccessKeyResponse;
        list_access_keys ListAccessKeysRequest ListAccessKeysResponse;
        update_access_key UpdateAccessKeyRequest UpdateAccessKeyResponse;
        delete_access_key DeleteAccessKeyRequest DeleteAccessKeyResponse;
    }
    iam::roles_server::Roles RolesServer {
        create_role CreateRoleRequest CreateRoleResponse;
        get_role GetRoleRequest GetRoleResponse;
        list_roles ListRolesRequest ListRolesResponse;
        update_role UpdateRoleRequest UpdateRoleResponse;
        update_assume_role_policy UpdateAssumeRolePolicyRequest UpdateAssumeRolePolicyResponse;
        revoke_role_sessions RevokeRoleSessionsRequest RevokeRoleSessionsResponse;
        delete_role DeleteRoleRequest DeleteRoleResponse;
        put_role_policy PutRolePolicyRequest PutRolePolicyResponse;
        delete_role_policy DeleteRolePolicyRequest DeleteRolePolicyResponse;
        attach_role_policy AttachRolePolicyRequest AttachRolePolicyResponse;
        detach_role_policy DetachRolePolicyRequest DetachRolePolicyResponse;
        tag_role TagRoleRequest TagRoleResponse;
        untag_role UntagRoleRequest UntagRoleResponse;
    }
    iam::policies_server::Policies PoliciesServer {
        create_policy CreatePolicyRequest CreatePolicyResponse;
        get_policy GetPolicyRequest GetPolicyResponse;
        list_policies ListPoliciesRequest ListPoliciesResponse;
        delete_policy DeletePolicyRequest DeletePolicyResponse;
        create_policy_version CreatePolicyVersionRequest CreatePolicyVersionResponse;
        delete_policy_version DeletePolicyVersionRequest DeletePolicyVersionResponse;
        tag_policy TagPolicyRequest TagPolicyResponse;
        untag_policy UntagPolicyRequest UntagPolicyResponse;
        set_default_policy_version SetDefaultPolicyVersionRequest SetDefaultPolicyVersionResponse;
    }
    iam::organizations_server::Organizations OrganizationsServer {
        describe_organization DescribeOrganizationRequest DescribeOrganizationResponse;
        create_organizational_unit CreateOrganizationalUnitRequest CreateOrganizationalUnitResponse;
        update_organizational_unit UpdateOrganizationalUnitRequest UpdateOrganizationalUnitResponse;
        delete_organizational_unit DeleteOrganizationalUnitRequest DeleteOrganizationalUnitResponse;
        list_organizational_units ListOrganizationalUnitsRequest ListOrganizationalUnitsResponse;
        create_account CreateAccountRequest CreateAccountResponse;
        describe_account DescribeAccountRequest DescribeAccountResponse;
        list_accounts ListAccountsRequest ListAccountsResponse;
        move_account MoveAccountRequest MoveAccountResponse;
        close_account CloseAccountRequest CloseAccountResponse;
        reopen_account ReopenAccountRequest ReopenAccountResponse;
        create_control_policy CreateControlPolicyRequest CreateControlPolicyResponse;
        update_control_policy UpdateControlPolicyRequest UpdateControlPolicyResponse;
        describe_control_policy DescribeControlPolicyRequest DescribeControlPolicyResponse;
        list_control_policies ListControlPoliciesRequest ListControlPoliciesResponse;
        delete_control_policy DeleteControlPolicyRequest DeleteControlPolicyResponse;
        attach_control_policy AttachControlPolicyRequest AttachControlPolicyResponse;
        detach_control_policy DetachControlPolicyRequest DetachControlPolicyResponse;
    }
    iam::analysis_server::Analysis AnalysisServer {
        list_access ListAccessRequest ListAccessResponse;
        list_findings ListFindingsRequest ListFindingsResponse;
        list_unused_access ListUnusedAccessRequest ListUnusedAccessResponse;
        check_policy CheckPolicyRequest CheckPolicyResponse;
        describe_account_settings DescribeAccountSettingsRequest DescribeAccountSettingsResponse;
        update_account_settings UpdateAccountSettingsRequest UpdateAccountSettingsResponse;
    }
    iam::sessions_server::Sessions SessionsServer {
        assume_role AssumeRoleRequest AssumeRoleResponse;
        get_caller_identity GetCallerIdentityRequest GetCallerIdentityResponse;
    }
    iam::authorization_server::Authorization AuthorizationServer {
        simulate_principal_policy SimulatePrincipalPolicyRequest SimulatePrincipalPolicyResponse;
    }
}
