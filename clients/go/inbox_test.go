// This file runs the cases that the inboxes of all packages share.

package bascule

import (
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	basculev1 "example.com/bascule/v1"
)

type inboxCase struct {
	inbox
	now  time.Time
	last *change
}

func (c *inboxCase) step(verb, argument string) string {
	number, _ := strconv.Atoi(argument)
	later := c.now.Add(time.Duration(number) * time.Millisecond)
	switch verb {
	case "timeout":
		c.visibility = new(uint32(number))
	case "start":
		return strconv.Itoa(c.startStream(c.now))
	case "grant":
		return strconv.Itoa(c.grant())
	case "add":
		for _, body := range argument {
			c.add(&basculev1.QueueMessage{Body: string(body)}, c.now)
		}
	case "take":
		c.addReader()
		defer c.removeReader()
		if taken := c.take(c.now); taken != nil {
			return taken.message.Body
		}
		return "-"
	case "hold":
		c.hold(c.take(c.now), later)
	case "pass":
		for c.now.Before(later) {
			c.now = c.now.Add(tickInterval)
			c.tick(c.now)
		}
	case "freeze":
		c.now = later
	case "change":
		if next := c.nextChange(c.now); next != nil {
			c.last = next
			return fmt.Sprint(next.lease.message.Body, next.seconds)
		}
		return "-"
	case "ok":
		c.finishChange(c.last, nil, c.now)
	case "fail":
		c.finishChange(c.last, refused(argument, ""), c.now)
	default:
		map[string]func(){"end": c.endStream, "wait": c.addReader, "close": c.giveUp}[verb]()
	}
	return ""
}

func TestInbox(t *testing.T) {
	text, err := os.ReadFile("../conformance/inbox.txt")
	lines := regexp.MustCompile(`(?m)^\d.*`).FindAllString(string(text), -1)
	if len(lines) == 0 {
		t.Fatal("no cases:", err)
	}
	for _, line := range lines {
		words, now := strings.Fields(line), time.Unix(0, 0)
		limit, _ := strconv.Atoi(words[0])
		c := inboxCase{limit: limit, prefetch: words[1] == "prefetch", now: now}
		for at, step := range words[2:] {
			action, expected, _ := strings.Cut(step, "=")
			verb, argument, _ := strings.Cut(action, ":")
			if got := c.step(verb, argument); got != expected {
				t.Fatalf("%v: got %q", words[:at+3], got)
			}
		}
	}
}
