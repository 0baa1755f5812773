package limiter

import (
	"io"
	"testing"
	"testing/synctest"
)

// A node may get SIGTERM while it is being removed.
func TestStandIns_SharesGoToStandInOrHeir(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openCluster(t, 2, inDirs(t, 2))
		until := c.state.HorizonMillis

		if _, err := c.node(0).StandIns().Give(until); err != nil {
			t.Fatal(err)
		}
		if err := c.node(0).Leave(); err != nil {
			t.Fatal(err)
		}
		if _, err := c.node(0).WriteBequest(io.Discard); err == nil {
			t.Error("an heir gets the shares that a stand-in has")
		}

		if err := c.node(1).Leave(); err != nil {
			t.Fatal(err)
		}
		if _, err := c.node(1).StandIns().Give(until); err == nil {
			t.Error("a stand-in gets the shares that go to an heir")
		}
		if _, err := c.node(1).WriteBequest(io.Discard); err != nil {
			t.Errorf("no handoff after a refused Give: %v", err)
		}
	})
}
