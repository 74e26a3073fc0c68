//! Tests a FIFO queue as the target of a rule.

use bascule_tests::Outcome;
use bascule_tests::client::Client;
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::wait::WAIT_TIMEOUT;

use super::{ALL, keyed, number_of};

#[tokio::test(flavor = "multi_thread")]
async fn keys_become_groups_that_stay_locked_and_ordered_through_a_crash() -> Outcome {
    let mut daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    client.queued("all.fifo", ALL).await?;
    client.put_one(keyed("locked", 0)).await?;
    client.settled("", "all.fifo", WAIT_TIMEOUT).await?;
    let held = client.receive("all.fifo", Some(3_600)).await?;
    for number in 1..=30 {
        client.put(vec![keyed("locked", number), keyed("free", number)]).await?;
    }
    daemon.kill9()?;
    daemon.start_again()?;
    let client = Client::operator(&daemon).await?;
    let expect = async |group: &str| -> Outcome {
        let messages = client.drain_at_least("all.fifo", 30).await?;
        let found: Vec<_> = messages.iter().map(|it| (it.message_group_id.as_str(), number_of(&it.body))).collect();
        assert_eq!(found, (1..=30).map(|number| (group, Some(number))).collect::<Vec<_>>());
        assert!(messages.is_sorted_by(|a, b| a.sequence_number < b.sequence_number));
        Ok(())
    };
    expect("free").await?;
    client.delete("all.fifo", vec![held[0].receipt_handle.clone()]).await?;
    expect("locked").await?;
    daemon.end()
}
