//! Generates small events and CloudTrail-style events from fixed seeds.

use crate::parcels::Dice;

const NAMES: [&str; 8] = [
    "RunInstances",
    "PutObject",
    "AssumeRole",
    "CreateBucket",
    "DeleteUser",
    "StartInstances",
    "GetObject",
    "UpdateStack",
];
const SOURCES: [&str; 4] = ["ec2.amazonaws.com", "s3.amazonaws.com", "iam.amazonaws.com", "sts.amazonaws.com"];

/// Generates `count` events of about 200 bytes.
pub fn small(count: usize) -> Vec<String> {
    let mut dice = Dice::new(200);
    let mut one = |at: usize| {
        format!(
            "{{\"source\":\"shop.orders\",\"detail-type\":\"order placed\",\"detail\":{{\"order\":\"o-{at:07}\",\"customer\":\"c-{:05}\",\
             \"total\":{}.{:02},\"currency\":\"EUR\",\"items\":[{{\"sku\":\"s-{:04}\",\"count\":{}}}],\"express\":{}}}}}",
            dice.roll(40_000),
            dice.roll(900),
            dice.roll(100),
            dice.roll(5_000),
            1 + dice.roll(9),
            dice.roll(4) == 0,
        )
    };
    (0..count).map(&mut one).collect()
}

/// Generates `count` events of about 1,400 bytes.
pub fn trails(count: usize) -> Vec<String> {
    let mut dice = Dice::new(1_400);
    (0..count).map(|_| trail(&mut dice)).collect()
}

fn trail(dice: &mut Dice) -> String {
    let (account, key) = (100_000_000_000 + dice.roll(900_000_000), dice.roll(99_999_999));
    let (name, source) = (NAMES[dice.roll(NAMES.len())], SOURCES[dice.roll(SOURCES.len())]);
    let time = format!("2026-11-{:02}T{:02}:{:02}:09Z", 1 + dice.roll(28), dice.roll(24), dice.roll(60));
    let id = format!("{:08x}-1c2d-4e5f-8a9b-{:012x}", dice.roll(1 << 32), dice.roll(1 << 48));
    let error = if dice.roll(8) == 0 { "\"AccessDenied\"" } else { "null" };
    format!(
        "{{\"version\":\"0\",\"id\":\"{id}\",\"detail-type\":\"AWS API Call via CloudTrail\",\"source\":\"aws.{}\",\"account\":\"{account}\",\
         \"time\":\"{time}\",\"region\":\"eu-central-1\",\"resources\":[],\"detail\":{{\"eventVersion\":\"1.09\",\"userIdentity\":{{\
         \"type\":\"AssumedRole\",\"principalId\":\"AROA{key:08}:deploy\",\"arn\":\"arn:aws:sts::{account}:assumed-role/deploy/{key}\",\
         \"accountId\":\"{account}\",\"accessKeyId\":\"ASIA{key:08}\",\"sessionContext\":{{\"sessionIssuer\":{{\"type\":\"Role\",\
         \"principalId\":\"AROA{key:08}\",\"arn\":\"arn:aws:iam::{account}:role/deploy\",\"accountId\":\"{account}\",\"userName\":\"deploy\"}},\
         \"webIdFederationData\":{{}},\"attributes\":{{\"creationDate\":\"{time}\",\"mfaAuthenticated\":\"false\"}}}}}},\
         \"eventTime\":\"{time}\",\"eventSource\":\"{source}\",\"eventName\":\"{name}\",\"awsRegion\":\"eu-central-1\",\
         \"sourceIPAddress\":\"10.{}.{}.{}\",\"userAgent\":\"aws-cli/2.17.1 Python/3.12.4 Linux/6.8 exe/x86_64\",\
         \"requestParameters\":{{\"name\":\"n-{key}\",\"count\":{},\"dryRun\":false}},\"responseElements\":null,\"errorCode\":{error},\
         \"requestID\":\"{id}\",\"eventID\":\"{id}\",\"readOnly\":false,\"eventType\":\"AwsApiCall\",\"managementEvent\":true,\
         \"recipientAccountId\":\"{account}\",\"eventCategory\":\"Management\"}}}}",
        source.split('.').next().unwrap_or_default(),
        dice.roll(256),
        dice.roll(256),
        dice.roll(256),
        dice.roll(20),
    )
}

/// Rules for the small events.
pub fn about_orders() -> Vec<String> {
    ["c-00001", "c-00002", "c-00003", "c-00004", "c-00005"]
        .map(|customer| format!("{{\"detail\":{{\"customer\":[\"{customer}\"],\"express\":[true]}}}}"))
        .to_vec()
}

/// Rules for the CloudTrail-style events.
pub fn about_trails() -> Vec<String> {
    NAMES[..5]
        .iter()
        .map(|name| {
            format!(
                "{{\"source\":[\"aws.ec2\",\"aws.s3\"],\"detail\":{{\"eventName\":[\"{name}\"],\"errorCode\":[\"AccessDenied\"]}}}}"
            )
        })
        .collect()
}
