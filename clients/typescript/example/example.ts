// Puts an event, then receives a message from a queue and acknowledges it.
import { Client } from "bascule-client";

const client = await Client.fromContext(process.argv[2]);
await client.put("shop", "Order", { id: 1 });
for await (const message of await client.subscribe("orders")) {
  console.log(message.body);
  await message.ack();
  await client.close();
}
