//! The mock cluster's archives.

use bascule_api::v1::archives_server::Archives;

use super::*;

fn archive(name: impl Into<String>) -> Archive {
    Archive { name: name.into(), state: ArchiveState::Enabled.into(), event_count: Some(2), ..Default::default() }
}

answers! { Archives:
    create_archive(CreateArchiveRequest) -> CreateArchiveResponse = |it| with!(CreateArchiveResponse archive: Some(archive(it.name)));
    describe_archive(DescribeArchiveRequest) -> DescribeArchiveResponse = |it| with!(DescribeArchiveResponse archive: Some(archive(it.name)));
    update_archive(UpdateArchiveRequest) -> UpdateArchiveResponse = |it| with!(UpdateArchiveResponse archive: Some(archive(it.name)));
    delete_archive(DeleteArchiveRequest) -> DeleteArchiveResponse = |it| gone("archive", &it.name, DeleteArchiveResponse::default());
    list_archives(ListArchivesRequest) -> ListArchivesResponse = |it| {
        let (archives, next_page_token) = if it.event_bus_arn == "orders" { page(&it.page_token, archive) } else { Default::default() };
        Ok(ListArchivesResponse { archives, next_page_token })
    };
    read_archive(ReadArchiveRequest) -> ReadArchiveResponse = |it| {
        let event = |id: &'static str| ArchivedEvent { event_id: id.into(), event: format!(r#"{{"id":"{id}"}}"#), archived_time: None };
        let (events, next_page_token) = page(&it.page_token, event);
        Ok(ReadArchiveResponse { events, next_page_token, ..Default::default() })
    };
}
