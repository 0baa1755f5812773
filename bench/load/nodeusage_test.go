package load

import "testing"

func TestMetric(t *testing.T) {
	t.Parallel()
	text := []byte("# HELP a b\nprocess_cpu_seconds_total_x 3\nprocess_cpu_seconds_total 1.25e+01\n")
	if got := metric(text, "process_cpu_seconds_total"); got != 12.5 {
		t.Errorf("got %v", got)
	}
	if got := metric(text, "go_sched_gomaxprocs_threads"); got != 0 {
		t.Errorf("got %v", got)
	}
}
