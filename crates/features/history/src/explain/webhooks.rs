//! Says what to do about a failed call of an API destination, with the names of what must change.

use bascule_model::arn::Arn;
use bascule_model::name::AccountId;
use bascule_statemachine::codec::shard::Attempt;
use bascule_targets::code::DeadLetterCode;
use bascule_view::View;

/// Returns `None` for another kind of target, for a destination that `account` does not own, and if the usual advice fits.
pub(super) fn advice(view: &View, account: AccountId, target: &Arn, attempt: &Attempt) -> Option<String> {
    let destination = view.destination_of(target).filter(|_| target.account() == Some(account))?;
    let (connection, _) = destination.referred("connection")?;
    Some(of_attempt(attempt)?.replace("{destination}", &destination.name).replace("{connection}", connection))
}

fn of_attempt(attempt: &Attempt) -> Option<&'static str> {
    Some(match (attempt.http_status, DeadLetterCode::parse(&attempt.code)?) {
        (300..=399, _) => {
            "If you trust the new address, set it with `bascule destination update {destination} --endpoint URL`."
        }
        (401 | 403 | 407, _) => {
            "The endpoint refused the login of the connection `{connection}`. Replace it with `bascule connection update \
             {connection}`, or grant it the right at the endpoint."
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
            "Let the endpoint answer sooner, or give a rule's target a higher `--call-timeout-ms`. The endpoint may \
             already have the event."
        }
        // Without a status, only the request for a token fails with this code.
        (_, DeadLetterCode::SdkClientError) => {
            "Correct the OAuth client id, secret or URL of the connection with `bascule connection update {connection}`."
        }
        (_, DeadLetterCode::ConnectionFailure) => {
            "Fix the service, or its URL with `bascule destination update {destination} --endpoint URL`; a port with TLS \
             needs `https://`. To change TLS settings, repeat the login: `bascule connection update {connection} \
             --no-login --tls-ca-file FILE`."
        }
        _ => return None,
    })
}
