package bascule.client;

import bascule.admin.v1.AuditGrpc;
import bascule.admin.v1.AuditProofsGrpc;
import bascule.admin.v1.CertificatesGrpc;
import bascule.admin.v1.ClusterGrpc;
import bascule.admin.v1.ConsoleGrpc;
import bascule.admin.v1.DeadLettersGrpc;
import bascule.admin.v1.DeliveriesGrpc;
import bascule.admin.v1.QuotasGrpc;
import bascule.admin.v1.RoleTokensGrpc;
import bascule.admin.v1.RotationGrpc;
import bascule.admin.v1.TargetControlsGrpc;
import bascule.iam.v1.AccessKeysGrpc;
import bascule.iam.v1.AnalysisGrpc;
import bascule.iam.v1.AuthorizationGrpc;
import bascule.iam.v1.OidcProvidersGrpc;
import bascule.iam.v1.OrganizationsGrpc;
import bascule.iam.v1.PoliciesGrpc;
import bascule.iam.v1.RolesGrpc;
import bascule.iam.v1.SessionsGrpc;
import bascule.iam.v1.UsersGrpc;
import bascule.v1.AlarmsGrpc;
import bascule.v1.ApiDestinationsGrpc;
import bascule.v1.ArchivesGrpc;
import bascule.v1.ConnectionsGrpc;
import bascule.v1.DiscoverersGrpc;
import bascule.v1.EncryptionKeysGrpc;
import bascule.v1.EventBusesGrpc;
import bascule.v1.EventHistoryGrpc;
import bascule.v1.EventSourcesGrpc;
import bascule.v1.EventsGrpc;
import bascule.v1.FindingsGrpc;
import bascule.v1.KeyAliasesGrpc;
import bascule.v1.LogDeliveriesGrpc;
import bascule.v1.LogGroupsGrpc;
import bascule.v1.LogPoliciesGrpc;
import bascule.v1.MetricsGrpc;
import bascule.v1.PartnersGrpc;
import bascule.v1.PipesGrpc;
import bascule.v1.QueuesGrpc;
import bascule.v1.RegionLinksGrpc;
import bascule.v1.ReplaysGrpc;
import bascule.v1.RulesGrpc;
import bascule.v1.SchedulesGrpc;
import bascule.v1.SchemasGrpc;
import bascule.v1.ServiceDestinationsGrpc;
import bascule.v1.TagsGrpc;
import bascule.v1.TargetsGrpc;
import bascule.v1.ValidatorsGrpc;
import bascule.v1.WebhookSourcesGrpc;
import io.grpc.Channel;

/**
 * The unary operations of the API by name, as in {@code client.queues().listQueues(request)}. They have the client's
 * deadlines and failover, and fail with a {@link BasculeException}, also if the thread is interrupted. After an unknown
 * outcome, only reads and changes of configuration with a {@code request_id} are repeated.
 */
public abstract sealed class Services permits Client {
    Services() { }

    abstract Channel operations();

    /** Returns the operations of {@code bascule.iam.v1.AccessKeys}. */
    public AccessKeysGrpc.AccessKeysBlockingStub accessKeys() {
        return AccessKeysGrpc.newBlockingStub(operations());
    }

    /** Returns the operations of {@code bascule.v1.Alarms}. */
    public AlarmsGrpc.AlarmsBlockingStub alarms() {
        return AlarmsGrpc.newBlockingStub(operations());
    }

    /** Returns the operations of {@code bascule.iam.v1.Analysis}. */
    public AnalysisGrpc.AnalysisBlockingStub analysis() {
        return AnalysisGrpc.newBlockingStub(operations());
    }

    /** Returns the operations of {@code bascule.v1.ApiDestinations}. */
    public ApiDestinationsGrpc.ApiDestinationsBlockingStub apiDestinations() {
        return ApiDestinationsGrpc.newBlockingStub(operations());
    }

    /** Returns the operations of {@code bascule.v1.Archives}. */
    public ArchivesGrpc.ArchivesBlockingStub archives() {
        return ArchivesGrpc.newBlockingStub(operations());
    }

    /** Returns the operations of {@code bascule.admin.v1.Audit}. */
    public AuditGrpc.AuditBlockingStub audit() {
        return AuditGrpc.newBlockingStub(operations());
    }

    /** Returns the operations of {@code bascule.admin.v1.AuditProofs}. */
    public AuditProofsGrpc.AuditProofsBlockingStub auditProofs() {
        return AuditProofsGrpc.newBlockingStub(operations());
    }

    /** Returns the operations of {@code bascule.iam.v1.Authorization}. */
    public AuthorizationGrpc.AuthorizationBlockingStub authorization() {
        return AuthorizationGrpc.newBlockingStub(operations());
    }

    /** Returns the operations of {@code bascule.admin.v1.Certificates}. */
    public CertificatesGrpc.CertificatesBlockingStub certificates() {
        return CertificatesGrpc.newBlockingStub(operations());
    }

    /** Returns the operations of {@code bascule.admin.v1.Cluster}. */
    public ClusterGrpc.ClusterBlockingStub cluster() {
        return ClusterGrpc.newBlockingStub(operations());
    }

    /** Returns the operations of {@code bascule.v1.Connections}. */
    public ConnectionsGrpc.ConnectionsBlockingStub connections() {
        return ConnectionsGrpc.newBlockingStub(operations());
    }

    /** Returns the operations of {@code bascule.admin.v1.Console}. */
    public ConsoleGrpc.ConsoleBlockingStub console() {
        return ConsoleGrpc.newBlockingStub(operations());
    }

    /** Returns the operations of {@code bascule.admin.v1.DeadLetters}. */
    public DeadLettersGrpc.DeadLettersBlockingStub deadLetters() {
        return DeadLettersGrpc.newBlockingStub(operations());
    }

    /** Returns the operations of {@code bascule.admin.v1.Deliveries}. */
    public DeliveriesGrpc.DeliveriesBlockingStub deliveries() {
        return DeliveriesGrpc.newBlockingStub(operations());
    }

    /** Returns the operations of {@code bascule.v1.Discoverers}. */
    public DiscoverersGrpc.DiscoverersBlockingStub discoverers() {
        return DiscoverersGrpc.newBlockingStub(operations());
    }

    /** Returns the operations of {@code bascule.v1.EncryptionKeys}. */
    public EncryptionKeysGrpc.EncryptionKeysBlockingStub encryptionKeys() {
        return EncryptionKeysGrpc.newBlockingStub(operations());
    }

    /** Returns the operations of {@code bascule.v1.EventBuses}. */
    public EventBusesGrpc.EventBusesBlockingStub eventBuses() {
        return EventBusesGrpc.newBlockingStub(operations());
    }

    /** Returns the operations of {@code bascule.v1.EventHistory}. */
    public EventHistoryGrpc.EventHistoryBlockingStub eventHistory() {
        return EventHistoryGrpc.newBlockingStub(operations());
    }

    /** Returns the operations of {@code bascule.v1.EventSources}. */
    public EventSourcesGrpc.EventSourcesBlockingStub eventSources() {
        return EventSourcesGrpc.newBlockingStub(operations());
    }

    /** Returns the operations of {@code bascule.v1.Events}. */
    public EventsGrpc.EventsBlockingStub events() {
        return EventsGrpc.newBlockingStub(operations());
    }

    /** Returns the operations of {@code bascule.v1.Findings}. */
    public FindingsGrpc.FindingsBlockingStub findings() {
        return FindingsGrpc.newBlockingStub(operations());
    }

    /** Returns the operations of {@code bascule.v1.KeyAliases}. */
    public KeyAliasesGrpc.KeyAliasesBlockingStub keyAliases() {
        return KeyAliasesGrpc.newBlockingStub(operations());
    }

    /** Returns the operations of {@code bascule.v1.LogDeliveries}. */
    public LogDeliveriesGrpc.LogDeliveriesBlockingStub logDeliveries() {
        return LogDeliveriesGrpc.newBlockingStub(operations());
    }

    /** Returns the operations of {@code bascule.v1.LogGroups}. */
    public LogGroupsGrpc.LogGroupsBlockingStub logGroups() {
        return LogGroupsGrpc.newBlockingStub(operations());
    }

    /** Returns the operations of {@code bascule.v1.LogPolicies}. */
    public LogPoliciesGrpc.LogPoliciesBlockingStub logPolicies() {
        return LogPoliciesGrpc.newBlockingStub(operations());
    }

    /** Returns the operations of {@code bascule.v1.Metrics}. */
    public MetricsGrpc.MetricsBlockingStub metrics() {
        return MetricsGrpc.newBlockingStub(operations());
    }

    /** Returns the operations of {@code bascule.iam.v1.OidcProviders}. */
    public OidcProvidersGrpc.OidcProvidersBlockingStub oidcProviders() {
        return OidcProvidersGrpc.newBlockingStub(operations());
    }

    /** Returns the operations of {@code bascule.iam.v1.Organizations}. */
    public OrganizationsGrpc.OrganizationsBlockingStub organizations() {
        return OrganizationsGrpc.newBlockingStub(operations());
    }

    /** Returns the operations of {@code bascule.v1.Partners}. */
    public PartnersGrpc.PartnersBlockingStub partners() {
        return PartnersGrpc.newBlockingStub(operations());
    }

    /** Returns the operations of {@code bascule.v1.Pipes}. */
    public PipesGrpc.PipesBlockingStub pipes() {
        return PipesGrpc.newBlockingStub(operations());
    }

    /** Returns the operations of {@code bascule.iam.v1.Policies}. */
    public PoliciesGrpc.PoliciesBlockingStub policies() {
        return PoliciesGrpc.newBlockingStub(operations());
    }

    /** Returns the operations of {@code bascule.v1.Queues}. */
    public QueuesGrpc.QueuesBlockingStub queues() {
        return QueuesGrpc.newBlockingStub(operations());
    }

    /** Returns the operations of {@code bascule.admin.v1.Quotas}. */
    public QuotasGrpc.QuotasBlockingStub quotas() {
        return QuotasGrpc.newBlockingStub(operations());
    }

    /** Returns the operations of {@code bascule.v1.RegionLinks}. */
    public RegionLinksGrpc.RegionLinksBlockingStub regionLinks() {
        return RegionLinksGrpc.newBlockingStub(operations());
    }

    /** Returns the operations of {@code bascule.v1.Replays}. */
    public ReplaysGrpc.ReplaysBlockingStub replays() {
        return ReplaysGrpc.newBlockingStub(operations());
    }

    /** Returns the operations of {@code bascule.admin.v1.RoleTokens}. */
    public RoleTokensGrpc.RoleTokensBlockingStub roleTokens() {
        return RoleTokensGrpc.newBlockingStub(operations());
    }

    /** Returns the operations of {@code bascule.iam.v1.Roles}. */
    public RolesGrpc.RolesBlockingStub roles() {
        return RolesGrpc.newBlockingStub(operations());
    }

    /** Returns the operations of {@code bascule.admin.v1.Rotation}. */
    public RotationGrpc.RotationBlockingStub rotation() {
        return RotationGrpc.newBlockingStub(operations());
    }

    /** Returns the operations of {@code bascule.v1.Rules}. */
    public RulesGrpc.RulesBlockingStub rules() {
        return RulesGrpc.newBlockingStub(operations());
    }

    /** Returns the operations of {@code bascule.v1.Schedules}. */
    public SchedulesGrpc.SchedulesBlockingStub schedules() {
        return SchedulesGrpc.newBlockingStub(operations());
    }

    /** Returns the operations of {@code bascule.v1.Schemas}. */
    public SchemasGrpc.SchemasBlockingStub schemas() {
        return SchemasGrpc.newBlockingStub(operations());
    }

    /** Returns the operations of {@code bascule.v1.ServiceDestinations}. */
    public ServiceDestinationsGrpc.ServiceDestinationsBlockingStub serviceDestinations() {
        return ServiceDestinationsGrpc.newBlockingStub(operations());
    }

    /** Returns the operations of {@code bascule.iam.v1.Sessions}. */
    public SessionsGrpc.SessionsBlockingStub sessions() {
        return SessionsGrpc.newBlockingStub(operations());
    }

    /** Returns the operations of {@code bascule.v1.Tags}. */
    public TagsGrpc.TagsBlockingStub tags() {
        return TagsGrpc.newBlockingStub(operations());
    }

    /** Returns the operations of {@code bascule.admin.v1.TargetControls}. */
    public TargetControlsGrpc.TargetControlsBlockingStub targetControls() {
        return TargetControlsGrpc.newBlockingStub(operations());
    }

    /** Returns the operations of {@code bascule.v1.Targets}. */
    public TargetsGrpc.TargetsBlockingStub targets() {
        return TargetsGrpc.newBlockingStub(operations());
    }

    /** Returns the operations of {@code bascule.iam.v1.Users}. */
    public UsersGrpc.UsersBlockingStub users() {
        return UsersGrpc.newBlockingStub(operations());
    }

    /** Returns the operations of {@code bascule.v1.Validators}. */
    public ValidatorsGrpc.ValidatorsBlockingStub validators() {
        return ValidatorsGrpc.newBlockingStub(operations());
    }

    /** Returns the operations of {@code bascule.v1.WebhookSources}. */
    public WebhookSourcesGrpc.WebhookSourcesBlockingStub webhookSources() {
        return WebhookSourcesGrpc.newBlockingStub(operations());
    }
}
