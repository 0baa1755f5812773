package main

import (
	"fmt"
	"io"
	"maps"
	"regexp"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"sluice/bench/local"
)

func needRedis(t *testing.T) {
	t.Helper()
	if _, err := local.Find("redis-server", "redis-server"); err != nil {
		t.Skip(err)
	}
}

// TestRedisWithSamePromises_KeepsThem uses up a key's own rate, and looks for the counts at the primary and both replicas.
func TestRedisWithSamePromises_KeepsThem(t *testing.T) {
	t.Parallel()
	needRedis(t)
	// The start uses the key once at each of the three fronts.
	p := &plan{keys: 1, limit: 2, window: 3600, ownerLimits: "9/hour+9/year", stderr: io.Discard}
	s, err := redisWithSamePromises(t.Context(), p, t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer s.stop()
	if len(s.redis) != 3 || s.failed != 1 {
		t.Fatalf("got %d servers and %d refusals, want 3 and 1", len(s.redis), s.failed)
	}
	for i, address := range s.redis {
		client := redis.NewClient(&redis.Options{Addr: address})
		defer client.Close()
		config := client.ConfigGet(t.Context(), "append*").Val()
		if config["appendonly"] != "yes" || config["appendfsync"] != "everysec" {
			t.Errorf("server %d has %v, want a file that is synced every second", i, config)
		}
		err := s.processes[i].Await(t.Context(), func() error {
			got := client.HGetAll(t.Context(), fmt.Sprintf("usage:key_%026d", 0)).Val()
			want := map[string]string{"admitted": "2", "refused": "1"}
			if !maps.Equal(got, want) {
				return fmt.Errorf("the usage is %v, want %v", got, want)
			}
			return nil
		})
		if err != nil {
			t.Fatalf("server %d: %v", i, err)
		}
		if got := client.Get(t.Context(), "year:cus_0").Val(); got != "2" {
			t.Errorf("server %d has counted %q for the quota, want 2", i, got)
		}
	}
}

// TestRows_ShareRoundsAndHalveTheSlowest measures the two rows that compare three nodes with Redis.
func TestRows_ShareRoundsAndHalveTheSlowest(t *testing.T) {
	needRedis(t)
	p := &plan{
		sluice: built, only: regexp.MustCompile("limits by owner, 3 nodes"), owners: 10, ownerLimits: "1000000000/minute",
		rounds: 1, concurrency: 3, duration: time.Second, stderr: io.Discard,
	}
	groups := p.groups()
	if len(groups) != 1 || len(groups[0]) != 2 {
		t.Fatalf("the groups are %+v, want one with two rows", groups)
	}
	rows := groups[0]
	if err := p.measureRows(t.Context(), rows, t.TempDir()); err != nil {
		t.Fatal(err)
	}
	want := min(rows[0].Subject.Rounds[0].Throughput, rows[0].Reference.Rounds[0].Throughput, rows[1].Reference.Rounds[0].Throughput) / 2
	for _, r := range rows {
		if r.HalfLoad.Rate != want {
			t.Errorf("%s: half load is %.0f a second, want %.0f", r.Name, r.HalfLoad.Rate, want)
		}
		for _, round := range append(r.HalfLoad.Reference.Rounds, r.HalfLoad.Subject.Rounds...) {
			if round.Admitted == 0 || float64(round.Admitted) > want+1 {
				t.Errorf("%s: %d checks were admitted in a second, want 1 to %.0f", r.Name, round.Admitted, want)
			}
		}
	}
}
