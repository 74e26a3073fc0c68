//! Registries, their schemas, and the versions of one schema.

use maud::{Html, html};

use bascule_api::status::Refusal;
use bascule_api::v1::{DescribeSchemaRequest, ListRegistriesRequest, ListSchemaVersionsRequest, ListSchemasRequest};

use crate::html::layout::Page;
use crate::html::{format, forms, parts};
use crate::limits::PAGE_ROWS;
use crate::params::{invalid, url};
use crate::visit::Visit;

pub(super) async fn list(visit: &Visit<'_>) -> Result<Page, Refusal> {
    let registry = visit.param("registry");
    if registry.is_empty() {
        return Ok(Page::new("Schemas", registries(visit).await));
    }
    let (name_prefix, page_token) = (visit.param("prefix"), visit.page_token());
    let search = html! {
        input type="hidden" name="registry" value=(registry);
        (forms::line("Name starts with", "prefix", &name_prefix, ""))
    };
    let registry_name = registry.clone();
    let request =
        ListSchemasRequest { registry_name, name_prefix, page_size: PAGE_ROWS, page_token, allow_stale: false };
    let response = visit.call(request).await?;
    let rows = response.schemas.iter().map(|it| {
        html! {
            td {
                a href=(url("/schema", &[("registry", &registry), ("schema", &it.name)])) { (it.name) }
                p.muted { (it.description) }
            }
            td { (it.source) }
            td { (it.detail_type) }
            td.number { (it.version_count) }
            td { (parts::time(it.last_modified_time.as_ref())) }
        }
    });
    let body = html! {
        (forms::filter(visit, "Search", &search))
        (parts::table(&["Schema", "Source", "Detail type", "#Versions", "Changed"], rows, "No schema was found."))
        (visit.pager(&response.next_page_token))
    };
    Ok(Page::new(format!("Registry `{registry}`"), body).below("Schemas", "/schemas".to_owned()))
}

async fn registries(visit: &Visit<'_>) -> Html {
    let request = ListRegistriesRequest { page_size: PAGE_ROWS, page_token: visit.page_token(), ..Default::default() };
    parts::section("Registries", visit.call(request).await, |response| {
        let rows = response.registries.iter().map(|it| {
            html! {
                td { a href=(url("/schemas", &[("registry", &it.name)])) { (it.name) } }
                td { (it.description) }
                td.number { (format::count(it.schema_count.into())) }
            }
        });
        let empty = "There are no registries. `bascule discoverer create` infers schemas from the events on a bus.";
        html! {
            (parts::table(&["Registry", "Description", "#Schemas"], rows, empty))
            (visit.pager(&response.next_page_token))
        }
    })
}

pub(super) async fn one(visit: &Visit<'_>) -> Result<Page, Refusal> {
    let (registry, name, version) = (visit.param("registry"), visit.param("schema"), visit.param("version"));
    let not_a_number = |_| invalid(format!("The version `{version:.20}` is not a number."));
    let schema_version = if version.is_empty() { 0 } else { version.parse().map_err(not_a_number)? };
    let (registry_name, page_token) = (registry.clone(), visit.page_token());
    let describe = DescribeSchemaRequest {
        registry_name: registry.clone(),
        name: name.clone(),
        schema_version,
        allow_stale: false,
    };
    let list = ListSchemaVersionsRequest { registry_name, name: name.clone(), page_token, ..Default::default() };
    let (schema, versions) = tokio::join!(visit.call(describe), visit.call(list));
    let schema = schema?.schema.unwrap_or_default();
    let body = html! {
        (parts::facts(&[
            ("Version", html! { (schema.schema_version) }),
            ("Description", parts::text(&schema.description)),
            ("Source", parts::text(&schema.source)),
            ("Detail type", parts::text(&schema.detail_type)),
            ("Compatibility", parts::text(&format::words(schema.compatibility()))),
        ]))
        (parts::json(&schema.content))
        (parts::section("Versions", versions, |response| {
            let rows = response.schema_versions.iter().map(|it| html! {
                td {
                    a href=(visit.url_with("version", &it.schema_version.to_string())) {
                        "Version " (it.schema_version)
                    }
                }
                td { (parts::time(it.creation_time.as_ref())) }
            });
            html! { (parts::table(&["Version", "Created"], rows, "None.")) (visit.pager(&response.next_page_token)) }
        }))
    };
    let page = Page::new(format!("Schema `{name}`"), body).below("Schemas", "/schemas".to_owned());
    Ok(page.below(&registry, url("/schemas", &[("registry", &registry)])))
}
