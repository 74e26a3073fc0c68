Connections:
- Name: database
  AuthParameters:
    BasicAuthParameters:
      Username: bascule
      Password: {Env: OUTBOX_PASSWORD}

# Each row that the checkout commits to its outbox becomes an event.
Pipes:
- Name: orders
  Source: postgres://127.0.0.1:6481/shop
  ConnectionArn: arn:aws:events:us-east-1:000000000000:connection/database
  Plaintext: true
  Target: arn:aws:events:us-east-1:000000000000:event-bus/shop
  RoleArn: arn:aws:iam::000000000000:role/publish-orders
