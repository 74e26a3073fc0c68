//! Permission test rows for connections and API destinations. Linking the two needs permission on both.

use bascule_api::v1::{ConnectionAuthorization, HttpMethod};
use bascule_tests::Outcome;
use bascule_tests::client::{Client, signing};

use super::{Row, row, text};

const CONNECTION: &str = "events:connection/own";
const GIVEN: &str = "events:connection/given";
const DESTINATION: &str = "events:api-destination/crm";

/// Creates the connection `given` and returns its ARN, which has a suffix after the name.
pub async fn set_up(operator: &Client) -> Outcome<String> {
    operator.connection("given", bascule_api::v1::connection_authorization::Method::None(Default::default())).await
}

/// Rows that create and delete the connection `own`, and the destination `crm` that uses `given`.
pub fn rows(given: &str) -> Vec<Row> {
    let mut rows = connections();
    rows.extend(destinations(given));
    rows.extend(service_destinations(given));
    rows.extend(gone());
    rows
}

fn connections() -> Vec<Row> {
    let authorization = ConnectionAuthorization { method: Some(signing()), ..Default::default() };
    vec![
        row!(CreateConnection { name: text("own"), authorization: Some(authorization) } => [
            ("events:CreateConnection", CONNECTION),
        ]),
        row!(DescribeConnection { name: text("own") } => [("events:DescribeConnection", CONNECTION)]),
        row!(UpdateConnection { name: text("own"), description: Some(text("to the crm")) } => [
            ("events:UpdateConnection", CONNECTION),
        ]),
        row!(ListConnections {} => [("events:ListConnections", "*")]),
    ]
}

fn destinations(given: &str) -> Vec<Row> {
    vec![
        row!(CreateApiDestination {
            name: text("crm"), connection_arn: text(given), invocation_endpoint: text("https://127.0.0.1:9/"),
            http_method: HttpMethod::Post.into(),
        } => [("events:CreateApiDestination", DESTINATION), ("events:CreateApiDestination", GIVEN)]),
        row!(DescribeApiDestination { name: text("crm") } => [("events:DescribeApiDestination", DESTINATION)]),
        row!(UpdateApiDestination { name: text("crm"), description: Some(text("the crm")) } => [
            ("events:UpdateApiDestination", DESTINATION),
        ]),
        row!(UpdateApiDestination { name: text("crm"), connection_arn: Some(text(given)) } => [
            ("events:UpdateApiDestination", DESTINATION), ("events:UpdateApiDestination", GIVEN),
            ("events:CreateApiDestination", GIVEN),
        ]),
        row!(ListApiDestinations {} => [("events:ListApiDestinations", "*")]),
    ]
}

fn service_destinations(given: &str) -> Vec<Row> {
    let (name, on) = (text("grpc/crm"), "bascule:target/grpc/crm");
    let (connection_arn, addresses) = (text(given), vec![text("127.0.0.1:9")]);
    vec![
        row!(CreateServiceDestination { name: name.clone(), connection_arn, addresses } => [
            ("bascule:CreateServiceDestination", on), ("bascule:CreateServiceDestination", GIVEN),
        ]),
        row!(DescribeServiceDestination { name: name.clone() } => [("bascule:DescribeServiceDestination", on)]),
        row!(UpdateServiceDestination { name: name.clone(), plaintext: Some(true) } => [
            ("bascule:UpdateServiceDestination", on), ("bascule:CreateServiceDestination", GIVEN),
        ]),
        row!(ListServiceDestinations {} => [("bascule:ListServiceDestinations", "*")]),
        row!(DeleteServiceDestination { name } => [("bascule:DeleteServiceDestination", on)]),
    ]
}

fn gone() -> Vec<Row> {
    vec![
        row!(DeleteApiDestination { name: text("crm") } => [("events:DeleteApiDestination", DESTINATION)]),
        row!(DeauthorizeConnection { name: text("own") } => [("events:DeauthorizeConnection", CONNECTION)]),
        row!(DeleteConnection { name: text("own") } => [("events:DeleteConnection", CONNECTION)]),
    ]
}
