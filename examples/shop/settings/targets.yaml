Queues:
- Name: packing

Alarms:
- Name: packing-stalled
  QueueName: packing
  MetricName: ApproximateAgeOfOldestMessage
  Threshold: 120

Connections:
- Name: carrier
  AuthParameters:
    SigningSecrets:
    - Env: CARRIER_SECRET

ApiDestinations:
- Name: carrier
  ConnectionArn: arn:aws:events:us-east-1:000000000000:connection/carrier
  InvocationEndpoint: http://127.0.0.1:6480/parcels
  HttpMethod: POST
