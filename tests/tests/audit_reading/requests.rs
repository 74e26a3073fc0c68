//! Tests who sees which records, and how invalid requests fail.

use anyhow::{Context as _, ensure};
use bascule_api::admin::v1::{AuditCategory, AuditFilter, LookupEventsRequest};
use bascule_api::iam::v1::AttachUserPolicyRequest;
use bascule_tests::Outcome;
use bascule_tests::audit::filter;
use bascule_tests::client::{Client, reason};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::principals::{ACCOUNT, TestPrincipals, allow};
use prost_types::Timestamp;

use super::calls::{created_buses, lookup, names, next, request, tail};

const MEMBER: &str = "111111111111";
const DENIED: &str = "ACCESS_DENIED";

#[tokio::test(flavor = "multi_thread")]
async fn only_the_management_account_sees_other_accounts() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let (operator, member) = (principals.operator(), principals.account(MEMBER, "").await?);
    let reader = principals.user("reader", &allow("cloudtrail:LookupEvents", "*")).await?;
    let auditor = principals.user("auditor", "").await?;
    let (user_name, policy_arn) = ("auditor".to_owned(), "arn:aws:iam::aws:policy/BasculeAuditor".to_owned());
    operator
        .session()
        .users()
        .attach_user_policy(AttachUserPolicyRequest { user_name, policy_arn, ..Default::default() })
        .await?;
    let mut members_tail = tail(&member, created_buses()).await?;
    operator.bus("ours").await?;
    member.bus("theirs").await?;
    assert_eq!(names(&next(&mut members_tail).await?.records), ["theirs"]);

    let of = |account: &str| AuditFilter { account_id: account.to_owned(), ..created_buses() };
    let all = || AuditFilter { all_accounts: true, ..created_buses() };
    let rows = [
        (operator, of(""), "ours"),
        (operator, of(MEMBER), "theirs"),
        (&auditor, all(), "theirs ours"),
        (&auditor, AuditFilter { category: AuditCategory::Data.into(), ..all() }, DENIED),
        (&reader, of(ACCOUNT), "ours"),
        (&reader, of(MEMBER), DENIED),
        (&reader, all(), DENIED),
        (&member, of(""), "theirs"),
        (&member, of(ACCOUNT), DENIED),
        (&member, all(), DENIED),
        (&member, filter(&[("ResourceName", "ours")]), ""),
        (&member, filter(&[("AccountId", ACCOUNT)]), "VALIDATION_FAILED"),
    ];
    for (row, (client, filter, expected)) in rows.into_iter().enumerate() {
        let found = lookup(client, request(filter)).await;
        assert_eq!(
            found.map_or_else(|status| reason(&status), |page| names(&page.records).join(" ")),
            expected,
            "{row}"
        );
    }

    let mut readers_tail = tail(&reader, created_buses()).await?;
    operator.allow("reader", &allow("events:ListRules", "*")).await?;
    operator.bus("later").await?;
    let error = next(&mut readers_tail).await.err().context("the tail outlived its permission")?;
    assert_eq!(error.downcast_ref().map(reason).as_deref(), Some(DENIED));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn windows_exclude_their_end_and_invalid_requests_name_the_field() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    client.bus("first").await?;
    client.bus("second").await?;
    let buses = || request(created_buses());
    let page = lookup(&client, LookupEventsRequest { page_size: 1, ..buses() }).await?;
    let time = page.records[0].event_time;
    assert_eq!(names(&lookup(&client, LookupEventsRequest { start_time: time, ..buses() }).await?.records), ["second"]);
    assert_eq!(names(&lookup(&client, LookupEventsRequest { end_time: time, ..buses() }).await?.records), ["first"]);
    for (invalid, expected) in [
        (request(filter(&[("Colour", "red")])), "EventId, EventName"),
        (request(filter(&[("Username", "")])), "must not be empty"),
        (request(filter(&[("Username", &"u".repeat(2_001))])), "AttributeValue"),
        (request(filter(&[("ReadOnly", "yes")])), "true or false"),
        (request(filter(&[("Username", "u"); 11])), "at most 10"),
        (request(AuditFilter { category: 9, ..filter(&[]) }), "Category"),
        (request(AuditFilter { category: AuditCategory::Data.into(), refused_only: true, ..filter(&[]) }), "refusals"),
        (request(AuditFilter { account_id: "1".to_owned(), ..filter(&[]) }), "twelve digits"),
        (request(AuditFilter { account_id: MEMBER.to_owned(), all_accounts: true, ..filter(&[]) }), "AllAccounts"),
        (LookupEventsRequest { start_time: time, end_time: time, ..buses() }, "after the start time"),
        (LookupEventsRequest { start_time: Some(Timestamp { seconds: -1, nanos: 0 }), ..buses() }, "StartTime"),
        (LookupEventsRequest { page_size: 1_001, ..buses() }, "0 to 1000"),
        (LookupEventsRequest { page_token: page.next_page_token, ..request(filter(&[])) }, "page token"),
    ] {
        let status = lookup(&client, invalid).await.err().context(expected)?;
        ensure!(status.message().contains(expected), "{expected}: {status:?}");
    }
    Ok(())
}
