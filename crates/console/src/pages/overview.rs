//! The first page: what is wrong, and how much is happening.

use maud::{Markup, html};

use bascule_api::admin::v1::DescribeClusterRequest;
use bascule_api::status::Refusal;
use bascule_api::v1::{AlarmState, ListAlarmsRequest, ListAlarmsResponse};

use crate::html::layout::Page;
use crate::html::{format, parts};
use crate::pages::buses::Buses;
use crate::pages::{cluster, metrics};
use crate::visit::Visit;

pub(super) async fn page(visit: &Visit<'_>) -> Result<Page, Refusal> {
    let (status, alarms, buses, traffic) = tokio::join!(
        visit.call(DescribeClusterRequest {}),
        visit.call(ListAlarmsRequest::default()),
        Buses::read(visit),
        metrics::section(visit, "", "")
    );
    let body = html! {
        (parts::section("Health of the nodes", status, |status| cluster::health(&status)))
        (parts::section("Buses that need attention", buses, |buses| buses.needing_attention()))
        (traffic)
        (parts::section("Alarms", alarms, |alarms| alarms_not_ok(&alarms)))
    };
    Ok(Page::new("Overview", body))
}

fn alarms_not_ok(response: &ListAlarmsResponse) -> Markup {
    let rows = response.alarms.iter().filter(|alarm| alarm.state() != AlarmState::Ok).map(|alarm| {
        html! {
            td { (alarm.name) }
            td { (parts::badge(alarm.state())) }
            td { (parts::time(alarm.state_time.as_ref())) }
            td { (parts::prose(&alarm.state_reason)) }
        }
    });
    let empty = match response.alarms.len() as u64 {
        0 => "There are no alarms. Create one with `bascule alarm create`.".to_owned(),
        count => format!("{} in the state OK.", format::counted(count, "alarm")),
    };
    html! {
        (parts::table(&["Alarm", "State", "Since", "Reason"], rows, &empty))
        @if !response.next_page_token.is_empty() {
            p.muted { (parts::prose("There are more alarms than these. `bascule alarm list` shows all.")) }
        }
    }
}
