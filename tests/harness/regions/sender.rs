//! Sends transfers with a region's link certificate, including those that its own forwarders would never send.

use anyhow::ensure;
use bascule_api::region::v1::{Sender, TransferEvent, TransferRequest, TransferResponse};
use bascule_model::id::EventId;
use hyper::Request;
use prost::Message as _;
use serde_json::json;

use super::{BUS, FORWARDER, FROM, Pair, Region, SOURCE};
use crate::Outcome;
use crate::certificates::TestCertificates;
use crate::https::Caller;
use crate::principals::ACCOUNT;

/// An event from [`FROM`] whose ids are sixteen times the byte `number`.
#[must_use]
pub fn event(number: u8, detail_type: &str) -> TransferEvent {
    let body = json!({
        "version": "0",
        "id": EventId([number; 16]).to_string(),
        "detail-type": detail_type,
        "source": SOURCE,
        "account": ACCOUNT,
        "time": "2026-01-01T00:00:00Z",
        "region": FROM,
        "resources": [],
        "detail": {"mark": number},
    });
    TransferEvent {
        sequence: number.into(),
        delivery_id: vec![number; 16].into(),
        event_id: vec![number; 16].into(),
        body: body.to_string().into(),
        ..TransferEvent::default()
    }
}

/// The forwarder's role in `account` of [`FROM`].
#[must_use]
pub fn sender(account: &str) -> Option<Sender> {
    Some(Sender {
        account: account.to_owned(),
        role_arn: format!("arn:aws:iam::{account}:role/{FORWARDER}"),
        rule_arn: format!("arn:aws:events:{FROM}:{account}:rule/{BUS}/{FORWARDER}"),
        ..Sender::default()
    })
}

impl Region {
    /// A caller that connects as this region's nodes do on a link.
    ///
    /// # Errors
    /// Fails if the region's CA cannot be read.
    pub fn link_caller(&self) -> Outcome<Caller> {
        let certificates = TestCertificates::of(self.daemon()?)?;
        let server_name = format!("link.{}.bascule.internal", certificates.domain());
        let names = vec![server_name.clone(), format!("{}.region.bascule.internal", self.name)];
        Ok(Caller { identity: Some(certificates.chain_for(names)?), server_name, protocol: "h2" })
    }
}

impl Pair {
    /// A transfer of these events to [`BUS`].
    #[must_use]
    pub fn transfer_of(&self, events: Vec<TransferEvent>) -> TransferRequest {
        let (bus_arn, lane) = (self.to.bus_arn(BUS), vec![7; 16].into());
        TransferRequest { protocol: 1, bus_arn, sender: sender(ACCOUNT), lane, events, ..TransferRequest::default() }
    }

    /// Sends a transfer to node 1 of the receiver.
    ///
    /// # Errors
    /// Fails unless the response has status 200.
    pub async fn transfer(&self, transfer: &TransferRequest) -> Outcome<TransferResponse> {
        let request = Request::post("https://localhost/v1/transfer").body(transfer.encode_to_vec().into())?;
        let response = Box::pin(self.from.link_caller()?.send(self.to.nodes.region_address(1)?, request)).await?;
        ensure!(response.status() == 200, "{response:?}");
        Ok(TransferResponse::decode(response.into_body())?)
    }
}
