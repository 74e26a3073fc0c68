//! Handles the requests about quotas.
//!
//! In: validated requests.
//! Out: commands for the control group, and the measured usage.
//! Never: an account that changes its own quotas, unless it manages the organization.

mod accounts;
mod cluster;
