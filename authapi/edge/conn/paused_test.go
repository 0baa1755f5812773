package conn

import (
	"errors"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

// The process notices a deadline late. Only a connection that waits for a request reads again.
func TestConn_ReadsARequestThatCameDuringAPause(t *testing.T) {
	for _, late := range []time.Duration{0, lateTimer, lateTimer + 1, time.Hour} {
		for _, active := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				c := &conn{Conn: &scriptedConn{reads: []error{os.ErrDeadlineExceeded, nil}}}
				c.ending.active.Store(active)
				if err := c.SetReadDeadline(time.Now().Add(time.Second)); err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Second + late)
				_, err := c.Read(make([]byte, 4))
				if want := active || late <= lateTimer; errors.Is(err, os.ErrDeadlineExceeded) != want {
					t.Errorf("%v late, within a request: %v: got %v, want a timeout: %v", late, active, err, want)
				}
			})
		}
	}
}
