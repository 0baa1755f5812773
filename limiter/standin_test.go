package limiter

import (
	"io"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

// A node may get SIGTERM while it is being removed.
func TestStandIns_SharesGoToStandInOrHeir(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openCluster(t, 2, inDirs(t, 2))
		until := StandIn{Incarnation: 1, UntilMillis: c.state.HorizonMillis}

		if _, err := c.node(0).StandIns().Give(until); err != nil {
			t.Fatal(err)
		}
		if err := c.node(0).Leave(); err != nil {
			t.Fatal(err)
		}
		if _, err := c.node(0).WriteHandoff(io.Discard); err == nil {
			t.Error("an heir gets the shares that a stand-in has")
		}

		if err := c.node(1).Leave(); err != nil {
			t.Fatal(err)
		}
		if _, err := c.node(1).StandIns().Give(until); err == nil {
			t.Error("a stand-in gets the shares that go to an heir")
		}
		if _, err := c.node(1).WriteHandoff(io.Discard); err != nil {
			t.Errorf("no handoff after a refused Give: %v", err)
		}
	})
}

// The files of a stand-in are copied while it lends, as kill -9 would leave them.
func TestStandIns_RecordsSurviveAKill(t *testing.T) {
	t.Parallel()
	for name, boot := range map[string]string{"killed": "boot", "power lost": "another boot"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				dirs := inDirs(t, 3)
				c := openCluster(t, 3, dirs)
				rl := Rule{Limit: 30, Window: 3600, Algorithm: SlidingWindow}
				c.stopWithStandIn(t, 2, 0)
				c.kill(t, 2)
				for i := range 26 {
					if outcome, v := take(c.node(1), rl, "client", 1); outcome != Admitted {
						t.Fatalf("request %d beside the stand-in: %+v", i, v)
					}
				}
				left := t.TempDir()
				if err := os.CopyFS(left, os.DirFS(c.node(0).cfg.Dir)); err != nil {
					t.Fatal(err)
				}
				c.kill(t, 0)
				c.state.StandIns = []StandIn{{Node: c.names[2], Incarnation: 1}}
				c.node(1).SetState(c.state)
				s := c.open(t, 2, dirs).StandIns()
				if err := s.TakeBack(nil); err != nil || s.Awaited() != 1 {
					t.Fatalf("the node awaits incarnation %d: %v", s.Awaited(), err)
				}
				standIn := c.open(t, 0, func(_ int, cfg *Config) { cfg.Dir, cfg.Incarnation, cfg.BootID = left, 0, boot })
				recovered := s.Recover(standIn.StandIns().Lent(c.names[2], 1))
				if recovered != (boot == "boot") {
					t.Fatalf("recovered: %t", recovered)
				}
				time.Sleep(time.Second)
				if got := drain(t, c, rl, "client"); got > 4 || recovered && got != 4 {
					t.Errorf("%d more pass, want 4", got)
				}
				if got := drain(t, c, rl, "new client"); recovered && got != 30 || !recovered && got != 10 {
					t.Errorf("a new client gets %d", got)
				}
			})
		})
	}
}
