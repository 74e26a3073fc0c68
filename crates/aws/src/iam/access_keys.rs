//! IAM operations on access keys. Without `UserName`, they apply to the caller.

use serde_json::{Value, json};

use bascule_api::iam::v1::{self, AccessKeyStatus};

use super::paging::{Paging, page};
use super::{Call, Output, render};
use crate::query::missing;

fn render_key(key: &v1::AccessKey) -> Value {
    json!({
        "UserName": key.user_name,
        "AccessKeyId": key.access_key_id,
        "Status": if key.status() == AccessKeyStatus::Active { "Active" } else { "Inactive" },
        "CreateDate": render::time(key.creation_time),
    })
}

pub(super) async fn create(mut call: Call<'_>) -> Output {
    let user_name = call.params.text_or_empty("UserName")?;
    let response = call.send(v1::CreateAccessKeyRequest { user_name, ..Default::default() }).await?;
    let mut key = render_key(&response.access_key.unwrap_or_default());
    key["SecretAccessKey"] = response.secret_access_key.as_ref().map(|secret| secret.value.as_str()).into();
    Ok(json!({ "AccessKey": key }))
}

pub(super) async fn list(mut call: Call<'_>) -> Output {
    let Paging { page_size, page_token } = Paging::take(&mut call.params)?;
    let user_name = call.params.text_or_empty("UserName")?;
    let response =
        call.send(v1::ListAccessKeysRequest { user_name, allow_stale: false, page_size, page_token }).await?;
    Ok(page("AccessKeyMetadata", response.access_keys.iter().map(render_key), &response.next_page_token))
}

pub(super) async fn update(mut call: Call<'_>) -> Output {
    let status = match call.params.choice("Status", &["Active", "Inactive"])? {
        Some("Active") => AccessKeyStatus::Active,
        Some(_) => AccessKeyStatus::Inactive,
        None => return Err(missing("Status")),
    };
    let request = v1::UpdateAccessKeyRequest {
        user_name: call.params.text_or_empty("UserName")?,
        access_key_id: call.params.required("AccessKeyId")?,
        status: status.into(),
        ..Default::default()
    };
    call.execute(request).await
}

pub(super) async fn delete(mut call: Call<'_>) -> Output {
    let user_name = call.params.text_or_empty("UserName")?;
    let access_key_id = call.params.required("AccessKeyId")?;
    call.execute(v1::DeleteAccessKeyRequest { user_name, access_key_id, ..Default::default() }).await
}
