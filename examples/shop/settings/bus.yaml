EventBus:
  Name: shop
  Rules:
  - Name: pack-paid-orders
    EventPattern: {detail-type: [Order], detail: {state: [paid]}}
    Targets:
    - Id: packing
      Arn: arn:aws:sqs:us-east-1:000000000000:packing
      RoleArn: arn:aws:iam::000000000000:role/fill-packing
  - Name: ship-parcels
    EventPattern: {detail-type: [Parcel]}
    Targets:
    - Id: carrier
      Arn: arn:aws:events:us-east-1:000000000000:api-destination/carrier
      RoleArn: arn:aws:iam::000000000000:role/call-carrier

Archives:
- ArchiveName: shop
  EventSourceArn: arn:aws:events:us-east-1:000000000000:event-bus/shop
  RetentionDays: 1
