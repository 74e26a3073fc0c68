# The worker has a certificate, and may do only its own job.
Users:
- UserName: packer
  Identities: ['dns:packer.shop.example']
  InlinePolicies:
  - PolicyName: pack-orders
    PolicyDocument:
      Version: '2012-10-17'
      Statement:
      - Effect: Allow
        Action: ['sqs:ReceiveMessage', 'sqs:ChangeMessageVisibility', 'sqs:DeleteMessage']
        Resource: arn:aws:sqs:us-east-1:000000000000:packing
      - Effect: Allow
        Action: events:PutEvents
        Resource: arn:aws:events:us-east-1:000000000000:event-bus/shop
        Condition: {StringEquals: {'events:source': shop.packer, 'events:detail-type': Parcel}}

# The pipe and each target have a role that nothing else can use.
Roles:
- RoleName: publish-orders
  AssumeRolePolicyDocument:
    Version: '2012-10-17'
    Statement:
    - Effect: Allow
      Principal: {Service: pipes.amazonaws.com}
      Action: sts:AssumeRole
      Condition: {ArnEquals: {'aws:SourceArn': 'arn:aws:pipes:us-east-1:000000000000:pipe/orders'}}
  InlinePolicies:
  - PolicyName: read-and-put
    PolicyDocument:
      Version: '2012-10-17'
      Statement:
      - Effect: Allow
        Action: bascule:UseConnection
        Resource: arn:aws:events:us-east-1:000000000000:connection/database
      - Effect: Allow
        Action: events:PutEvents
        Resource: arn:aws:events:us-east-1:000000000000:event-bus/shop
        Condition: {StringEquals: {'events:source': shop.checkout, 'events:detail-type': Order}}
- RoleName: fill-packing
  AssumeRolePolicyDocument:
    Version: '2012-10-17'
    Statement:
    - Effect: Allow
      Principal: {Service: events.amazonaws.com}
      Action: sts:AssumeRole
      Condition: {ArnEquals: {'aws:SourceArn': 'arn:aws:events:us-east-1:000000000000:rule/shop/pack-paid-orders'}}
  InlinePolicies:
  - PolicyName: send
    PolicyDocument:
      Version: '2012-10-17'
      Statement:
      - Effect: Allow
        Action: sqs:SendMessage
        Resource: arn:aws:sqs:us-east-1:000000000000:packing
- RoleName: call-carrier
  AssumeRolePolicyDocument:
    Version: '2012-10-17'
    Statement:
    - Effect: Allow
      Principal: {Service: events.amazonaws.com}
      Action: sts:AssumeRole
      Condition: {ArnEquals: {'aws:SourceArn': 'arn:aws:events:us-east-1:000000000000:rule/shop/ship-parcels'}}
  InlinePolicies:
  - PolicyName: call
    PolicyDocument:
      Version: '2012-10-17'
      Statement:
      - Effect: Allow
        Action: events:InvokeApiDestination
        Resource: arn:aws:events:us-east-1:000000000000:api-destination/carrier
