//! Tests which changes count as weakening protection.

use super::*;
use crate::plan::{PlanOptions, plan};
use crate::tests::{home, parsed};

const LIVE: &str = "
EventBus:
  Name: b
  Description: one
  KmsKeyIdentifier: bus-key
  AuditFullEvents: true
  RegionOnly: true
  StoreUncompressed: true
  DeadLetterConfig: {Arn: 'SQS:bus-dead'}
  Policy:
    Statement:
    - {Effect: Allow, Principal: {AWS: '000000000002'}, Action: 'events:PutEvents', Resource: '*'}
    - {Effect: Deny, Principal: '*', Action: 'events:PutRule', Resource: '*'}
  Rules:
  - {Name: r, EventPattern: {source: [a]}, Targets: [{Id: t, Arn: 'SQS:q', RoleArn: 'IAM:role/r', DeadLetterConfig: {Arn: 'SQS:d'}}]}
Queues:
- {Name: q, KmsKeyIdentifier: queue-key, MessageRetentionPeriod: 600, Policy: ''}
Connections:
- {Name: c, KmsKeyIdentifier: own-key, AuthParameters: {SigningSecrets: [{Env: A}]}}
- Name: aws
  AuthParameters:
    Aws: {AccountId: '111122223333', Region: eu-west-1, Endpoint: 'https://aws', WebIdentity: {RoleArn: outside}}
- Name: broker
  AuthParameters:
    Token: {Env: T}
    Tls: {CaCertificates: '-----BEGIN CERTIFICATE-----AAAA-----END CERTIFICATE-----', ClientCertificate: own, ClientKey: {Env: K}}
ApiDestinations: [{Name: d, ConnectionArn: c, InvocationEndpoint: 'https://here/path', HttpMethod: PUT}]
Archives: [{ArchiveName: a, EventSourceArn: 'EVENTS:event-bus/b', RetentionDays: 30, KmsKeyIdentifier: archive-key}]
Validators: [{Name: v, EventBusArn: b, Source: '*', DetailType: '*', Mode: QUARANTINE}]
RegionLinks: [{Name: eu-west-1, Endpoints: ['eu1:6474'], Accounts: ['*'], Buses: [out], MaxEventAgeSeconds: 900}]
RegionAcceptances:
- {Name: eu-west-1, Accounts: ['444455556666'], Buses: [in, more], EventPattern: {source: [far]}, MaxEventsPerSecond: 50}
Policies:
- {PolicyName: deny, PolicyDocument: {Statement: {Effect: Deny, Action: 'sqs:PurgeQueue', Resource: '*'}}}
- {PolicyName: allow, PolicyDocument: {Statement: {Effect: Allow, Action: ['sqs:SendMessage', 'sqs:ListQueues'], Resource: '*'}}}
Roles:
- RoleName: r
  PermissionsBoundary: 'IAM:policy/allow'
  AttachedPolicyArns: ['IAM:policy/deny']
  AssumeRolePolicyDocument: {Statement: {Effect: Allow, Action: 'sts:AssumeRole', Principal: {Service: events.amazonaws.com}}}
Users:
- {UserName: u, Identities: ['dns:a'], AttachedPolicyArns: ['IAM:policy/allow']}
ControlPolicies:
- {Type: SERVICE_CONTROL_POLICY, Name: c, Content: {Version: '2012-10-17', Statement: {Effect: Deny, Action: 'events:DeleteRule', Resource: '*'}}}
OrganizationalUnits:
- {Name: strict, AttachedPolicyArns: ['arn:aws:organizations::000000000001:policy/<organization>/service_control_policy/c']}
- {Name: below, ParentId: '<unit:/strict>'}
Accounts:
- {Id: '000000000002', Name: shop, ParentId: '<unit:/strict/below>'}
";

#[test]
fn only_steps_that_weaken_protection_are_marked() {
    let public = "{Statement: {Effect: Allow, Principal: '*', Action: 'sqs:SendMessage', Resource: '*'}}";
    for (from, to, expected) in [
        ("Description: one", "Description: two", ""),
        ("KmsKeyIdentifier: bus-key", "", "removes its encryption key `bus-key`"),
        ("bus-key", "other", "replaces its encryption key `bus-key` with `other`"),
        ("bus-key", "'arn:aws:kms:us-east-1:000000000001:key/bus-key'", ""),
        ("KmsKeyIdentifier: queue-key,", "", "removes its encryption key"),
        ("KmsKeyIdentifier: own-key,", "", "removes its encryption key"),
        (", KmsKeyIdentifier: archive-key", "", "removes its encryption key"),
        ("Region: eu-west-1", "Region: eu-west-2", "another AWS account or region"),
        ("Region: eu-west-1", "Region: eu-west-1, Services: [sns]", ""),
        ("https://aws", "https://other", "another host, `other`"),
        ("https://aws", "http://aws", "without TLS"),
        ("WebIdentity: {RoleArn: outside}", "NodeCredentials: true", "the node's own AWS credentials"),
        ("RoleArn: outside", "RoleArn: outside, Audience: bank", "the audience `bank`"),
        ("Token: {Env: T}", "NoLogin: true", "removes its login"),
        ("AAAA", "BBBB", "trusts another CA"),
        (", ClientCertificate: own, ClientKey: {Env: K}", "", "removes its client certificate"),
        ("ClientCertificate: own", "ClientCertificate: renewed", ""),
        ("ClientCertificate: own", "ClientCertificate: own, ServerName: other", "another name, `other`"),
        ("AuditFullEvents: true", "", "stops recording"),
        ("RegionOnly: true", "", "leave the region"),
        ("StoreUncompressed: true", "", "compresses its events"),
        ("Description: one", "LogConfig: {Level: INFO, IncludeDetail: FULL}", "in plain text to a delivery log"),
        ("Description: one", "LogConfig: {Level: TRACE, Destinations: [OTLP]}", ""),
        ("DeadLetterConfig: {Arn: 'SQS:bus-dead'}", "", "removes its dead-letter queue"),
        (", DeadLetterConfig: {Arn: 'SQS:d'}", "", "removes its dead-letter queue"),
        (", RoleArn: 'IAM:role/r'", "", "removes its role"),
        ("Period: 600", "Period: 60", "from 600 to 60 seconds"),
        ("Period: 600", "Period: 6000", ""),
        ("RetentionDays: 30", "RetentionDays: 3", "to 3 days"),
        ("RetentionDays: 30,", "", ""),
        ("here/path", "there/path", "another host, `there`"),
        ("here/path", "here/other", ""),
        ("PUT}", "PUT}, {Name: e, ConnectionArn: c, InvocationEndpoint: 'https://here/e', HttpMethod: PUT}", ""),
        (
            "PUT}",
            "PUT}, {Name: e, ConnectionArn: 'EVENTS:connection/c', InvocationEndpoint: 'https://there', HttpMethod: PUT}",
            "credentials of connection `c` to another host, `there`",
        ),
        ("{AWS: '000000000002'}", "'*'", "its policy: the change allows new requests for events:PutEvents"),
        ("Action: 'events:PutRule'", "Action: 'events:DeleteRule'", "stops denying requests for events:PutRule"),
        ("Action: 'events:PutRule'", "Action: ['events:PutRule', 'events:DeleteRule']", ""),
        ("Policy: ''", &format!("Policy: {public}"), "allows new requests for sqs:SendMessage"),
        ("Queues:", &format!("Queues:\n- {{Name: new, Policy: {public}}}"), "its policy: "),
        ("Queues:", "Queues:\n- {Name: new}", ""),
        ("- {Name: q, ", "- {Name: renamed, ", "deletes its messages"),
        ("ArchiveName: a", "ArchiveName: renamed", "deletes its events"),
        ("'sqs:ListQueues'", "'sqs:DeleteQueue'", "allows new requests for sqs:DeleteQueue"),
        (", 'sqs:ListQueues'", "", ""),
        ("PermissionsBoundary: 'IAM:policy/allow'", "", "removes its permissions boundary"),
        ("['IAM:policy/deny']", "[]", "detaches"),
        ("['IAM:policy/deny']", "['IAM:policy/deny', 'IAM:policy/allow']", "attaches"),
        ("['IAM:policy/allow']", "['IAM:policy/deny']", ""),
        ("{Service: events.amazonaws.com}", "{AWS: '000000000002'}", "its trust policy: the change allows"),
        ("- RoleName: r", "- RoleName: renamed", ""),
        ("- RoleName: r", "- RoleName: r\n  MaxSessionDuration: 7200", "lengthens its sessions"),
        ("['dns:a']", "['dns:b']", "lets `dns:b` act as this user"),
        ("Action: 'events:DeleteRule'", "Action: 'events:PutRule'", "stops denying requests for events:DeleteRule"),
        ("{Name: strict, Attached", "{Name: strict}\n#", "detaches"),
        ("<unit:/strict/below>", "<unit:/strict>", ""),
        (", ParentId: '<unit:/strict/below>'", "", "moves it out of the unit `/strict`"),
    ] {
        check(from, to, expected);
    }
}

#[test]
fn less_validation_is_marked() {
    check("Mode: QUARANTINE", "Mode: REJECT", "");
    check("Mode: QUARANTINE", "Mode: WARN", "lets invalid events pass");
    check(
        "QUARANTINE}",
        "QUARANTINE}, {Name: w, EventBusArn: b, Source: s, DetailType: t, Mode: 'OFF'}",
        "invalid events",
    );
    check("Source: '*', DetailType", "Source: shop, DetailType", "no longer validates");
    check("{Name: v, ", "{Name: renamed, ", "stops its validation");
}

#[test]
fn new_and_wider_links_are_marked() {
    for (from, to, expected) in [
        ("[{Name: eu-west-1", "[{Name: eu-west-2", "lets events leave for region `eu-west-2`"),
        ("- {Name: eu-west-1", "- {Name: eu-west-2", "lets events come in from region `eu-west-2`"),
        ("'eu1:6474'", "eu1, eu2", "adds the endpoint `eu2:6474`"),
        ("['*']", "['000000000002']", ""),
        ("'444455556666'", "'*'", "allows every account"),
        ("Buses: [out], ", "", "allows every bus"),
        ("[in, more]", "[in]", ""),
        ("[in, more]", "[in, other]", "adds the bus `other`"),
        ("EventPattern: {source: [far]}, ", "", "removes its pattern"),
        ("[far]", "[far, near]", "changes its pattern"),
        ("Second: 50", "Second: 5", ""),
        ("Second: 50", "Second: 0", "lifts its limit of 50"),
        ("Seconds: 900", "Seconds: 90", "from 900 to 90 seconds"),
        (", MaxEventAgeSeconds: 900", "", ""),
    ] {
        check(from, to, expected);
    }
}

/// Plans the change of `from` to `to`, and checks what it weakens.
fn check(from: &str, to: &str, expected: &str) {
    assert_eq!(LIVE.matches(from).count(), 1, "{from}");
    let (live, wanted) = (parsed(LIVE), parsed(&LIVE.replace(from, to)));
    let steps = plan(&wanted, &live, PlanOptions { prune: true, renew_secrets: false }).unwrap().steps;
    let found: Vec<String> = steps.iter().flat_map(|step| of(step, &wanted, &live, Some(&home()))).collect();
    let is_right = found.join("; ").contains(expected) && found.is_empty() == expected.is_empty();
    assert!(is_right && !steps.is_empty(), "`{from}` to `{to}`: {found:?}");
}
