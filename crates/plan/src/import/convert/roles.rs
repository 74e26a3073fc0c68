//! Converts the IAM roles that rules, schedules and pipes can use, and their policies.

use bascule_api::iam::v1::{InlinePolicy, Role};
use bascule_policy::DocumentKind;
use serde_json::json;

use crate::import::convert::{Converter, policies};
use crate::import::report::DifferenceKind;
use crate::import::resource::{Converted, Obstacle, Properties, ROLE, invalid, to_list, unsupported};

const AWS_MANAGED: &str = ":iam::aws:policy/";
const UNUSED: &str = "no imported role uses this policy";

/// Stands in for a managed policy that lost all its statements, since roles still refer to it.
const NO_PERMISSIONS: &str =
    r#"{"Statement":[{"Action":"sts:GetCallerIdentity","Effect":"Allow","Resource":"*"}],"Version":"2012-10-17"}"#;

pub(super) fn role(converter: &mut Converter<'_>, properties: &mut Properties) -> Converted<()> {
    let trust = properties.nested("AssumeRolePolicyDocument")?.unwrap_or_default().0;
    let trust = json!(trust);
    let text = trust.to_string();
    if !["events", "scheduler", "pipes"].iter().any(|service| text.contains(&format!("\"{service}.amazonaws.com\""))) {
        return unsupported("only roles that trust the service `events`, `scheduler` or `pipes` are imported");
    }
    let Some(trust) = policies::document(converter, DocumentKind::Trust, trust)? else {
        return unsupported("no statement of its trust policy is left");
    };
    let name = properties.required("RoleName")?;
    let mut role = properties.extract(&["Path", "Description", "MaxSessionDuration"]);
    role["RoleName"] = json!(name);
    role["AssumeRolePolicyDocument"] = json!(trust);
    role["PermissionsBoundary"] =
        json!(properties.optional("PermissionsBoundary")?.map(|arn| converter.dependency(&arn)).transpose()?);
    role["Tags"] = converter.tags(properties)?;
    let mut attached = Vec::new();
    for arn in properties.texts("ManagedPolicyArns")? {
        // Without one of AWS's denying policies the role would gain permissions, so the whole role is skipped then.
        if arn.contains(AWS_MANAGED) && !arn.contains("Deny") && !arn.contains("Quarantine") {
            converter
                .skip(format!("`{arn}` is managed by AWS; attach a policy with the permissions that the role needs"));
        } else {
            attached.push(converter.dependency(&arn)?);
        }
    }
    role["AttachedPolicyArns"] = json!(attached);
    let inline = to_list(properties.take("Policies"))?;
    converter.add(&json!({"Roles": [role]}))?;
    let put = |policy| put_inline(converter, std::slice::from_ref(&name), &mut Properties::new("Policies", policy)?);
    inline.into_iter().try_for_each(put).map_err(Obstacle::fatal)
}

fn imported<'a>(converter: &'a mut Converter<'_>) -> impl Iterator<Item = &'a mut Role> {
    converter.setup.roles.iter_mut().flat_map(|roles| roles.values_mut())
}

pub(super) fn inline_policy(converter: &mut Converter<'_>, properties: &mut Properties) -> Converted<()> {
    let roles = policies::holders(converter, properties, ["Roles", "RoleName"])?;
    if !imported(converter).any(|role| roles.contains(&role.role_name)) {
        return unsupported(UNUSED);
    }
    put_inline(converter, &roles, properties).map_err(Obstacle::fatal)
}

fn put_inline(converter: &mut Converter<'_>, roles: &[String], properties: &mut Properties) -> Converted<()> {
    let policy_name = properties.required("PolicyName")?;
    let Some(policy_document) =
        policies::document(converter, DocumentKind::Identity, properties.take("PolicyDocument"))?
    else {
        return Ok(());
    };
    let policy = InlinePolicy { policy_name, policy_document };
    for role in
        imported(converter).filter(|role| roles.contains(&role.role_name) && !role.inline_policies.contains(&policy))
    {
        if role.inline_policies.iter().any(|it| it.policy_name == policy.policy_name) {
            return invalid(format!("the role `{}` has two policies named `{}`", role.role_name, policy.policy_name));
        }
        role.inline_policies.push(policy.clone());
    }
    Ok(())
}

pub(super) fn managed_policy(converter: &mut Converter<'_>, properties: &mut Properties) -> Converted<()> {
    let name = properties.required("ManagedPolicyName").map_err(Obstacle::fatal)?;
    let path = properties.optional("Path").map_err(Obstacle::fatal)?.unwrap_or_else(|| "/".to_owned());
    let home = &converter.relocation.destination;
    let arn = format!("arn:{}:iam::{}:policy{path}{name}", home.partition(), home.account());
    let roles = policies::holders(converter, properties, ["Roles", "RoleName"])?;
    for role in imported(converter).filter(|role| roles.contains(&role.role_name)) {
        role.attached_policy_arns.push(arn.clone());
    }
    if !imported(converter).any(|role| role.attached_policy_arns.contains(&arn) || role.permissions_boundary == arn) {
        return unsupported(UNUSED);
    }
    if !properties.0.contains_key("PolicyDocument") {
        return invalid(
            "its document is missing; add the output of `aws iam get-policy-version` for the default version",
        );
    }
    let document = policies::document(converter, DocumentKind::Identity, properties.take("PolicyDocument"))?;
    let policy = json!({
        "PolicyName": name,
        "Path": path,
        "Description": properties.take("Description"),
        "PolicyDocument": document.as_deref().unwrap_or(NO_PERMISSIONS),
    });
    converter.add(&json!({"Policies": [policy]})).map_err(Obstacle::fatal)
}

/// `aws iam get-role` and `list-roles` do not show policies, which is easy to miss.
pub(super) fn note_roles_without_policies(converter: &mut Converter<'_>) {
    for (name, role) in converter.setup.roles.iter().flatten() {
        if role.inline_policies.is_empty()
            && role.attached_policy_arns.is_empty()
            && let Some(origin) = converter.defined.get(&(ROLE.to_owned(), name.clone()))
        {
            let message = "the role has no policies, so deliveries that need them will wait; add its policies";
            converter.report.add(DifferenceKind::Note, origin, name, message);
        }
    }
}
