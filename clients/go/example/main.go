// Puts an event, then receives one message from the queue `orders`.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"example.com/bascule"
	basculev1 "example.com/bascule/v1"
)

func main() {
	ctx := context.Background()
	client := must(bascule.NewClient(must(bascule.LoadContext(os.Args[1])), bascule.Options{}))
	defer client.Close()
	entries := []*basculev1.PutEventsRequestEntry{{Source: "shop", DetailType: "Order", Detail: `{"id":1}`}}
	if put := must(client.PutEvents(ctx, &basculev1.PutEventsRequest{Entries: entries})); put.FailedEntryCount > 0 {
		log.Fatal(put.Entries[0].ErrorMessage)
	}
	orders := must(client.Subscribe(ctx, "orders", bascule.SubscribeOptions{}))
	message := must(orders.Receive(ctx))
	fmt.Println(message.Body)
	must(0, orders.Ack(ctx, message.ReceiptHandle))
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
