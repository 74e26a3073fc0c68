//! Rows of the organisation, its units and its accounts.

use prost::Message;

/// The only row of `Organization`. It also describes the root.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct OrganizationRow {
    /// Its id.
    #[prost(string, tag = "1")]
    pub id: String,
    /// Id of its root.
    #[prost(string, tag = "2")]
    pub root: String,
    /// Number of its management account.
    #[prost(uint64, tag = "3")]
    pub management: u64,
    /// ARNs of the control policies that are attached to the root, ascending.
    #[prost(string, repeated, tag = "4")]
    pub attached: Vec<String>,
    /// The number of units directly under the root.
    #[prost(uint32, tag = "5")]
    pub child_units: u32,
    /// The number of accounts directly under the root.
    #[prost(uint32, tag = "6")]
    pub child_accounts: u32,
    /// The total number of units.
    #[prost(uint32, tag = "7")]
    pub units: u32,
    /// The total number of accounts, including closed ones.
    #[prost(uint32, tag = "8")]
    pub accounts: u32,
    /// The number of service control policies.
    #[prost(uint32, tag = "9")]
    pub service_policies: u32,
    /// The number of resource control policies.
    #[prost(uint32, tag = "10")]
    pub resource_policies: u32,
    /// The creation time, in group time.
    #[prost(uint64, tag = "11")]
    pub created_ms: u64,
    /// Control index of the last change to the root's attached policies.
    #[prost(uint64, tag = "12")]
    pub changed_at: u64,
    /// Control index of the last change to the tree or its policies that can affect authorization.
    #[prost(uint64, tag = "13")]
    pub epoch: u64,
    /// The cluster's settings. They are in this row because authorization reads them. Since feature level 3.
    #[prost(message, optional, tag = "20")]
    pub settings: Option<crate::codec::control::ClusterSettings>,
}

/// Row of `Units`.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct UnitRow {
    /// Its uid.
    #[prost(uint64, tag = "1")]
    pub uid: u64,
    /// Its id.
    #[prost(string, tag = "2")]
    pub id: String,
    /// The id of the parent root or unit, which never changes.
    #[prost(string, tag = "3")]
    pub parent: String,
    /// Its name.
    #[prost(string, tag = "4")]
    pub name: String,
    /// The depth below the root, starting at 1.
    #[prost(uint32, tag = "5")]
    pub depth: u32,
    /// The sorted ARNs of the attached control policies.
    #[prost(string, repeated, tag = "6")]
    pub attached: Vec<String>,
    /// The number of units directly under this one.
    #[prost(uint32, tag = "7")]
    pub child_units: u32,
    /// The number of accounts directly under this unit.
    #[prost(uint32, tag = "8")]
    pub child_accounts: u32,
    /// The creation time, in group time.
    #[prost(uint64, tag = "9")]
    pub created_ms: u64,
    /// When the name or attached policies last changed, in group time.
    #[prost(uint64, tag = "10")]
    pub changed_ms: u64,
    /// Control index of the last change, excluding counter updates.
    #[prost(uint64, tag = "11")]
    pub changed_at: u64,
}

/// Row of `UnitNames`, which maps a name to a unit.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct UnitNameRow {
    /// Its id.
    #[prost(string, tag = "1")]
    pub id: String,
}

/// Row of `Accounts`. It is never deleted.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct AccountRow {
    /// Its number.
    #[prost(uint64, tag = "1")]
    pub number: u64,
    /// Its name.
    #[prost(string, tag = "2")]
    pub name: String,
    /// The id of the parent root or unit.
    #[prost(string, tag = "3")]
    pub parent: String,
    /// Whether the account is closed. Its principals are then disabled, and nothing in it can be created or changed.
    #[prost(bool, tag = "4")]
    pub closed: bool,
    /// The sorted ARNs of the attached control policies.
    #[prost(string, repeated, tag = "5")]
    pub attached: Vec<String>,
    /// The number of roles.
    #[prost(uint32, tag = "6")]
    pub roles: u32,
    /// The number of users.
    #[prost(uint32, tag = "7")]
    pub users: u32,
    /// The number of identity policies.
    #[prost(uint32, tag = "8")]
    pub policies: u32,
    /// The creation time, in group time.
    #[prost(uint64, tag = "9")]
    pub created_ms: u64,
    /// When the parent, state or attached policies last changed, in group time.
    #[prost(uint64, tag = "10")]
    pub changed_ms: u64,
    /// Control index of the last change, excluding counter updates.
    #[prost(uint64, tag = "11")]
    pub changed_at: u64,
    /// Control index of the last change to the account, its principals, policies or resources that can affect
    /// authorization.
    #[prost(uint64, tag = "12")]
    pub epoch: u64,
    /// Whether public resource policies are refused. Since feature level 1.
    #[prost(bool, tag = "13")]
    pub block_public_access: bool,
    /// Its quotas, once any were set. Since feature level 3.
    #[prost(message, optional, tag = "14")]
    pub quotas: Option<crate::codec::control::AccountQuotas>,
}
