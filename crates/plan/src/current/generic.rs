//! Reads the resources of a generic type from the cluster.

use std::collections::{BTreeMap, BTreeSet};

use bascule_api::fields::Fields;
use bascule_api::reasons::Reason;
use bascule_cli_io::client::ApiClient;
use bascule_cli_io::error::Error;

use crate::current::tags;
use crate::generic::{Definition, Definitions};
use crate::resource_type::ResourceType;
use crate::secret::unused_variable;

/// Lists the resources of a type. Those that the cluster creates by itself count only if the folder defines them.
///
/// # Errors
/// Fails if an API call fails.
pub async fn list(
    kind: &'static ResourceType,
    client: &ApiClient,
    folder: Option<&Definitions>,
) -> Result<Vec<Definition>, Error> {
    let parents = match kind.parent {
        Some((parent, _)) => {
            let all = parent.operations.list.list(client, &parent.key("", ""), false).await?;
            all.iter().map(|it| it.text("name")).collect()
        }
        None => vec![String::new()],
    };
    let secrets: Vec<_> = kind.members().into_iter().filter(|it| it.is_secret && kind.is_required(it)).collect();
    let (mut all, mut variables) = (Vec::new(), BTreeSet::new());
    for parent in parents {
        let mut request = kind.list_filter.map_or_else(|| kind.operations.list.empty(), |filter| filter());
        request.take(&kind.key(&parent, ""));
        for listed in kind.operations.list.list(client, &request, false).await? {
            let is_in_folder = folder.is_some_and(|it| it.named(kind.title, &kind.name_in(&listed)).is_some());
            if kind.is_automatic(&listed) && !is_in_folder {
                continue;
            }
            let shown = if kind.needs_describe { describe(kind, &listed, client).await? } else { listed };
            if (kind.has_ended)(&shown) && !is_in_folder {
                continue;
            }
            let mut definition = Definition::new(kind, settings(kind, &shown, client).await?, None);
            for secret in &secrets {
                let label = format!("{}_{}_{}", kind.noun, definition.name, secret.field);
                definition.secrets.push((secret.name, unused_variable(&label, &mut variables)));
            }
            all.push(definition);
        }
    }
    if let Some(folder) = folder.filter(|_| kind.list_filter.is_some()) {
        add_unlisted(kind, folder, &mut all, client).await?;
    }
    Ok(all)
}

/// Reads the resources that the folder defines, but that the type's listing leaves out.
async fn add_unlisted(
    kind: &'static ResourceType,
    folder: &Definitions,
    all: &mut Vec<Definition>,
    client: &ApiClient,
) -> Result<(), Error> {
    let listed: BTreeSet<String> = all.iter().map(|it| it.name.clone()).collect();
    let unlisted: Vec<&str> = folder.of(kind).map(|it| it.name.as_str()).filter(|it| !listed.contains(*it)).collect();
    for name in unlisted {
        let (parent, name) = name.split_once('/').unwrap_or(("", name));
        match describe(kind, &kind.key(parent, name), client).await {
            // The plan reports an invalid name at its step.
            Err(error) if matches!(error.reason(), Some(Reason::ResourceNotFound | Reason::ValidationFailed)) => {}
            shown => all.push(Definition::new(kind, settings(kind, &shown?, client).await?, None)),
        }
    }
    Ok(())
}

/// Reads the resource that a message names.
///
/// # Errors
/// Fails if the API call fails.
pub async fn describe(kind: &ResourceType, naming: &Fields, client: &ApiClient) -> Result<Fields, Error> {
    let (describe, key) = (&kind.operations.describe, kind.key(&kind.parent_in(naming), &naming.text("name")));
    describe.resource(&describe.read(client, &key, false).await?)
}

/// Returns the request that would create a resource as it is shown, with its tags.
///
/// # Errors
/// Fails if the tags cannot be read.
pub async fn settings(kind: &ResourceType, shown: &Fields, client: &ApiClient) -> Result<Fields, Error> {
    let mut settings = kind.operations.create.request(shown);
    // Maps of different messages have different types, so the tags have not been copied.
    if shown.has("tags") {
        settings.set_texts("tags", &BTreeMap::from_iter(shown.texts("tags")));
    } else if settings.has("tags") {
        settings.set_texts("tags", &tags(client, shown.text("arn")).await?);
    }
    Ok(settings)
}
