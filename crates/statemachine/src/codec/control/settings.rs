//! Wire format of the settings that are stored for the whole cluster. Since feature level 3.

use prost::Message;

/// The settings. An upgraded cluster starts with all of them off.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct ClusterSettings {
    /// A caller that sends events somewhere needs an Allow to read them and to use their key, not just no Deny.
    #[prost(bool, tag = "1")]
    pub require_read_access: bool,
    /// Every target needs a role.
    #[prost(bool, tag = "2")]
    pub require_target_roles: bool,
    /// Events for a missing log group create it, instead of going to the daemon's log.
    #[prost(bool, tag = "3")]
    pub require_log_groups: bool,
    /// Address ranges and certificate identities that name no account are only for the management account.
    #[prost(bool, tag = "4")]
    pub isolate_accounts: bool,
    /// Reserved sources are refused in any letter case.
    #[prost(bool, tag = "5")]
    pub reserve_sources: bool,
}

impl ClusterSettings {
    /// The settings with which a new cluster starts.
    pub const OF_NEW_CLUSTER: Self = Self {
        require_read_access: true,
        require_target_roles: false,
        require_log_groups: true,
        isolate_accounts: true,
        reserve_sources: true,
    };

    /// Returns the settings after an update.
    #[must_use]
    pub fn updated(self, update: UpdateClusterSettings) -> Self {
        Self {
            require_read_access: update.require_read_access.unwrap_or(self.require_read_access),
            require_target_roles: update.require_target_roles.unwrap_or(self.require_target_roles),
            require_log_groups: update.require_log_groups.unwrap_or(self.require_log_groups),
            isolate_accounts: update.isolate_accounts.unwrap_or(self.isolate_accounts),
            reserve_sources: update.reserve_sources.unwrap_or(self.reserve_sources),
        }
    }
}

/// Changes the settings. Absent fields are left unchanged.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct UpdateClusterSettings {
    /// See [`ClusterSettings::require_read_access`].
    #[prost(bool, optional, tag = "1")]
    pub require_read_access: Option<bool>,
    /// See [`ClusterSettings::require_target_roles`].
    #[prost(bool, optional, tag = "2")]
    pub require_target_roles: Option<bool>,
    /// See [`ClusterSettings::require_log_groups`].
    #[prost(bool, optional, tag = "3")]
    pub require_log_groups: Option<bool>,
    /// See [`ClusterSettings::isolate_accounts`].
    #[prost(bool, optional, tag = "4")]
    pub isolate_accounts: Option<bool>,
    /// See [`ClusterSettings::reserve_sources`].
    #[prost(bool, optional, tag = "5")]
    pub reserve_sources: Option<bool>,
}
