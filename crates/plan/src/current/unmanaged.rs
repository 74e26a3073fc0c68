//! Reads the pipes and schedules that a prune leaves alone, because it must also keep what they use.
//!
//! The cluster refuses to delete what other resources refer to, but only warns about what these two use.

use std::collections::BTreeSet;

use bascule_api::fields::Fields;
use bascule_api::reasons::Reason;
use bascule_api::v1::{ListSchedulesRequest, Schedule};
use bascule_cli_io::client::{ApiClient, all_pages};
use bascule_cli_io::error::Error;
use bascule_cli_io::limits::PAGE_MAX_COUNT;

use crate::catalog::pipes::PIPE;
use crate::catalog::schedules::{GROUP, SCHEDULE};
use crate::current::generic;
use crate::current::sections::is_unknown_operation;
use crate::generic::{Definition, Definitions};

/// A group can have millions of one-time schedules. Those of one program, such as reminders, share their role and target.
const SAMPLE_LIMIT_SCHEDULES: usize = 5;

/// Returns them, as far as the caller may read them.
///
/// # Errors
/// Fails if a call fails for another reason than a denial or a deletion.
pub async fn read(client: &ApiClient, folder: &Definitions) -> Result<Vec<Definition>, Error> {
    let mut all = Vec::new();
    if folder.count(&PIPE) == 0 {
        all.extend(or_nothing(generic::list(&PIPE, client, None).await)?);
    }
    for group in or_nothing(GROUP.operations.list.list(client, &GROUP.key("", ""), false).await)? {
        let name = group.text("name");
        let is_kept = folder.count(&GROUP) == 0
            || GROUP.is_automatic(&group)
            || folder.named(GROUP.title, &name).is_some()
            || folder.of(&SCHEDULE).any(|it| it.parent().is_some_and(|(_, parent)| parent == name));
        if !is_kept {
            continue;
        }
        for listed in or_nothing(schedules(client, &name, folder.count(&SCHEDULE) == 0).await)? {
            let shown = or_nothing(generic::describe(&SCHEDULE, &Fields::of(&listed), client).await.map(Some))?;
            let pending = shown.filter(|shown| !(SCHEDULE.has_ended)(shown));
            let it = pending.map(|shown| Definition::new(&SCHEDULE, SCHEDULE.operations.create.request(&shown), None));
            all.extend(it.filter(|it| folder.find(it).is_none()));
        }
    }
    Ok(all)
}

/// Lists the first one-time schedules of a group, and if asked all its recurring ones.
async fn schedules(client: &ApiClient, group: &str, with_recurring: bool) -> Result<Vec<Schedule>, Error> {
    let page = |recurring_only, page_token| {
        let (group_name, page_size) = (group.to_owned(), PAGE_MAX_COUNT);
        let page = client.read(ListSchedulesRequest {
            group_name,
            recurring_only,
            page_size,
            page_token,
            ..Default::default()
        });
        async move { page.await.map(|page| (page.schedules, page.next_page_token)) }
    };
    let recurring = all_pages(|token| page(true, token)).await?;
    let names: BTreeSet<&str> = recurring.iter().map(|it| it.name.as_str()).collect();
    let (mut found, mut token) = (Vec::new(), String::new());
    loop {
        let (listed, next) = page(false, token).await?;
        found.extend(listed.into_iter().filter(|it| !names.contains(it.name.as_str())));
        if found.len() >= SAMPLE_LIMIT_SCHEDULES || next.is_empty() {
            break;
        }
        token = next;
    }
    found.truncate(SAMPLE_LIMIT_SCHEDULES);
    found.extend(if with_recurring { recurring } else { Vec::new() });
    Ok(found)
}

/// A prune must work without the right to read pipes and schedules, and on a cluster that has none. A schedule can also
/// delete itself after it was listed.
fn or_nothing<T: Default>(read: Result<T, Error>) -> Result<T, Error> {
    match read {
        Err(error) if matches!(error.reason(), Some(Reason::AccessDenied | Reason::ResourceNotFound)) => {
            Ok(T::default())
        }
        Err(error) if is_unknown_operation(&error) => Ok(T::default()),
        read => read,
    }
}
