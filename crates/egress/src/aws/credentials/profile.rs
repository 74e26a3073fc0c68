//! Reads credentials from a file in the format of `~/.aws/credentials`.

use bascule_model::connection::Secret;

use crate::aws::credentials::Credentials;

impl Credentials {
    /// Reads one profile. Returns `None` if it lacks the key's id or secret.
    #[must_use]
    pub fn of_profile(text: &str, profile: &str) -> Option<Self> {
        let heading = format!("[{profile}]");
        let find = |wanted: &str| {
            let section = text.lines().map(str::trim).skip_while(|line| *line != heading).skip(1);
            let mut pairs = section.take_while(|line| !line.starts_with('[')).filter_map(|line| line.split_once('='));
            let (_, value) = pairs.find(|(name, _)| name.trim().eq_ignore_ascii_case(wanted))?;
            Some(value.trim().to_owned()).filter(|value| !value.is_empty())
        };
        Some(Self {
            key_id: find("aws_access_key_id")?,
            secret: Secret::new(find("aws_secret_access_key")?),
            session_token: find("aws_session_token").map(Secret::new),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_named_profile_is_read() {
        let text = "[a]\r\naws_access_key_id=A\r\n[b]\r\n# note\r\naws_access_key_id = B\r\nAWS_SECRET_ACCESS_KEY = s==\r\n[c]\r\naws_session_token=t";
        let found = Credentials::of_profile(text, "b").unwrap();
        assert_eq!((found.key_id.as_str(), found.secret.reveal(), found.session_token.is_some()), ("B", "s==", false));
        assert!(Credentials::of_profile(text, "a").is_none() && Credentials::of_profile(text, "default").is_none());
    }
}
