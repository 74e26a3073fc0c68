//! The quotas of the cluster and of accounts, and the measurement of their use. `routing::quotas` enforces them.
//!
//! In: validated requests; the counts of each shard group, and each node's rates and free space.
//! Out: changed quotas, and the usage of the whole cluster on every node.
//! Never: shows a member account what another one uses.

mod access;
mod handlers;
mod limits;
mod metrics;
mod report;
mod subscribers;
mod totals;
pub mod worker;

bascule_handlers::feature! {
    DescribeQuotas UpdateQuotas UpdateAccountQuotas DescribeQuotaUsage
}
