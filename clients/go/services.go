// This file has an accessor for each service of the API that has unary operations.

package bascule

import (
	adminv1 "example.com/bascule/admin/v1"
	iamv1 "example.com/bascule/iam/v1"
	basculev1 "example.com/bascule/v1"
)

// AccessKeys returns the operations of bascule.iam.v1.AccessKeys.
func (c *Client) AccessKeys() iamv1.AccessKeysClient { return iamv1.NewAccessKeysClient(operations{c}) }

// Alarms returns the operations of bascule.v1.Alarms.
func (c *Client) Alarms() basculev1.AlarmsClient { return basculev1.NewAlarmsClient(operations{c}) }

// Analysis returns the operations of bascule.iam.v1.Analysis.
func (c *Client) Analysis() iamv1.AnalysisClient { return iamv1.NewAnalysisClient(operations{c}) }

// ApiDestinations returns the operations of bascule.v1.ApiDestinations.
func (c *Client) ApiDestinations() basculev1.ApiDestinationsClient {
	return basculev1.NewApiDestinationsClient(operations{c})
}

// Archives returns the operations of bascule.v1.Archives.
func (c *Client) Archives() basculev1.ArchivesClient {
	return basculev1.NewArchivesClient(operations{c})
}

// Audit returns the operations of bascule.admin.v1.Audit.
func (c *Client) Audit() adminv1.AuditClient { return adminv1.NewAuditClient(operations{c}) }

// AuditProofs returns the operations of bascule.admin.v1.AuditProofs.
func (c *Client) AuditProofs() adminv1.AuditProofsClient {
	return adminv1.NewAuditProofsClient(operations{c})
}

// Authorization returns the operations of bascule.iam.v1.Authorization.
func (c *Client) Authorization() iamv1.AuthorizationClient {
	return iamv1.NewAuthorizationClient(operations{c})
}

// Certificates returns the operations of bascule.admin.v1.Certificates.
func (c *Client) Certificates() adminv1.CertificatesClient {
	return adminv1.NewCertificatesClient(operations{c})
}

// Cluster returns the operations of bascule.admin.v1.Cluster.
func (c *Client) Cluster() adminv1.ClusterClient { return adminv1.NewClusterClient(operations{c}) }

// Connections returns the operations of bascule.v1.Connections.
func (c *Client) Connections() basculev1.ConnectionsClient {
	return basculev1.NewConnectionsClient(operations{c})
}

// Console returns the operations of bascule.admin.v1.Console.
func (c *Client) Console() adminv1.ConsoleClient { return adminv1.NewConsoleClient(operations{c}) }

// DeadLetters returns the operations of bascule.admin.v1.DeadLetters.
func (c *Client) DeadLetters() adminv1.DeadLettersClient {
	return adminv1.NewDeadLettersClient(operations{c})
}

// Deliveries returns the operations of bascule.admin.v1.Deliveries.
func (c *Client) Deliveries() adminv1.DeliveriesClient {
	return adminv1.NewDeliveriesClient(operations{c})
}

// Discoverers returns the operations of bascule.v1.Discoverers.
func (c *Client) Discoverers() basculev1.DiscoverersClient {
	return basculev1.NewDiscoverersClient(operations{c})
}

// EncryptionKeys returns the operations of bascule.v1.EncryptionKeys.
func (c *Client) EncryptionKeys() basculev1.EncryptionKeysClient {
	return basculev1.NewEncryptionKeysClient(operations{c})
}

// EventBuses returns the operations of bascule.v1.EventBuses.
func (c *Client) EventBuses() basculev1.EventBusesClient {
	return basculev1.NewEventBusesClient(operations{c})
}

// EventHistory returns the operations of bascule.v1.EventHistory.
func (c *Client) EventHistory() basculev1.EventHistoryClient {
	return basculev1.NewEventHistoryClient(operations{c})
}

// EventSources returns the operations of bascule.v1.EventSources.
func (c *Client) EventSources() basculev1.EventSourcesClient {
	return basculev1.NewEventSourcesClient(operations{c})
}

// Events returns the operations of bascule.v1.Events.
func (c *Client) Events() basculev1.EventsClient { return basculev1.NewEventsClient(operations{c}) }

// Findings returns the operations of bascule.v1.Findings.
func (c *Client) Findings() basculev1.FindingsClient {
	return basculev1.NewFindingsClient(operations{c})
}

// KeyAliases returns the operations of bascule.v1.KeyAliases.
func (c *Client) KeyAliases() basculev1.KeyAliasesClient {
	return basculev1.NewKeyAliasesClient(operations{c})
}

// LogDeliveries returns the operations of bascule.v1.LogDeliveries.
func (c *Client) LogDeliveries() basculev1.LogDeliveriesClient {
	return basculev1.NewLogDeliveriesClient(operations{c})
}

// LogGroups returns the operations of bascule.v1.LogGroups.
func (c *Client) LogGroups() basculev1.LogGroupsClient {
	return basculev1.NewLogGroupsClient(operations{c})
}

// LogPolicies returns the operations of bascule.v1.LogPolicies.
func (c *Client) LogPolicies() basculev1.LogPoliciesClient {
	return basculev1.NewLogPoliciesClient(operations{c})
}

// Metrics returns the operations of bascule.v1.Metrics.
func (c *Client) Metrics() basculev1.MetricsClient { return basculev1.NewMetricsClient(operations{c}) }

// OidcProviders returns the operations of bascule.iam.v1.OidcProviders.
func (c *Client) OidcProviders() iamv1.OidcProvidersClient {
	return iamv1.NewOidcProvidersClient(operations{c})
}

// Organizations returns the operations of bascule.iam.v1.Organizations.
func (c *Client) Organizations() iamv1.OrganizationsClient {
	return iamv1.NewOrganizationsClient(operations{c})
}

// Partners returns the operations of bascule.v1.Partners.
func (c *Client) Partners() basculev1.PartnersClient {
	return basculev1.NewPartnersClient(operations{c})
}

// Pipes returns the operations of bascule.v1.Pipes.
func (c *Client) Pipes() basculev1.PipesClient { return basculev1.NewPipesClient(operations{c}) }

// Policies returns the operations of bascule.iam.v1.Policies.
func (c *Client) Policies() iamv1.PoliciesClient { return iamv1.NewPoliciesClient(operations{c}) }

// Queues returns the operations of bascule.v1.Queues.
func (c *Client) Queues() basculev1.QueuesClient { return basculev1.NewQueuesClient(operations{c}) }

// Quotas returns the operations of bascule.admin.v1.Quotas.
func (c *Client) Quotas() adminv1.QuotasClient { return adminv1.NewQuotasClient(operations{c}) }

// RegionLinks returns the operations of bascule.v1.RegionLinks.
func (c *Client) RegionLinks() basculev1.RegionLinksClient {
	return basculev1.NewRegionLinksClient(operations{c})
}

// Replays returns the operations of bascule.v1.Replays.
func (c *Client) Replays() basculev1.ReplaysClient { return basculev1.NewReplaysClient(operations{c}) }

// RoleTokens returns the operations of bascule.admin.v1.RoleTokens.
func (c *Client) RoleTokens() adminv1.RoleTokensClient {
	return adminv1.NewRoleTokensClient(operations{c})
}

// Roles returns the operations of bascule.iam.v1.Roles.
func (c *Client) Roles() iamv1.RolesClient { return iamv1.NewRolesClient(operations{c}) }

// Rotation returns the operations of bascule.admin.v1.Rotation.
func (c *Client) Rotation() adminv1.RotationClient { return adminv1.NewRotationClient(operations{c}) }

// Rules returns the operations of bascule.v1.Rules.
func (c *Client) Rules() basculev1.RulesClient { return basculev1.NewRulesClient(operations{c}) }

// Schedules returns the operations of bascule.v1.Schedules.
func (c *Client) Schedules() basculev1.SchedulesClient {
	return basculev1.NewSchedulesClient(operations{c})
}

// Schemas returns the operations of bascule.v1.Schemas.
func (c *Client) Schemas() basculev1.SchemasClient { return basculev1.NewSchemasClient(operations{c}) }

// ServiceDestinations returns the operations of bascule.v1.ServiceDestinations.
func (c *Client) ServiceDestinations() basculev1.ServiceDestinationsClient {
	return basculev1.NewServiceDestinationsClient(operations{c})
}

// Sessions returns the operations of bascule.iam.v1.Sessions.
func (c *Client) Sessions() iamv1.SessionsClient { return iamv1.NewSessionsClient(operations{c}) }

// Tags returns the operations of bascule.v1.Tags.
func (c *Client) Tags() basculev1.TagsClient { return basculev1.NewTagsClient(operations{c}) }

// TargetControls returns the operations of bascule.admin.v1.TargetControls.
func (c *Client) TargetControls() adminv1.TargetControlsClient {
	return adminv1.NewTargetControlsClient(operations{c})
}

// Targets returns the operations of bascule.v1.Targets.
func (c *Client) Targets() basculev1.TargetsClient { return basculev1.NewTargetsClient(operations{c}) }

// Users returns the operations of bascule.iam.v1.Users.
func (c *Client) Users() iamv1.UsersClient { return iamv1.NewUsersClient(operations{c}) }

// Validators returns the operations of bascule.v1.Validators.
func (c *Client) Validators() basculev1.ValidatorsClient {
	return basculev1.NewValidatorsClient(operations{c})
}

// WebhookSources returns the operations of bascule.v1.WebhookSources.
func (c *Client) WebhookSources() basculev1.WebhookSourcesClient {
	return basculev1.NewWebhookSourcesClient(operations{c})
}
