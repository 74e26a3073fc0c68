//! Parses `delivery.lend_aws_credentials`, whose entries are `ACCOUNT` or `ACCOUNT role=ARN`.

use std::collections::BTreeMap;

use bascule_model::arn::Arn;
use bascule_model::name::AccountId;

/// The accounts that may use the node's AWS credentials, each with the role that the node assumes for it, if any.
pub type Borrowers = BTreeMap<AccountId, Option<String>>;

/// Parses the entries.
///
/// # Errors
/// Names the first word that is wrong, or an account with two different entries.
pub fn parse(entries: &[String]) -> Result<Borrowers, String> {
    let mut all = Borrowers::new();
    for entry in entries {
        let (number, rest) = entry.trim().split_once(char::is_whitespace).unwrap_or((entry.trim(), ""));
        let account = AccountId::parse(number).map_err(|_| format!("`{number}` is not a 12-digit account number"))?;
        let role = Some(rest.trim()).filter(|rest| !rest.is_empty()).map(role).transpose()?;
        if *all.entry(account).or_insert_with(|| role.clone()) != role {
            return Err(format!("account {account} has two different entries"));
        }
    }
    Ok(all)
}

fn role(text: &str) -> Result<String, String> {
    let is_role =
        |arn: Arn| arn.account().is_some() && arn.resource_of("iam", "role").is_some_and(|name| !name.is_empty());
    let arn = text
        .strip_prefix("role=")
        .filter(|arn| !arn.contains([' ', '\t', '*']) && Arn::parse("role", arn).is_ok_and(is_role));
    arn.map(str::to_owned).ok_or_else(|| format!("`{text}` is not `role=arn:aws:iam::ACCOUNT:role/NAME`"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mistyped_role_never_lends_the_nodes_own() {
        let arn = "arn:aws:iam::444455556666:role/shop";
        let of_account = |rests: &[&str]| {
            let entries: Vec<_> =
                rests.iter().map(|rest| format!("111122223333{}", rest.replace("ARN", arn))).collect();
            parse(&entries).map(|all| Vec::from_iter(all.into_values()))
        };
        assert_eq!(of_account(&["", " "]), Ok(vec![None]));
        assert_eq!(of_account(&["  role=ARN "]), Ok(vec![Some(arn.to_owned())]));
        assert!(of_account(&[" role=ARN", ""]).is_err());
        for rest in [
            "4",
            " ARN",
            " roles=ARN",
            " role=",
            " role=shop",
            " role=ARN*",
            " role=ARN role=ARN",
            " role=arn:aws:iam::444455556666:user/a",
        ] {
            assert!(of_account(&[rest]).is_err(), "{rest}");
        }
    }
}
