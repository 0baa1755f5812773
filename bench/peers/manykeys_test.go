package main

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"sluice/bench/local"
)

// TestRedisWithKeys_ChecksKeyAndLimit makes sure that the front does the work that Sluice is compared with.
func TestRedisWithKeys_ChecksKeyAndLimit(t *testing.T) {
	// The start uses each of the three keys once.
	s, err := redisWithKeys(t.Context(), &plan{keys: 3, limit: 2, window: 3600, concurrency: 1}, t.TempDir())
	if _, missing := errors.AsType[*local.MissingError](err); missing {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	defer s.stop()
	loop := verifyLoop(s)
	for _, step := range []struct {
		first, end int
		good       int64
		failure    string
	}{{0, 3, 3, ""}, {0, 3, 0, "status 429"}, {3, 4, 0, "status 401"}} {
		if r, err := loop.Each(t.Context(), step.first, step.end); err != nil || r.Good != step.good || !strings.HasPrefix(r.Failure, step.failure) {
			t.Errorf("got %+v and %v, want %+v", r, err, step)
		}
	}
}

func TestTable_ManyKeys(t *testing.T) {
	if _, err := local.Find("redis-server", "redis-server"); err != nil {
		t.Skip(err)
	}
	var stdout, stderr bytes.Buffer
	args := []string{"-table", "-sluice", built, "-only", "many keys, 1 node", "-many-keys", "50", "-rounds", "1", "-duration", "200ms", "-warmup", "0s", "-concurrency", "2"}
	if err := run(t.Context(), args, &stdout, &stderr); err != nil || !strings.Contains(stdout.String(), ">=1.50") {
		t.Errorf("%v\n%s%s", err, stdout.String(), stderr.String())
	}
}

// TestGetRateLimits_IsAnswered sends Gubernator's call to Sluice. Gubernator itself is not installed where tests run.
func TestGetRateLimits_IsAnswered(t *testing.T) {
	s, err := startCluster(t.Context(), &plan{sluice: built}, t.TempDir(), 1)
	if err != nil {
		t.Fatal(err)
	}
	defer s.stop()
	if err := s.cluster.ImportKeys(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	loop := getRateLimits(s.targets[0], "X-API-Key: "+string(local.AppendKey(nil, 0))+"\r\n")
	if r, err := loop.Each(t.Context(), gubernatorNames-3, gubernatorNames); err != nil || r.Good != 3 {
		t.Errorf("got %+v and %v, want 3 good answers", r, err)
	}
}
