//! Makes the scheduled backups, while this node leads the control group.
//!
//! In: the timetable, and the stored state of the last backup.
//! Out: backups at the location; that state.
//! Never: a backup that counts as verified before it was read back, or one without a majority.

mod old_keys;
mod replacement;
mod run;
pub mod state;

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use bascule_backups::store::Store;
use bascule_backups::unlisted::Unlisted;
use bascule_model::ambient::TaskKind;
use bascule_statemachine::ports::propose::Propose;

use crate::config::Settings;
use crate::maintenance::backup::create::BackupService;
use crate::process::error::Error;
use crate::process::runtimes::Runtimes;
use crate::process::service_handle::ServiceHandle;
use crate::services::backup_location;
use replacement::Replacement;
use run::Run;
use state::ScheduleState;

/// How often the timetable and the leadership are checked.
const POLL: Duration = Duration::from_millis(500);

/// Starts the task, which does nothing without `backup.location`.
///
/// # Errors
/// Fails if the location cannot be opened.
pub fn start(settings: &Settings, service: &BackupService, runtimes: &Runtimes) -> Result<ServiceHandle, Error> {
    let open = |state: &Arc<ScheduleState>| {
        let store = backup_location::open(&state.location, settings, &service.env.clock, runtimes.tasks())?;
        let store = Arc::clone(state.store.get_or_init(|| Arc::new(store)));
        Ok::<_, Error>((service.clone(), Arc::clone(state), store))
    };
    let opened = service.schedule.as_ref().map(open).transpose()?;
    Ok(ServiceHandle::start(&*runtimes.tasks(), TaskKind::Maintenance, |mut stop: watch::Receiver<bool>| async move {
        let Some((service, state, store)) = opened else { return };
        tokio::select! {
            () = Box::pin(follow_timetable(&service, &state, &store)) => {}
            _ = stop.wait_for(|stop| *stop) => {}
        }
    }))
}

async fn follow_timetable(service: &BackupService, state: &ScheduleState, store: &Store) {
    let (groups, mut unlisted, mut last_term) = (&service.groups, Unlisted::default(), 0);
    let mut replacement = Replacement::default();
    loop {
        tokio::time::sleep(POLL).await;
        let Some(term) = groups.control_term() else { continue };
        if !state.is_due(replacement.unfit) {
            Box::pin(replacement.look(state, store, service.env.clock.boot())).await;
            continue;
        }
        let started = service.env.clock.wall();
        // The view of a new leader may lack the last backup of the one before.
        if !state.catch_up(&*service.leaders).await || !state.is_due(replacement.unfit) {
            continue;
        }
        let deposed = async {
            while groups.control_term() == Some(term) {
                tokio::time::sleep(POLL).await;
            }
        };
        if std::mem::replace(&mut last_term, term) != term {
            // Another leader may have begun to delete them.
            unlisted = Unlisted::default();
        }
        let run = Run { service, state, store, unlisted: &unlisted, term, started };
        tokio::select! {
            () = run.back_up() => {}
            () = deposed => tracing::info!("this node no longer leads, so the next leader makes the scheduled backup"),
        }
    }
}
