package balances

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"

	"sluice/bench/apiclient"
)

const slotClients = 50

// flights are the times in which streams have certainly had a slot: from the first to the last event that reached the client,
// by the upstream's clock. A counter in the upstream would be too high, because the upstream notices a hang-up late.
type flights struct {
	mu           sync.Mutex
	begins, ends []int64
}

// follow reads at most so many events of a stream, and hangs up.
func (f *flights) follow(body io.ReadCloser, events int) {
	defer body.Close()
	var times []int64
	for lines := bufio.NewScanner(body); len(times) < events && lines.Scan(); {
		var at int64
		if _, err := fmt.Sscanf(lines.Text(), timeEvent, &at); err == nil {
			times = append(times, at)
		}
	}
	if len(times) > 0 {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.begins, f.ends = append(f.begins, times[0]), append(f.ends, times[len(times)-1])
	}
}

// peak returns the greatest number of streams at one moment. All streams must have ended.
func (f *flights) peak() (most int64) {
	slices.Sort(f.begins)
	slices.Sort(f.ends)
	for i, begin := range f.begins {
		ended, _ := slices.BinarySearch(f.ends, begin)
		most = max(most, int64(i+1-ended))
	}
	return most
}

// slots lets many clients compete for the slots, and kills a node that has one. All slots must come back while that node is
// dead, and be usable at each node after its return.
func (s *session) slots(ctx context.Context) error {
	var f flights
	if err := s.compete(ctx, &f); err != nil {
		return err
	}
	if err := s.await(ctx, "a hold has a slot", func() error { return s.abandonSlot(ctx) }); err != nil {
		return err
	}
	back := s.freeSlots(ctx, s.Targets[0])
	if err := s.cause(ctx, s.lastTarget(), Start); err != nil {
		return err
	}
	for i := 0; i < len(s.Targets) && back == slotLimit; i++ {
		back = s.freeSlots(ctx, s.Targets[i])
	}
	s.result.count("most streams at once", f.peak(), 1, slotLimit)
	s.result.count("slots that came back", back, slotLimit, slotLimit)
	return context.Cause(ctx)
}

// compete runs the clients for the session's duration. Halfway it kills the last node, at which one stream runs all the time.
func (s *session) compete(ctx context.Context, f *flights) error {
	running, stop := context.WithCancel(ctx)
	defer stop()
	endless, err := s.takeSlot(running, s.lastTarget())
	if err != nil {
		return err
	}
	defer endless.Close()
	return together(ctx, slotClients, func(_ context.Context, i int) error {
		if i == 0 {
			f.follow(endless, math.MaxInt)
		}
		return s.slotClient(running, f)
	}, func(context.Context) error {
		defer stop()
		if err := apiclient.Pause(ctx, s.Duration/2); err != nil {
			return err
		}
		return errors.Join(s.cause(ctx, s.lastTarget(), Kill), apiclient.Pause(ctx, s.Duration/2))
	})
}

// abandonSlot takes a slot with keys/verify, like a service that dies before it settles.
func (s *session) abandonSlot(ctx context.Context) error {
	var verdict struct {
		Code   string
		HoldID string `json:"hold_id"`
	}
	body := object{"credential": s.customer, "route": slotsRoute, "method": http.MethodPost, "hold": 1, "ttl_seconds": 1}
	err := s.manage(ctx, s.Targets[0], "/api/v1/keys/verify", body, &verdict)
	if err == nil && verdict.HoldID == "" {
		err = fmt.Errorf("keys/verify has taken no slot: %s", verdict.Code)
	}
	return err
}

// slotClient sends streams to any node, and hangs up in half of them.
func (s *session) slotClient(ctx context.Context, f *flights) error {
	const events = 4
	for apiclient.Pause(ctx, rand.N(clientPause)) == nil {
		body, a := s.open(ctx, http.MethodPost, streamURL(s.target(rand.Int()), slotsPath, events, 0), s.customer, nil)
		if a.outcome == unexpected {
			return a.want(admitted)
		} else if body != nil {
			f.follow(body, 1+rand.IntN(2*events))
		}
	}
	return nil
}

func (s *session) openEndless(ctx context.Context, target string) (io.ReadCloser, answer) {
	return s.open(ctx, http.MethodPost, streamURL(target, slotsPath, math.MaxInt32, 0), s.customer, nil)
}

// takeSlot waits for a slot, and keeps it until the body is closed.
func (s *session) takeSlot(ctx context.Context, target string) (body io.ReadCloser, err error) {
	err = s.await(ctx, target+" gives a slot", func() error {
		var a answer
		body, a = s.openEndless(ctx, target)
		return a.want(admitted)
	})
	return body, err
}

// freeSlots returns how many streams a node lets run at once. It waits for each slot, and then tries for one more.
func (s *session) freeSlots(ctx context.Context, target string) (taken int64) {
	for ; taken < slotLimit; taken++ {
		body, err := s.takeSlot(ctx, target)
		if err != nil {
			s.Progress(err.Error())
			return taken
		}
		defer body.Close()
	}
	if body, _ := s.openEndless(ctx, target); body != nil {
		body.Close()
		taken++
	}
	return taken
}
