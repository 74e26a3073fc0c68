// Added to the example in examples/go, so that a test can make it fail events.
package main

import (
	"errors"
	"io"
	"os"

	pb "example.com/receiver/bascule/v1"
)

func init() {
	accept := handle
	handle = func(event *pb.ReceiverEvent) error {
		// A missing file means "accept".
		behaviour, _ := os.ReadFile("behaviour")
		switch string(behaviour) {
		case "Throttle":
			return errors.New("busy")
		case "Refuse":
			return errInvalid
		}
		return accept(event)
	}
	// Standard input closes when the test ends, even if it is killed.
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		os.Exit(0)
	}()
}
