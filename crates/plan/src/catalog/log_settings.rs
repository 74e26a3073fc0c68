//! Log policies, and log deliveries with their sources and destinations.

use bascule_api::v1;
use bascule_cli_io::client::operation::Operations;
use bascule_model::limits::{ACCOUNT_LOG_DELIVERIES_LIMIT_COUNT, ACCOUNT_LOG_POLICIES_LIMIT_COUNT};

use crate::resource_type::ResourceType;

/// Log policies.
pub static POLICY: ResourceType = ResourceType {
    limit: Some(("log policies per account", ACCOUNT_LOG_POLICIES_LIMIT_COUNT)),
    required: &["policy_document"],
    documents: &["policy_document"],
    ..ResourceType::new(
        "log policy",
        "log policies",
        "resource-policy",
        Operations::of::<
            v1::CreateLogPolicyRequest,
            v1::DescribeLogPolicyRequest,
            v1::UpdateLogPolicyRequest,
            v1::DeleteLogPolicyRequest,
            v1::ListLogPoliciesRequest,
        >(),
    )
};

/// Sources of log deliveries.
pub static SOURCE: ResourceType = ResourceType {
    limit: Some(("delivery sources per account", ACCOUNT_LOG_DELIVERIES_LIMIT_COUNT)),
    required: &["event_bus_arn", "log_type"],
    ..ResourceType::new(
        "delivery source",
        "delivery sources",
        "delivery-source",
        Operations::of::<
            v1::CreateLogDeliverySourceRequest,
            v1::DescribeLogDeliverySourceRequest,
            v1::UpdateLogDeliverySourceRequest,
            v1::DeleteLogDeliverySourceRequest,
            v1::ListLogDeliverySourcesRequest,
        >(),
    )
};

/// Destinations of log deliveries.
pub static DESTINATION: ResourceType = ResourceType {
    limit: Some(("delivery destinations per account", ACCOUNT_LOG_DELIVERIES_LIMIT_COUNT)),
    required: &["log_group_arn"],
    ..ResourceType::new(
        "delivery destination",
        "delivery destinations",
        "delivery-destination",
        Operations::of::<
            v1::CreateLogDeliveryDestinationRequest,
            v1::DescribeLogDeliveryDestinationRequest,
            v1::UpdateLogDeliveryDestinationRequest,
            v1::DeleteLogDeliveryDestinationRequest,
            v1::ListLogDeliveryDestinationsRequest,
        >(),
    )
};

/// Log deliveries.
pub static DELIVERY: ResourceType = ResourceType {
    limit: Some(("log deliveries per account", ACCOUNT_LOG_DELIVERIES_LIMIT_COUNT)),
    required: &["delivery_source_arn", "delivery_destination_arn"],
    unique: &["DeliverySourceArn", "DeliveryDestinationArn"],
    ..ResourceType::new(
        "log delivery",
        "log deliveries",
        "delivery",
        Operations::of::<
            v1::CreateLogDeliveryRequest,
            v1::DescribeLogDeliveryRequest,
            v1::UpdateLogDeliveryRequest,
            v1::DeleteLogDeliveryRequest,
            v1::ListLogDeliveriesRequest,
        >(),
    )
};
