//! Permission test rows for links and acceptances between regions.

use bascule_api::v1;

use super::{Row, row, text};

const REGION: &str = "eu-west-1";
const LINK: &str = "bascule:region-link/eu-west-1";
const ACCEPTANCE: &str = "bascule:region-acceptance/eu-west-1";

/// Builds the row of an operation, which needs the action of its own name.
macro_rules! own {
    ($operation:ident, $on:expr, $request:expr) => {
        row(&$request, &[(concat!("bascule:", stringify!($operation)), $on)])
    };
}

/// Builds a request for [`REGION`].
macro_rules! named {
    ($request:ident $(, $field:ident: $value:expr)*) => {
        v1::$request { name: text(REGION), $($field: $value,)* ..Default::default() }
    };
}

/// One row for each operation.
pub fn rows() -> Vec<Row> {
    let one = |item: &str| vec![text(item)];
    vec![
        own!(CreateRegionLink, LINK, named!(CreateRegionLinkRequest, endpoints: one("127.0.0.1:9"))),
        own!(DescribeRegionLink, LINK, named!(DescribeRegionLinkRequest)),
        own!(UpdateRegionLink, LINK, named!(UpdateRegionLinkRequest, accounts: one("*"))),
        own!(ListRegionLinks, "*", v1::ListRegionLinksRequest::default()),
        own!(PauseRegionLink, LINK, named!(PauseRegionLinkRequest)),
        own!(ResumeRegionLink, LINK, named!(ResumeRegionLinkRequest)),
        own!(GetRegionLinkStatus, LINK, v1::GetRegionLinkStatusRequest { name: text(REGION) }),
        own!(IssueRegionLinkToken, LINK, named!(IssueRegionLinkTokenRequest, validate_only: true)),
        own!(DeleteRegionLink, LINK, named!(DeleteRegionLinkRequest)),
        own!(
            CreateRegionAcceptance,
            ACCEPTANCE,
            named!(CreateRegionAcceptanceRequest, accounts: one("*"), buses: one("default"))
        ),
        own!(DescribeRegionAcceptance, ACCEPTANCE, named!(DescribeRegionAcceptanceRequest)),
        own!(UpdateRegionAcceptance, ACCEPTANCE, named!(UpdateRegionAcceptanceRequest, buses: one("other"))),
        own!(ListRegionAcceptances, "*", v1::ListRegionAcceptancesRequest::default()),
        own!(PauseRegionAcceptance, ACCEPTANCE, named!(PauseRegionAcceptanceRequest)),
        own!(ResumeRegionAcceptance, ACCEPTANCE, named!(ResumeRegionAcceptanceRequest)),
        own!(GetRegionAcceptanceStatus, ACCEPTANCE, v1::GetRegionAcceptanceStatusRequest { name: text(REGION) }),
        // Only another cluster could issue the token.
        own!(RedeemRegionLinkToken, ACCEPTANCE, named!(RedeemRegionLinkTokenRequest)).then_refused("VALIDATION_FAILED"),
        own!(DeleteRegionAcceptance, ACCEPTANCE, named!(DeleteRegionAcceptanceRequest)),
    ]
}
