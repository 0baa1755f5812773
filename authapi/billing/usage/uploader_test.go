package usage_test

import (
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"sluice/authapi/apitest/authtest"
	"sluice/authapi/billing/usage"
	"sluice/authapi/replica"
	"sluice/authapi/traffic/meter"
	"sluice/raftfsm/state"
)

// The second of two nodes has counted many keys. Its turn comes two minutes after midnight, when the test's clock starts.
func TestRun_SendsALargeBatchEvenlyInItsTurn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const keys = 60_000
		c, log, start := authtest.NewCluster(), slog.New(slog.DiscardHandler), time.Now()
		m, err := meter.Open("", "", start)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.Propose(t.Context(), [16]byte{}, state.NoteUsage{Progress: state.UsageProgress{Node: "a", Until: 1}}); err != nil {
			t.Fatal(err)
		}
		s := usage.New(usage.Config{
			Settings: usage.Settings{Meter: m, Table: c, Node: "b"}, State: c, Cluster: replica.New(c, log), Clock: time.Now, Logger: log,
			Leader: func() bool { return false },
		})
		go s.Run(t.Context())
		time.Sleep(1500 * time.Millisecond)
		counted := time.Now()
		for i := range uint64(keys) {
			who := meter.Who{Organization: "org_1", Subject: fmt.Sprintf("key_%x", i*0x9e3779b97f4a7c15)}
			m.Count(who, state.UsageAdmitted, counted, meter.Use{At: counted})
		}
		// The uses of the keys take the first half of the minute.
		for _, step := range []struct{ second, least, most uint64 }{{145, 0, 0}, {165, keys / 2, keys * 2 / 3}, {180, keys, keys}} {
			time.Sleep(time.Until(start.Add(time.Duration(step.second) * time.Second)))
			synctest.Wait()
			complete := s.Answer(t.Context(), usage.Question{}).CompleteUntil > counted.UnixMilli()
			var sum uint64
			err := c.EachUsageIn(state.UsageDay(uint16(start.Unix()/86400)), nil, func(_ state.UsageName, cells state.UsageCells, _ string) { sum += cells.Total()[0] })
			if err != nil || sum < step.least || sum > step.most || complete != (sum == keys) {
				t.Errorf("%+v: the cluster has %d requests, complete is %v, %v", step, sum, complete, err)
			}
		}
	})
}
