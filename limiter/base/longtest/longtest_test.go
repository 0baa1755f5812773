package longtest_test

import (
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"sluice/limiter/base/longtest"
)

// recorder is a test that keeps its failure instead of reporting it.
type recorder struct {
	testing.TB
	failure string
}

func (r *recorder) Fatalf(format string, args ...any) {
	r.failure = fmt.Sprintf(format, args...)
	runtime.Goexit()
}

// Many tests use the deadline as the bound of a promise, so a pause must neither extend it nor cut it short.
func TestWaitFor_KeepsItsDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for within := time.Millisecond; within < time.Minute; within *= 3 {
			for _, takes := range []time.Duration{0, within / 2, within, within + 1} {
				r, began, done := &recorder{TB: t}, time.Now(), make(chan struct{})
				go func() {
					defer close(done)
					longtest.WaitFor(r, within, "it is ready", func() error {
						if time.Since(began) < takes {
							return errors.New("still starting")
						}
						return nil
					})
				}()
				<-done
				if failed := strings.Contains(r.failure, "it is ready: still starting"); failed != (takes > within) {
					t.Errorf("ready after %v, with a deadline of %v: the failure is %q", takes, within, r.failure)
				}
			}
		}
	})
}
