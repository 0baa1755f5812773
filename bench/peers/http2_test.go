package main

import (
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"sluice/bench/local"
)

func TestHTTP2_EveryProxyCarriesEveryLoad(t *testing.T) {
	for _, r := range measureTable(t, 5*2+1, "-only", "^HTTP/2.*(nginx|Caddy|upload)", "-earlier", built, "-duration", "1s") {
		reference, subject := r.Reference.Rounds[0].Admitted, r.Subject.Rounds[0].Admitted
		if min(reference, subject) == 0 {
			t.Errorf("%s: got %d and %d responses, want some of both", r.Name, reference, subject)
		}
	}
}

func TestHTTP2_WrongResponsesFail(t *testing.T) {
	t.Parallel()
	if _, err := findH2load(); err != nil {
		t.Skip(err)
	}
	start := func(served transfer) *site {
		s, err := startSite(t.Context(), &plan{stderr: io.Discard}, t.TempDir(), served, sluiceProxy(built))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(s.stop)
		return s
	}
	served := download(kib)
	_, err := start(served).h2load(t.Context(), served, requests(8))
	if want := "has not used HTTP/2"; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("without the setting: got %v, want %q", err, want)
	}

	served.http2 = true
	s := start(served)
	for _, test := range []struct {
		key      string
		expected transfer
		want     string
	}{
		{s.key, download(kib - 1), "8192 bytes in 8 responses"},
		{s.key, download(kib + 1), "8192 bytes in 8 responses"},
		{s.key, transfer{upload: 1, download: len("wrong upload")}, "status 400"},
		{"wrong", served, "status 401"},
	} {
		s.key = test.key
		got, err := s.h2load(t.Context(), test.expected, requests(8))
		if err != nil {
			t.Fatal(err)
		}
		if got.Failed != 8 || got.Failure != test.want {
			t.Errorf("got %+v, want 8 failures with %q", got, test.want)
		}
	}
}

func TestHTTP2_ReadsTheLog(t *testing.T) {
	t.Parallel()
	got, err := parseH2loadLog("1000\t200\t30\n990\t-1\t50\n1030\t200\t10\n1040\t200\t20\n")
	want := local.Result{Good: 3, Failed: 1, Failure: "status -1", Elapsed: 70 * time.Microsecond, P50: 30 * time.Microsecond, P99: 50 * time.Microsecond}
	if got != want || err != nil {
		t.Errorf("got %+v and %v, want %+v", got, err, want)
	}
}

func TestProfiles_OneForEachTurn(t *testing.T) {
	dir := t.TempDir()
	measureTable(t, 1, "-only", "^HTTP/2, events to nginx", "-duration", "1s", "-profiles", dir)
	if files, err := os.ReadDir(dir); len(files) == 0 {
		t.Errorf("got no profile (%v), want that of the node's turn", err)
	}
}
