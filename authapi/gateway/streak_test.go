package gateway

import (
	"errors"
	"testing"
	"time"
)

func TestStreak(t *testing.T) {
	const none = 0 // no response
	for _, test := range []struct {
		statuses []int
		age      time.Duration
		want     UpstreamCount
	}{
		{[]int{none, none, none, none}, 0, UpstreamCount{}},
		{[]int{none, none, none, none, none}, failingFor, UpstreamCount{Failure: "refused?", Silent: true}},
		{[]int{none, none, none, none, none}, failingFor + 1, UpstreamCount{}},
		{[]int{none, none, none, none, none, 404, none}, 0, UpstreamCount{}},
		{[]int{none, none, none, none, none, 503}, 0, UpstreamCount{Failure: "it returns 503"}},
		{[]int{500, 500, 500, 500, none}, 0, UpstreamCount{Failure: "refused?"}},
	} {
		var s streak
		now := time.Now()
		for _, status := range test.statuses {
			var err error
			if status == none {
				err = errors.New("refused\n")
			}
			s.note(status, err, now)
		}
		var got UpstreamCount
		s.report(&got, now.Add(test.age))
		if got != test.want {
			t.Errorf("%v after %v: got %+v, want %+v", test.statuses, test.age, got, test.want)
		}
	}
}
