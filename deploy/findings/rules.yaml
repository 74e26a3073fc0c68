# Each rule is optional: delete those that you do not want, or add `State: DISABLED`.
# A forwarded or replayed finding keeps its source, so the responses also test `account`, `region` and `replay-name`.
EventBus:
  Name: default
  ReferenceOnly: true
  Rules:
  - Name: findings-all
    Description: Keeps every finding for a person to read.
    EventPattern:
      source: [bascule.security, bascule.findings]
      account: ['000000000000']
    Targets:
    - {Id: queue, Arn: 'arn:aws:sqs:us-east-1:000000000000:findings'}
  - Name: findings-denied-key
    Description: Deactivates an access key whose calls keep being denied.
    EventPattern:
      source: [bascule.security]
      account: ['000000000000']
      region: [us-east-1]
      replay-name: [{exists: false}]
      detail:
        type: [RepeatedDenials]
        accessKeyId: [{exists: true}]
    Targets:
    - Id: respond
      Arn: 'arn:aws:bascule:us-east-1:000000000000:target/response/deactivate-access-key'
      RoleArn: 'arn:aws:iam::000000000000:role/findings-access-keys'
      RetryPolicy: {MaximumEventAgeInSeconds: 3600}
  - Name: findings-imported-key
    Description: Deactivates an access key that a serious imported finding names.
    EventPattern:
      source: [bascule.findings]
      account: ['000000000000']
      region: [us-east-1]
      replay-name: [{exists: false}]
      detail:
        severity: [HIGH, CRITICAL]
        status: [ACTIVE]
        accessKeyId: [{exists: true}]
    Targets:
    - Id: respond
      Arn: 'arn:aws:bascule:us-east-1:000000000000:target/response/deactivate-access-key'
      RoleArn: 'arn:aws:iam::000000000000:role/findings-access-keys'
      RetryPolicy: {MaximumEventAgeInSeconds: 3600}
  - Name: findings-imported-webhook-source
    Description: Pauses a webhook source that a serious imported finding names.
    EventPattern:
      source: [bascule.findings]
      account: ['000000000000']
      region: [us-east-1]
      replay-name: [{exists: false}]
      detail:
        severity: [HIGH, CRITICAL]
        status: [ACTIVE]
        resources: [{prefix: 'arn:aws:events:us-east-1:000000000000:webhook-source/'}]
    Targets:
    - Id: respond
      Arn: 'arn:aws:bascule:us-east-1:000000000000:target/response/pause-webhook-source'
      RoleArn: 'arn:aws:iam::000000000000:role/findings-webhook-sources'
      RetryPolicy: {MaximumEventAgeInSeconds: 3600}
  - Name: findings-imported-event-source
    Description: Deactivates a partner's event source that a serious imported finding names.
    EventPattern:
      source: [bascule.findings]
      account: ['000000000000']
      region: [us-east-1]
      replay-name: [{exists: false}]
      detail:
        severity: [HIGH, CRITICAL]
        status: [ACTIVE]
        resources: [{prefix: 'arn:aws:events:us-east-1::event-source/'}]
    Targets:
    - Id: respond
      Arn: 'arn:aws:bascule:us-east-1:000000000000:target/response/deactivate-event-source'
      RoleArn: 'arn:aws:iam::000000000000:role/findings-event-sources'
      RetryPolicy: {MaximumEventAgeInSeconds: 3600}
