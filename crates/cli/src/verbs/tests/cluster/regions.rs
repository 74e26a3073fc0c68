//! The mock cluster's links and acceptances.
//!
//! Both exist for `eu-west-1`, only an acceptance for `ap-south-1`, and neither for other regions. Real pairing with
//! `revoked` is denied, although its dry run passes.

use bascule_api::v1::region_links_server::RegionLinks;

use super::*;

const BOTH: &str = "eu-west-1";
const INCOMING: &str = "ap-south-1";

fn link(name: &str) -> Result<Option<RegionLink>, Status> {
    let link = RegionLink {
        name: name.to_owned(),
        endpoints: vec!["eu1.example:6474".to_owned()],
        state: RegionLinkState::Paired.into(),
        ..Default::default()
    };
    if name == BOTH { Ok(Some(link)) } else { Err(missing("region link", name)) }
}

fn acceptance(name: &str) -> Result<Option<RegionAcceptance>, Status> {
    if name == BOTH || name == INCOMING {
        Ok(Some(any_acceptance(name)))
    } else {
        Err(missing("region acceptance", name))
    }
}

fn any_acceptance(name: &str) -> RegionAcceptance {
    RegionAcceptance {
        name: name.to_owned(),
        accounts: vec!["444455556666".to_owned()],
        buses: vec!["arn:aws:events:us-east-1:111122223333:event-bus/orders".to_owned()],
        state: if name == INCOMING { RegionLinkState::Unpaired } else { RegionLinkState::Paired }.into(),
        ..Default::default()
    }
}

fn missing(kind: &str, name: &str) -> Status {
    Refusal::new(Reason::ResourceNotFound, format!("{kind} `{name}` does not exist"))
        .with_resource(kind, name)
        .to_status()
}

fn denied() -> Status {
    Refusal::new(Reason::AccessDenied, "no policy allows it").to_status()
}

fn down() -> RegionLinkStatus {
    let mut status = RegionLinkStatus {
        health: RegionLinkHealth::Down.into(),
        pending_events: 1_200,
        oldest_event_time: Some(bascule_api::time::timestamp(bascule_model::time::Millis(1_795_426_200_000))),
        last_error: "cannot connect to eu1.example:6474: connection refused; check `listen.region` there".to_owned(),
        ..Default::default()
    };
    status.lag.get_or_insert_default().seconds = 95;
    status
}

answers! { RegionLinks:
    create_region_link(CreateRegionLinkRequest) -> CreateRegionLinkResponse = |it| with!(CreateRegionLinkResponse region_link: link(&it.name)?);
    describe_region_link(DescribeRegionLinkRequest) -> DescribeRegionLinkResponse = |it| with!(DescribeRegionLinkResponse region_link: link(&it.name)?);
    update_region_link(UpdateRegionLinkRequest) -> UpdateRegionLinkResponse = |it| with!(UpdateRegionLinkResponse region_link: link(&it.name)?);
    delete_region_link(DeleteRegionLinkRequest) -> DeleteRegionLinkResponse = |it| link(&it.name).map(|_| Default::default());
    pause_region_link(PauseRegionLinkRequest) -> PauseRegionLinkResponse = |it| link(&it.name).map(|_| Default::default());
    resume_region_link(ResumeRegionLinkRequest) -> ResumeRegionLinkResponse = |_| Err(denied());
    // An export, which never reads stale data, finds none.
    list_region_links(ListRegionLinksRequest) -> ListRegionLinksResponse = |it| {
        with!(ListRegionLinksResponse region_links: link(BOTH)?.into_iter().filter(|_| it.allow_stale).collect())
    };
    issue_region_link_token(IssueRegionLinkTokenRequest) -> IssueRegionLinkTokenResponse = |it| {
        link(&it.name)?;
        let expiry = bascule_api::time::timestamp(bascule_model::time::Millis(1_795_512_600_000));
        with!(IssueRegionLinkTokenResponse token: Some(Secret { value: "bascule-link1.abc".to_owned() }), expiry_time: Some(expiry))
    };
    get_region_link_status(GetRegionLinkStatusRequest) -> GetRegionLinkStatusResponse = |_| with!(GetRegionLinkStatusResponse status: Some(down()));
    create_region_acceptance(CreateRegionAcceptanceRequest) -> CreateRegionAcceptanceResponse = |_| Ok(Default::default());
    describe_region_acceptance(DescribeRegionAcceptanceRequest) -> DescribeRegionAcceptanceResponse = |it| with!(DescribeRegionAcceptanceResponse region_acceptance: acceptance(&it.name)?);
    update_region_acceptance(UpdateRegionAcceptanceRequest) -> UpdateRegionAcceptanceResponse = |it| with!(UpdateRegionAcceptanceResponse region_acceptance: acceptance(&it.name)?);
    delete_region_acceptance(DeleteRegionAcceptanceRequest) -> DeleteRegionAcceptanceResponse = |it| {
        if it.name == "revoked" { Ok(Default::default()) } else { acceptance(&it.name).map(|_| Default::default()) }
    };
    pause_region_acceptance(PauseRegionAcceptanceRequest) -> PauseRegionAcceptanceResponse = |it| acceptance(&it.name).map(|_| Default::default());
    resume_region_acceptance(ResumeRegionAcceptanceRequest) -> ResumeRegionAcceptanceResponse = |it| acceptance(&it.name).map(|_| Default::default());
    list_region_acceptances(ListRegionAcceptancesRequest) -> ListRegionAcceptancesResponse = |it| {
        with!(ListRegionAcceptancesResponse region_acceptances: [INCOMING, BOTH].into_iter().filter(|_| it.allow_stale).map(any_acceptance).collect())
    };
    redeem_region_link_token(RedeemRegionLinkTokenRequest) -> RedeemRegionLinkTokenResponse = |it| match it.name.as_str() {
        name if it.validate_only => acceptance(name).map(|_| Default::default()),
        "revoked" => Err(denied()),
        name => with!(RedeemRegionLinkTokenResponse region_acceptance: Some(any_acceptance(name))),
    };
    get_region_acceptance_status(GetRegionAcceptanceStatusRequest) -> GetRegionAcceptanceStatusResponse = |it| {
        let up = RegionLinkStatus { health: RegionLinkHealth::Up.into(), ..Default::default() };
        if it.name == BOTH { with!(GetRegionAcceptanceStatusResponse status: Some(up)) } else { Err(denied()) }
    };
}
