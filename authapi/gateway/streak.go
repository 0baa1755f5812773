package gateway

import (
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"sluice/authapi/web"
)

const (
	// failingAfter is how many attempts in a row must fail before an upstream is reported.
	failingAfter = 5
	// failingFor is how long the last failure is reported. Without requests, the gateway cannot see a repair. It is longer than
	// the longest default ejection.
	failingFor = 2 * time.Minute
)

// streak counts an upstream's failed attempts since its last good response. It is only for operators, so unlike health it includes
// responses with a server error. It is safe for concurrent use.
type streak struct {
	length atomic.Uint64 // a good response takes no lock

	mu              sync.Mutex // guards what follows
	withoutResponse uint64     // how many of the last attempts got no response
	last            time.Time
	status          int   // of the last attempt, if err is nil
	err             error // of the last attempt
}

// note records an attempt that ended with err, or else with a response of this status.
func (s *streak) note(status int, err error, now time.Time) {
	if err == nil && status < http.StatusInternalServerError {
		if s.length.Load() > 0 {
			s.length.Store(0)
		}
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	first := s.length.Add(1) == 1
	if first || err == nil {
		s.withoutResponse = 0
	}
	if err != nil {
		s.withoutResponse++
	}
	s.last, s.status, s.err = now, status, err
}

// report fills in the fields about failures if the upstream keeps failing.
func (s *streak) report(n *UpstreamCount, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.length.Load() < failingAfter || now.Sub(s.last) > failingFor {
		return
	}
	n.Silent = s.withoutResponse >= failingAfter
	n.Failure = "it returns " + strconv.Itoa(s.status)
	if s.err != nil {
		n.Failure = web.Printable(s.err.Error())
	}
}
