Registries:
- RegistryName: shop

Schemas:
- RegistryName: shop
  SchemaName: Order
  Type: JSONSchema2020-12
  Content:
    type: object
    required: [order, state, country, amount]
    properties:
      order: {type: integer}
      state: {enum: [paid, cancelled]}
      country: {type: string}
      amount: {type: number, exclusiveMinimum: 0}

# An order that breaks the schema becomes a dead letter of the bus.
Validators:
- Name: orders
  EventBusArn: shop
  Source: shop.checkout
  DetailType: Order
  SchemaArn: arn:aws:schemas:us-east-1:000000000000:schema/shop/Order
  Mode: QUARANTINE
