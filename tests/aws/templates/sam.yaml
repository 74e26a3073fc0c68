AWSTemplateFormatVersion: 2010-09-09
Transform: AWS::Serverless-2016-10-31
Parameters:
  Stage: {Type: String, AllowedValues: [dev, prod]}
  Countries: {Type: CommaDelimitedList, Default: "NO, SE"}
  ClientSecret: {Type: String, NoEcho: true, Default: hunter2}
Mappings:
  Stages:
    dev: {Retention: 3600}
    prod: {Retention: 1209600}
Conditions:
  IsProd: !Equals [!Ref Stage, prod]
  IsDev: !Not [!Condition IsProd]
Resources:
  Bus:
    Type: AWS::Events::EventBus
    Properties:
      Name: !Sub orders-${Stage}
      Description: Bestellungen aus Zürich
      Tags:
        - {Key: stage, Value: !Ref Stage}
  Partner:
    Type: AWS::Events::EventBusPolicy
    Properties: {EventBusName: !Ref Bus, StatementId: partner, Action: events:PutEvents, Principal: 444455556666}
  Shipping:
    Type: AWS::SQS::Queue
    Properties:
      QueueName: !Join ["-", [shipping, !Ref Stage]]
      MessageRetentionPeriod: !FindInMap [Stages, !Ref Stage, Retention]
      DelaySeconds: !If [IsDev, 5, !Ref AWS::NoValue]
      ReceiveMessageWaitTimeSeconds: 10
      MaximumMessageSize: 4096
  Debug:
    Type: AWS::SQS::Queue
    Condition: IsDev
  Role:
    Type: AWS::IAM::Role
    Properties:
      Path: /service-role/
      MaxSessionDuration: 7200
      AssumeRolePolicyDocument:
        Version: 2012-10-17
        Statement:
          - {Effect: Allow, Principal: {Service: events.amazonaws.com}, Action: sts:AssumeRole}
      ManagedPolicyArns: [!Ref Send]
  Send:
    Type: AWS::IAM::ManagedPolicy
    Properties:
      PolicyDocument:
        Version: 2012-10-17
        Statement:
          - {Effect: Allow, Action: sqs:SendMessage, Resource: !GetAtt Shipping.Arn}
  Nordic:
    Type: AWS::Events::Rule
    Properties:
      Name: nordic
      EventBusName: !GetAtt Bus.Arn
      EventPattern:
        account: [!Ref AWS::AccountId]
        detail:
          country: !Ref Countries
      Targets:
        - Id: shipping
          Arn: !GetAtt Shipping.Arn
          RoleArn: !GetAtt [Role, Arn]
          InputPath: $.detail
          RetryPolicy: {MaximumRetryAttempts: 3}
        - !If [IsDev, {Id: debug, Arn: !GetAtt Debug.Arn}, !Ref AWS::NoValue]
  Carrier:
    Type: AWS::Events::Connection
    Properties:
      Name: carrier
      AuthorizationType: OAUTH_CLIENT_CREDENTIALS
      AuthParameters:
        OAuthParameters:
          AuthorizationEndpoint: https://localhost:1/token
          HttpMethod: POST
          ClientParameters: {ClientID: shop, ClientSecret: !Ref ClientSecret}
          OAuthHttpParameters:
            BodyParameters:
              - {Key: scope, Value: labels, IsValueSecret: false}
        InvocationHttpParameters:
          HeaderParameters:
            - {Key: x-tenant, Value: hunter2}
  Labels:
    Type: AWS::Events::ApiDestination
    Properties:
      ConnectionArn: !GetAtt Carrier.Arn
      InvocationEndpoint: https://localhost:1/labels
      HttpMethod: PUT
      InvocationRateLimitPerSecond: 20
  Mailer:
    Type: AWS::Serverless::Function
    Properties:
      CodeUri: mailer/
      Events:
        Returned:
          Type: EventBridgeRule
          Properties:
            EventBusName: !Ref Bus
            Pattern: {source: [returns]}
            InputPath: $.detail
            DeadLetterConfig: {Type: SQS}
        Nightly:
          Type: Schedule
          Properties: {Schedule: "cron(0 3 * * ? *)", Enabled: false}
