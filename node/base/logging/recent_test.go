package logging

import (
	"log/slog"
	"strings"
	"testing"
)

func TestRecent_AnErrorOutlastsAFlood(t *testing.T) {
	var r Recent
	var written, kept strings.Builder
	log := r.Tee(slog.New(slog.NewTextHandler(&written, nil))).With("node", "a")
	log.Error("cause")
	log.Debug("hidden")
	for i := range 5000 {
		log.Info("flood", "i", i)
	}
	if err := r.Print(&kept); err != nil {
		t.Fatal(err)
	}
	first, rest, _ := strings.Cut(kept.String(), "\n")
	if !strings.HasSuffix(first, `"msg":"cause","node":"a"}`) || !strings.HasSuffix(rest, "4999}\n") || strings.Contains(rest, "hidden") {
		t.Errorf("kept %s and %.300s", first, rest)
	}
	if n := len(rest) - strings.Count(rest, "\n"); n > recentBytes || n < recentBytes/2 {
		t.Errorf("kept %d bytes of one level", n)
	}
	if n := strings.Count(written.String(), "node=a"); n != 5001 {
		t.Errorf("the log itself has %d lines", n)
	}
}
