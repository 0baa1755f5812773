package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
)

// The server admits three checks. Its Remaining lags by one from the second on, so a client that obeys it is refused.
func TestCounting_SeesALaggingCount(t *testing.T) {
	t.Parallel()
	var checks atomic.Int64
	lagging := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		n := checks.Add(1)
		fmt.Fprintf(w, `{"allowed":%v,"remaining":%d}`, n <= 3, min(4-n, 2))
	}))
	defer lagging.Close()
	for _, retries := range []bool{false, true} {
		checks.Store(0)
		o := &counting{rule: checkRule{3, 60, "sliding_window"}, clients: 1, retries: retries}
		got, err := o.runClients(t.Context(), &checker{targets: []string{lagging.URL}})
		if want := (seen{Admitted: 3, Exact: 1, Clients: 1, Refused: 1}); got != want || err != nil {
			t.Errorf("retries %v: got %+v, %v, want %+v", retries, got, err, want)
		}
		if retried := checks.Load() == 5; retried != retries {
			t.Errorf("retries %v: the client has sent %d checks", retries, checks.Load())
		}
	}
}

func TestCounting_ComparesWithTheEarlierBuild(t *testing.T) {
	t.Parallel()
	earlier := []seen{{Admitted: 10, Exact: 4, Clients: 2, Refused: 2, NodeCores: 0.10}, {Admitted: 10, Exact: 3, Clients: 2, Refused: 1, NodeCores: 0.20}}
	subject := []seen{{Admitted: 10, Exact: 10, Clients: 2, NodeCores: 0.11}, {Admitted: 10, Exact: 9, Clients: 2, NodeCores: 0.23}}
	var table strings.Builder
	builds := map[string][]seen{"earlier": earlier, "subject": subject, "control": earlier}
	if err := printCounting(&table, []row{{Name: "five", Counting: &counting{Builds: builds}}}); err != nil {
		t.Fatal(err)
	}
	const want = "five earlier 35.0 % of 20 3 of 4 15.0 0.0 (0.0 to 0.0) five subject 95.0 % of 20 0 of 4 17.0 2.0 (1.0 to 3.0)"
	if got := strings.Join(strings.Fields(table.String()), " "); !strings.Contains(got, want) {
		t.Errorf("the table is %q, want it to contain %q", got, want)
	}
}
