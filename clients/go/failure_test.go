// This file tests what a handler's failure means for its message.

package bascule

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"strings"
	"testing"
	"time"
)

func (r report) String() string {
	if r.delaySeconds != nil {
		return fmt.Sprintf("%s, after %d", r.text, *r.delaySeconds)
	} else if r.giveUp {
		return r.text + ", give up"
	}
	return r.text
}

func TestAnErrorDecidesWhatIsReported(t *testing.T) {
	busy, backoff := errors.New("busy"), &Backoff{Initial: time.Minute}
	for _, row := range []struct {
		err     error
		backoff *Backoff
		want    string
	}{
		{busy, nil, "busy"},
		{busy, backoff, "busy, after 60"},
		{&fs.PathError{Op: "open", Path: "a", Err: busy}, nil, "*fs.PathError: open a: busy"},
		{RetryAfter(1001*time.Millisecond, busy), backoff, "busy, after 2"},
		{RetryAfter(0, nil), backoff, "the handler asked for a retry, after 0"},
		{RetryAfter(-time.Hour, busy), nil, "busy, after 0"},
		{RetryAfter(math.MaxInt64, busy), nil, "busy, after 43200"},
		{GiveUp(busy), backoff, "busy, give up"},
		{GiveUp(nil), nil, "the handler gave up, give up"},
		{GiveUp((*fs.PathError)(nil)), nil, "<nil>, give up"},
		{fmt.Errorf("order 7: %w", GiveUp(busy)), nil, "order 7: busy, give up"},
		{GiveUp(RetryAfter(time.Second, busy)), nil, "busy, give up"},
		{RetryAfter(time.Second, GiveUp(busy)), nil, "busy, after 1"},
	} {
		if got := reportFor(row.err, row.backoff, 1, 1).String(); got != row.want {
			t.Errorf("got %q, want %q", got, row.want)
		}
	}
	if !errors.Is(RetryAfter(0, busy), busy) || !errors.Is(GiveUp(busy), busy) {
		t.Error("the reason is not in the chain")
	}
}

func TestABackoffDoublesUpToItsMaximum(t *testing.T) {
	for _, row := range []struct {
		backoff           Backoff
		receives          uint32
		shortest, longest uint32
	}{
		{Backoff{}, 0, 1, 1},
		{Backoff{}, 1, 1, 1},
		{Backoff{}, 4, 4, 8},
		{Backoff{}, 11, 450, 900},
		{Backoff{}, math.MaxUint32, 450, 900},
		{Backoff{Initial: time.Nanosecond}, 1, 1, 1},
		{Backoff{Initial: time.Hour, Max: 5 * time.Second}, 1, 3, 5},
		{Backoff{Max: 20 * time.Hour}, 99, 36_000, 43_200},
		{Backoff{Initial: math.MaxInt64, Max: math.MaxInt64}, 2, 43_200, 43_200},
	} {
		shortest, longest := delaySeconds(row.backoff.delay(row.receives, 0)), delaySeconds(row.backoff.delay(row.receives, 1))
		if shortest != row.shortest || longest != row.longest {
			t.Errorf("%+v: got %d to %d", row, shortest, longest)
		}
	}
}

func TestAnErrorIsCutToCharactersAndValid(t *testing.T) {
	for text, want := range map[string]string{
		"100% sure":               "100% sure",
		"a\xffb":                  "a\uFFFDb",
		strings.Repeat("😀", 1025): strings.Repeat("😀", 1024),
	} {
		if got := errorText(text); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
