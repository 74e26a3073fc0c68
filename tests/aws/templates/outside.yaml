# A stack whose targets stay in AWS.
Resources:
  Ship:
    Type: AWS::Lambda::Function
    Properties: {FunctionName: ship}
  Billing:
    Type: AWS::StepFunctions::StateMachine
    Properties: {StateMachineName: billing}
  Alerts:
    Type: AWS::SNS::Topic
    Properties: {TopicName: alerts}
  Role:
    Type: AWS::IAM::Role
    Properties:
      AssumeRolePolicyDocument:
        Version: 2012-10-17
        Statement:
          - {Effect: Allow, Principal: {Service: events.amazonaws.com}, Action: sts:AssumeRole}
      Policies:
        - PolicyName: targets
          PolicyDocument:
            Version: 2012-10-17
            Statement:
              - {Effect: Allow, Action: states:StartExecution, Resource: !Ref Billing}
              - {Effect: Allow, Action: sqs:SendMessage, Resource: !Sub "arn:aws:sqs:${AWS::Region}:${AWS::AccountId}:ledger.fifo"}
  Paid:
    Type: AWS::Events::Rule
    Properties:
      Name: paid
      EventPattern: {source: [shop]}
      Targets:
        - {Id: ship, Arn: !GetAtt Ship.Arn}
        - {Id: billing, Arn: !Ref Billing, RoleArn: !GetAtt Role.Arn, InputPath: $.detail}
        - {Id: alerts, Arn: !Ref Alerts}
        - {Id: ledger, Arn: !Sub "arn:aws:sqs:${AWS::Region}:${AWS::AccountId}:ledger.fifo", RoleArn: !GetAtt Role.Arn, SqsParameters: {MessageGroupId: $.detail.customer}}
