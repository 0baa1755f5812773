package selling

import (
	"flag"
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

var (
	manyQuotas   = flag.Int("quotas", 45_000, "how many quotas TestQuotaMemory_Long uses")
	quotasMemory = flag.Int64("quotas-memory", 256, "the memory limit of each node in TestQuotaMemory_Long, in MiB")
	quotasNodes  = flag.Int("quotas-nodes", 1, "how many nodes TestQuotaMemory_Long has")
)

// quotaMetric returns a node's value of the metric sluice_quota_NAME.
func quotaMetric(s *harness.Seller, node int, name string) float64 {
	s.T.Helper()
	return s.Metric(node, "sluice_quota_"+name)
}

// Nodes serve more quotas than their memory holds, and an evicted quota keeps its count. For the full size, add
//
//	-quotas 1000000 -quotas-memory 512 -quotas-nodes 3 -timeout 30m
func TestQuotaMemory_Long(t *testing.T) {
	longtest.Skip(t)
	if runtime.GOOS != "linux" {
		t.Skip("reads /proc")
	}
	limit := *quotasMemory << 20
	s := harness.StartSeller(t, *quotasNodes, "GOMEMLIMIT="+strconv.FormatInt(limit/10*9, 10)) // as under a control group
	key := s.NewKey(1, "", harness.AmpleQuota)
	hundred := func(call, cost int) (checks []harness.Object) {
		for i := range 100 {
			checks = append(checks, harness.MonthlyCheck(strconv.Itoa(100*call+i), 1000))
			checks[i]["cost"] = cost
		}
		return checks
	}
	var peak int64
	var calls atomic.Int64
	// A node evicts no quota that was used in the last second, and a small one holds 18,000 of one account. A fast machine could
	// create that many in a second, so each node gets at most 8,000.
	pace := time.NewTicker(time.Second / 8)
	defer pace.Stop()
	for began := time.Now(); 100*int(calls.Load()) < *manyQuotas && !t.Failed(); <-pace.C {
		var clients sync.WaitGroup
		for i := range *quotasNodes {
			clients.Go(func() {
				for range 10 {
					wantAllowed(s, "new quotas", 100, 1+i, key, hundred(int(calls.Add(1)), 1)...)
				}
			})
		}
		clients.Wait()
		for node := 1; node <= *quotasNodes; node++ {
			peak = max(peak, harness.MemoryOf(t, s.PID(t, node)).Own)
		}
		if calls.Load()%1500 == 0 {
			t.Logf("%d quotas after %s: at most %s", 100*calls.Load(), time.Since(began).Round(time.Second), harness.Mebibytes(peak))
		}
	}
	evictions := quotaMetric(s, 1, "evictions_total")
	t.Logf("at most %s of anonymous memory; node1 has %.0f quotas after %.0f evictions", harness.Mebibytes(peak), quotaMetric(s, 1, "entries"), evictions)
	if peak > limit || evictions == 0 {
		t.Errorf("want evictions, and at most %s", harness.Mebibytes(limit))
	}
	wantAllowed(s, "the rest of the first quotas", 100, 1, key, hundred(1, 999)...)
	wantAllowed(s, "one unit more", 0, 1, key, hundred(1, 1)...)
}
