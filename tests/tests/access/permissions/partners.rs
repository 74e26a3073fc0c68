//! Permission test rows for partners and their event sources. The daemon's account is both partner and customer.

use bascule_api::v1;
use bascule_tests::principals::ACCOUNT;

use super::{Row, row, text};

const PARTNER: &str = "bascule:partner/crm";
const NAME: &str = "aws.partner/crm/7";
const SOURCE: &str = "arn:aws:events:us-east-1::event-source/aws.partner/crm/7";
const BUS: &str = "events:event-bus/aws.partner/crm/7";

/// Builds the row of an operation that needs the action of its own name.
macro_rules! own {
    ($prefix:ident $operation:ident { $($field:ident: $value:expr),* }, $on:expr) => {
        row!($operation { $($field: $value.into()),* }
            => [(concat!(stringify!($prefix), ":", stringify!($operation)), $on)])
    };
}

/// One row for each operation.
pub fn rows() -> Vec<Row> {
    let keys = [text("AKIAPARTNER000000001")];
    let entry = v1::PutPartnerEventsRequestEntry { source: text(NAME), ..Default::default() };
    vec![
        own!(bascule CreatePartner { name: "crm", account: ACCOUNT, signing_keys: keys }, PARTNER),
        own!(bascule DescribePartner { name: "crm" }, PARTNER),
        own!(bascule UpdatePartner { name: "crm", suspended: false }, PARTNER),
        own!(bascule ListPartners {}, "*"),
        own!(events CreatePartnerEventSource { name: NAME, account: ACCOUNT }, SOURCE),
        own!(events DescribePartnerEventSource { name: NAME }, SOURCE),
        own!(events ListPartnerEventSources {}, "*"),
        own!(events ListPartnerEventSourceAccounts { event_source_name: NAME }, SOURCE),
        own!(events DescribeEventSource { name: NAME }, SOURCE),
        own!(events ListEventSources {}, "*"),
        own!(events CreateEventBus { name: NAME, event_source_name: NAME }, BUS),
        own!(events DeactivateEventSource { name: NAME }, SOURCE),
        own!(events ActivateEventSource { name: NAME }, SOURCE),
        // The handler refuses a malformed id, so a caller that gets this far has the permission.
        own!(events PutPartnerEvents { entries: [entry], request_id: "a b" }, SOURCE).then_refused("VALIDATION_FAILED"),
        own!(events DeletePartnerEventSource { name: NAME, account: ACCOUNT }, SOURCE),
        own!(bascule DeletePartner { name: "crm" }, PARTNER),
    ]
}
