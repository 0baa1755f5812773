package main

import (
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// measureTable measures one round of the rows that args select, of which there must be so many.
func measureTable(t *testing.T, want int, args ...string) []row {
	t.Helper()
	var printed strings.Builder
	file := filepath.Join(t.TempDir(), "table.json")
	args = append(args, "-table", "-sluice", built, "-rounds", "1", "-warmup", "0s", "-concurrency", "3", "-output", file)
	if err := run(t.Context(), args, &printed, &printed); err != nil {
		t.Fatalf("%v\n%s", err, &printed)
	}
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var report struct{ Rows []row }
	if err := json.Unmarshal(data, &report); err != nil {
		t.Fatal(err)
	}
	if len(report.Rows) != want {
		t.Fatalf("got %d rows, want %d", len(report.Rows), want)
	}
	for _, r := range report.Rows {
		if r.LeftOut != "" {
			t.Skip(r.LeftOut)
		}
	}
	return report.Rows
}

func TestHTTPS_EveryProxyCarriesEveryLoad(t *testing.T) {
	for _, r := range measureTable(t, 7*2+2, "-only", "HTTPS.*(nginx|Caddy|upload)", "-earlier", built, "-duration", "200ms") {
		reference, subject := r.Reference.Rounds[0].Admitted, r.Subject.Rounds[0].Admitted
		if min(reference, subject) == 0 {
			t.Errorf("%s: got %d and %d responses, want some of both", r.Name, reference, subject)
		}
	}
}

func TestHTTPS_WrongResponsesFail(t *testing.T) {
	t.Parallel()
	for _, served := range []transfer{download(32 * kib), chunked(eventsType, 4, 8*kib)} {
		s, err := startSite(t.Context(), &plan{stderr: io.Discard}, t.TempDir(), served, sluiceProxy(built))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(s.stop)
		for _, test := range []struct {
			key      string
			expected transfer
			want     string
		}{
			{s.key, download(32*kib - 1), "(32768 bytes)"},
			{s.key, download(32*kib + 1), "(32768 bytes)"},
			{s.key, transfer{upload: 1, download: len("wrong upload")}, "status 400"},
			{"wrong", served, "status 401"},
		} {
			s.key = test.key
			loop := s.loop(test.expected)
			got, err := loop.Once(t.Context(), 0, 1)
			if err != nil {
				t.Fatal(err)
			}
			if got.Failed != 1 || !strings.Contains(got.Failure, test.want) {
				t.Errorf("got %+v, want a failure with %q", got, test.want)
			}
		}
	}
}
