package identity

import (
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

var morning = time.Date(2027, 1, 1, 9, 0, 0, 0, time.UTC)

func TestSightings_EachNameOnce(t *testing.T) {
	t.Parallel()
	var s Sightings
	var firsts atomic.Int64
	var senders sync.WaitGroup
	for hour, name := range []string{"X-Auth-Token", "x-auth-token", "X_AUTH_TOKEN", "X-Auth-Other", "X.Auth.Other"} {
		senders.Go(func() {
			for range 100 {
				if s.First([]byte(name), morning.Add(time.Duration(hour)*time.Hour)) {
					firsts.Add(1)
				}
			}
		})
	}
	senders.Wait()
	if got := firsts.Load(); got != 2 {
		t.Errorf("%d names were new, want 2", got)
	}
}

func TestSightings_FloodIsBounded(t *testing.T) {
	var s Sightings
	name, now, firsts, sent := make([]byte, 0, 4*MaxSighted), morning, 0, int64(0)
	const minutes = 10
	allocations := testing.AllocsPerRun(minutes*60*100, func() {
		sent, now = sent+1, now.Add(10*time.Millisecond)
		name = strconv.AppendInt(append(name[:0], "X-Auth-"...), sent, 10)
		if s.First(name[:cap(name)], now) {
			firsts++
		}
	})
	if most := len(s.hashes) + minutes; firsts > most || firsts < most-1 || allocations != 0 {
		t.Errorf("%d new names and %v allocations each, want about %d and 0", firsts, allocations, most)
	}
	now = now.Add(replaceEvery)
	if !s.First([]byte("X-Auth-Token"), now) || s.First([]byte("X-Auth-Token"), now.Add(time.Hour)) {
		t.Error("after the flood, a name is not new exactly once")
	}
}
