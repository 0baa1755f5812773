package apiclient

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/bench/report"
)

func TestDescribeCluster_ListsOlderVersionsFirst(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, `{"node_id":"nod_1","version":%q}`, strings.Split(r.URL.Path, "/")[1])
	}))
	defer server.Close()
	var want, targets []string
	numbers := []int{0, 9, 10}
	for i := range 27 {
		for _, commit := range []string{"", "+1ad7dedb29bb"} {
			version := fmt.Sprintf("%d.%d.%d%s", numbers[i/9], numbers[i/3%3], numbers[i%3], commit)
			want, targets = append(want, version), append(targets, server.URL+"/"+version)
		}
	}
	slices.Reverse(targets)
	got := DescribeCluster(t.Context(), targets, Trust{}, time.Minute, report.Cluster{}, func(*http.Request) {})
	if !slices.Equal(got.Versions, want) {
		t.Errorf("got %v, want %v", got.Versions, want)
	}
}
