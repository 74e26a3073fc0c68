// A receiver for gRPC targets. It prints each event as a line of JSON.
package main

import (
	"context"
	"crypto/subtle"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log"
	"net"
	"os"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	pb "example.com/receiver/bascule/v1"
)

// errInvalid marks an event that can never be handled.
var errInvalid = errors.New("invalid event")

// handle does the work. An event can arrive twice, with the same delivery id.
var handle = func(event *pb.ReceiverEvent) error {
	line, err := json.Marshal(map[string]string{"deliveryId": event.DeliveryId, "body": string(event.Body)})
	if err == nil {
		_, err = fmt.Println(string(line))
	}
	return err
}

type receiver struct {
	pb.UnimplementedReceiverServer
	token string
}

func (r *receiver) DeliverEvents(ctx context.Context, batch *pb.DeliverEventsRequest) (*pb.DeliverEventsResponse, error) {
	if !r.isAuthorized(ctx) {
		return nil, status.Error(codes.Unauthenticated, "wrong token")
	}
	response := &pb.DeliverEventsResponse{}
	for _, event := range batch.Events {
		result := &pb.ReceiverResult{DeliveryId: event.DeliveryId}
		switch err := handle(event); {
		case err == nil:
			result.Outcome = pb.ReceiverOutcome_RECEIVER_OUTCOME_ACCEPTED
		case errors.Is(err, errInvalid):
			result.Outcome, result.Message = pb.ReceiverOutcome_RECEIVER_OUTCOME_REJECTED, err.Error()
		default:
			result.Outcome, result.Message = pb.ReceiverOutcome_RECEIVER_OUTCOME_RETRY, err.Error()
		}
		response.Results = append(response.Results, result)
	}
	return response, nil
}

func (r *receiver) isAuthorized(ctx context.Context) bool {
	if r.token == "" {
		return true
	}
	given := metadata.ValueFromIncomingContext(ctx, "authorization")
	return len(given) == 1 && subtle.ConstantTimeCompare([]byte(given[0]), []byte("Bearer "+r.token)) == 1
}

func serverTLS(certificate, key, clientCA string) (*tls.Config, error) {
	pair, err := tls.LoadX509KeyPair(certificate, key)
	if err != nil {
		return nil, err
	}
	config := &tls.Config{Certificates: []tls.Certificate{pair}}
	if clientCA != "" {
		bundle, err := os.ReadFile(clientCA)
		if err != nil {
			return nil, err
		}
		config.ClientAuth, config.ClientCAs = tls.RequireAndVerifyClientCert, x509.NewCertPool()
		if !config.ClientCAs.AppendCertsFromPEM(bundle) {
			return nil, fmt.Errorf("%s has no certificate", clientCA)
		}
	}
	return config, nil
}

func main() {
	listen := flag.String("listen", "127.0.0.1:50051", "the address to listen on")
	certificate := flag.String("certificate", "", "the server's certificate; without it, plain text is used")
	key := flag.String("key", "", "the server's private key")
	clientCA := flag.String("client-ca", "", "require a client certificate from this CA")
	flag.Parse()

	var options []grpc.ServerOption
	if *certificate != "" || *clientCA != "" {
		config, err := serverTLS(*certificate, *key, *clientCA)
		if err != nil {
			log.Fatal(err)
		}
		options = append(options, grpc.Creds(credentials.NewTLS(config)))
	}
	server := grpc.NewServer(options...)
	pb.RegisterReceiverServer(server, &receiver{token: os.Getenv("RECEIVER_TOKEN")})

	listener, err := net.Listen("tcp", *listen)
	if err != nil {
		log.Fatal(err)
	}
	log.Println("listening on", listener.Addr())
	log.Fatal(server.Serve(listener))
}
