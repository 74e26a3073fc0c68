//! The flags that select audit records.

use bascule_api::admin::v1::{AuditCategory, AuditFilter, LookupAttribute};
use clap::builder::NonEmptyStringValueParser;
use clap::{Args, ValueEnum};

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Category {
    /// Management calls, and all calls that failed
    Management,
    /// Successful puts, sends, receives and acknowledgements
    Data,
    /// Both
    All,
}

/// A record must match all of these.
#[derive(Debug, Args)]
pub struct FilterArgs {
    /// Which log to read
    #[arg(long, value_enum, default_value_t = Category::Management)]
    category: Category,
    /// Only this operation, such as PutRule
    #[arg(long, value_name = "NAME")]
    event_name: Option<String>,
    /// Only this service, such as events.amazonaws.com
    #[arg(long, value_name = "SERVICE")]
    event_source: Option<String>,
    /// Only the record with this id
    #[arg(long, value_name = "ID")]
    event_id: Option<String>,
    /// Only the call to which the cluster gave this request id
    #[arg(long, value_name = "ID")]
    request_id: Option<String>,
    /// Only calls by the user or session with this name
    #[arg(long, value_name = "NAME")]
    username: Option<String>,
    /// Only calls signed with this access key
    #[arg(long, value_name = "ID")]
    access_key_id: Option<String>,
    /// Only calls on the resource with this name or ARN
    #[arg(long, value_name = "NAME")]
    resource_name: Option<String>,
    /// Only calls on this type of resource, such as AWS::Events::Rule
    #[arg(long, value_name = "TYPE")]
    resource_type: Option<String>,
    /// Only reads (true) or only changes (false)
    #[arg(long, value_name = "BOOL")]
    read_only: Option<bool>,
    /// Only calls that failed with this code, such as ACCESS_DENIED
    #[arg(long, value_name = "CODE")]
    error_code: Option<String>,
    /// Only calls that failed, for any reason
    #[arg(long)]
    refused: bool,
    /// Read this account's records [default: your own]
    #[arg(long, value_name = "ACCOUNT|ID", value_parser = NonEmptyStringValueParser::new())]
    account: Option<String>,
    /// Read the records of all accounts; only for the management account
    #[arg(long, conflicts_with = "account")]
    all_accounts: bool,
}

impl From<FilterArgs> for AuditFilter {
    fn from(args: FilterArgs) -> Self {
        let attributes = [
            ("EventName", args.event_name),
            ("EventSource", args.event_source),
            ("EventId", args.event_id),
            ("RequestId", args.request_id),
            ("Username", args.username),
            ("AccessKeyId", args.access_key_id),
            ("ResourceName", args.resource_name),
            ("ResourceType", args.resource_type),
            ("ReadOnly", args.read_only.map(|flag| flag.to_string())),
            ("ErrorCode", args.error_code),
        ];
        let given = |(key, value): (&str, Option<String>)| {
            Some(LookupAttribute { attribute_key: key.to_owned(), attribute_value: value? })
        };
        let category = match args.category {
            Category::Management => AuditCategory::Management,
            Category::Data => AuditCategory::Data,
            Category::All => AuditCategory::All,
        };
        Self {
            lookup_attributes: attributes.into_iter().filter_map(given).collect(),
            category: category.into(),
            refused_only: args.refused,
            account_id: args.account.unwrap_or_default(),
            all_accounts: args.all_accounts,
        }
    }
}
