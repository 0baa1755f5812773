package consensus

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestBatchGate_NoProposalOvertakes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var gate batchGate
		var busy, released atomic.Bool
		busy.Store(true)
		go func() { released.Store(gate.wait(t.Context(), busy.Load) == nil) }()
		time.Sleep(time.Second + commitTimeout/2)
		if released.Load() {
			t.Error("a proposal passed before the commit")
		}
		busy.Store(false)
		if err := gate.wait(t.Context(), busy.Load); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if !released.Load() {
			t.Error("a later proposal passed first")
		}
	})
}
