//! Log targets of the greedy account write to more files than one node keeps open. Another account's lines do not wait.

use std::path::Path;

use anyhow::ensure;
use bascule_tests::Outcome;
use bascule_tests::client::{entry, target};

use super::resources::Rules;
use super::{DELIVERY_TIME, GREEDY, Greedy, OTHER, PAUSE, Turn, repeat, turn};

const FOLDER: &str = "log-targets";
const FILES: usize = 100;
/// The writes to each file. From the second on, the file may have been closed in between.
const ROUNDS: usize = 3;
/// The other account's lines, which last as long as those rounds.
const OTHER_LINES: usize = 8;

pub(super) fn setting(folder: &Path) -> String {
    format!("delivery.log_folder={}", folder.join(FOLDER).display())
}

pub(super) async fn play(greedy: &Greedy<'_>, rules: &mut Rules) -> Outcome<Turn> {
    let ([own, other], event) = (greedy.both(), |number: usize| entry(&format!("line-{number}"), "small", "{}"));
    let mut add = async |client, account: &str, number| {
        let arn = format!("arn:aws:logs:us-east-1:{account}:log-group:lines-{number}");
        rules.add(client, "", &event(number).source, vec![target("t", &arn)]).await
    };
    for number in 0..FILES {
        add(own, GREEDY, number).await?;
    }
    let others_rule = add(other, OTHER, FILES).await?;
    let take_all = repeat(ROUNDS * FILES, PAUSE, async |number| own.put_one(event(number % FILES)).await.map(drop));
    let write = repeat(OTHER_LINES, DELIVERY_TIME, async |_| {
        other.put_one(event(FILES)).await?;
        other.settled("", &others_rule, DELIVERY_TIME).await.map(drop)
    });
    let played =
        turn("the files of log targets", Box::pin(async { tokio::try_join!(take_all, write).map(drop) })).await?;
    let files = std::fs::read_dir(greedy.world.cluster.folder.path().join(FOLDER))?.count();
    ensure!(files == FILES + 1, "{files} files were written");
    Ok(played)
}
