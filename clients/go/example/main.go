// Puts an event, then receives one message from the queue `orders`.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"example.com/bascule"
)

func main() {
	ctx := context.Background()
	client := must(bascule.ConnectTo(os.Args[1]))
	defer client.Close()
	must(client.Put(ctx, "shop", "Order", map[string]any{"id": 1}))
	orders := must(client.Subscribe(ctx, "orders", bascule.SubscribeOptions{}))
	message := must(orders.Next(ctx))
	fmt.Println(message.Body)
	must(0, message.Ack(ctx))
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
