//! Says what to do about a failed call of an API destination, with the names of what must change.

use bascule_model::arn::Arn;
use bascule_model::name::AccountId;
use bascule_statemachine::codec::control::AuthKind;
use bascule_statemachine::codec::shard::Attempt;
use bascule_targets::code::DeadLetterCode;
use bascule_view::View;

/// Returns `None` for another kind of target, for a destination that `account` does not own, and if the usual advice fits.
pub(super) fn advice(view: &View, account: AccountId, target: &Arn, attempt: &Attempt) -> Option<String> {
    let destination = view.destination_of(target).filter(|_| target.account() == Some(account))?;
    let (connection, uid) = destination.referred("connection")?;
    let login = view.connection_by_uid(uid).and_then(|it| it.auth.as_ref());
    let signs = login.is_some_and(|it| it.kind() == AuthKind::Signing);
    Some(of_attempt(attempt, signs)?.replace("{destination}", &destination.name).replace("{connection}", connection))
}

fn of_attempt(attempt: &Attempt, signs: bool) -> Option<&'static str> {
    Some(match (attempt.http_status, DeadLetterCode::parse(&attempt.code)?) {
        (300..=399, _) => {
            "If you trust the new address, set its full URL with `bascule destination update {destination} \
             --endpoint URL`."
        }
        (401 | 403, _) if signs => {
            "The connection `{connection}` signs its requests, so the endpoint probably has another signing secret. \
             Correct it there, or here with `bascule connection update {connection} --signing-secret-file FILE`."
        }
        (401 | 403 | 407, _) => {
            "The connection `{connection}` has no login, or one that the endpoint refuses. Set one, such as with `bascule \
             connection update {connection} --token-file FILE`, or grant it the right at the endpoint."
        }
        (404 | 405 | 410, _) => {
            "Check the URL and the method, and correct them with `bascule destination update {destination} --endpoint \
             URL --method METHOD`."
        }
        (429, _) => "Wait, or send less with `bascule destination update {destination} --rate-limit-per-second COUNT`.",
        (400..=499, _) => {
            "Change the endpoint, or what the target sends. The endpoint's reply or log says what it expects."
        }
        (500.., _) => "Look for the cause in the endpoint's own log.",
        (_, DeadLetterCode::Timeout) => {
            "Let the endpoint answer sooner, or repeat a rule's `bascule target put` with a higher \
             `--call-timeout-ms`, and with `--arn destination/{destination}` in place of any `--url`. The endpoint \
             may already have the event."
        }
        // Without a status, only the request for a token fails with this code.
        (_, DeadLetterCode::SdkClientError) => {
            "Correct the OAuth login with `bascule connection update {connection} --oauth-client-id ID \
             --oauth-client-secret-file FILE --oauth-endpoint URL`."
        }
        (_, DeadLetterCode::ConnectionFailure) => {
            "Start the service, or correct the scheme, host or port with `bascule destination update {destination} \
             --endpoint URL`. If the error is about a certificate, run `bascule connection update {connection} \
             --tls-ca-file FILE --tls-server-name NAME --no-login`, with its login, if any, in place of `--no-login`. \
             That replaces its login and all its TLS settings."
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refused_signed_request_gets_no_advice_to_replace_the_signing() {
        let attempt = Attempt { http_status: 401, code: "ERROR_FROM_TARGET".into(), ..Attempt::default() };
        for (signs, expected, other) in
            [(true, "--signing-secret-file", "--token-file"), (false, "--token-file", "signing")]
        {
            let advice = of_attempt(&attempt, signs).unwrap();
            assert!(advice.contains(expected) && !advice.contains(other), "{advice}");
        }
    }
}
