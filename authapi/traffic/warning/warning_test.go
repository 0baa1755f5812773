package warning_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"sluice/authapi/traffic/warning"
)

type fixture struct {
	*warning.Recorder
	now time.Time
	log bytes.Buffer
}

func newFixture() *fixture {
	f := &fixture{now: time.Unix(1_800_000_000, 0)}
	f.Recorder = warning.New(func() time.Time { return f.now }, slog.New(slog.NewTextHandler(&f.log, nil)))
	return f
}

func (f *fixture) report(k *warning.Kind, subject string) {
	f.Report(k, subject, func() []any { return []any{"subject", strings.Clone(subject)} })
}

func (f *fixture) lines() int { return strings.Count(f.log.String(), "\n") }

func TestTable_RowsAreComplete(t *testing.T) {
	codes := map[string]bool{}
	for _, k := range warning.Kinds {
		if codes[k.Code] || !regexp.MustCompile(`^[a-z0-9_]+$`).MatchString(k.Code) || k.Log == "" {
			t.Errorf("%q needs a code in snake case that no other row has, and a message for the log", k.Code)
		}
		codes[k.Code] = true
		if k.Status != "" && (k.Cure != "") != strings.Contains(k.Status, "{cure}") {
			t.Errorf("the status of %s and its cure do not fit together", k.Code)
		}
	}
}

// The model is the time of each subject's last report.
func TestRecorder_AgreesWithAModel(t *testing.T) {
	for seed := range uint64(20) {
		f, random := newFixture(), rand.New(rand.NewPCG(seed, 0))
		seen := map[*warning.Kind]map[string]time.Time{}
		for _, k := range warning.Kinds {
			seen[k] = map[string]time.Time{}
		}
		for step := range 1000 {
			f.now = f.now.Add(time.Duration(random.IntN(10)) * time.Second)
			k, subject := warning.Kinds[random.IntN(len(warning.Kinds))], fmt.Sprint(random.IntN(5))
			f.report(k, subject)
			seen[k][subject] = f.now
			k = warning.Kinds[random.IntN(len(warning.Kinds))]
			var want []string
			for subject, at := range seen[k] {
				if f.now.Sub(at) <= warning.Lasts {
					want = append(want, subject)
				}
			}
			slices.Sort(want)
			if diff := cmp.Diff(want, f.Subjects(k)); diff != "" {
				t.Fatalf("seed %d, step %d, %s (-want +got):\n%s", seed, step, k.Code, diff)
			}
		}
	}
}

func TestRecorder_LogsAsOftenAsTheRowSays(t *testing.T) {
	for k, want := range map[*warning.Kind]int{warning.RequestHeaderRemoved: 1, warning.RefusedPreflight: 3, warning.NoFinalCost: 9} {
		f := newFixture()
		for range 9 {
			f.report(k, "a")
			f.now = f.now.Add(20 * time.Second)
		}
		if got := f.lines(); got != want {
			t.Errorf("%s: got %d lines in three minutes, want %d", k.Code, got, want)
		}
	}
}

func TestRecorder_AFloodIsBoundedAndHidesNoOtherKind(t *testing.T) {
	for _, flooded := range warning.Kinds {
		f := newFixture()
		for i := range 1000 {
			f.report(flooded, fmt.Sprint(i))
		}
		if subjects := len(f.Subjects(flooded)); subjects > 256 || f.lines() > 20 {
			t.Errorf("%s: got %d subjects and %d lines, want at most 256 and 20", flooded.Code, subjects, f.lines())
		}
		if got := testing.AllocsPerRun(10, func() { f.report(flooded, "1"); f.report(flooded, "new") }); got != 0 {
			t.Errorf("%s: %v allocations during the flood, want none", flooded.Code, got)
		}
		for _, k := range warning.Kinds {
			before := f.lines()
			if f.report(k, "real"); k != flooded && (!f.IsOn(k) || f.lines() != before+1) {
				t.Errorf("a flood of %s hides %s", flooded.Code, k.Code)
			}
		}
		f.now = f.now.Add(time.Minute)
		if f.report(flooded, "real"); !slices.Contains(f.Subjects(flooded), "real") {
			t.Errorf("%s: a minute later, a new subject still finds no room", flooded.Code)
		}
	}
}

func TestRecorder_ConcurrentReportsLoseNoSubject(t *testing.T) {
	f := newFixture()
	var reporters sync.WaitGroup
	for i := range 16 {
		reporters.Go(func() { f.report(warning.RefusedPreflight, fmt.Sprint(i/2)) })
	}
	reporters.Wait()
	if got := f.Subjects(warning.RefusedPreflight); len(got) != 8 || f.lines() != 8 {
		t.Errorf("got the subjects %q and %d lines, want 8 of each", got, f.lines())
	}
}

func TestRecorder_NewSettingsEndOnlyTheirWarnings(t *testing.T) {
	f := newFixture()
	f.report(warning.RefusedPreflight, "app")
	f.report(warning.OuterProxy, "192.0.2.1")
	f.SettingsChanged()
	if f.IsOn(warning.RefusedPreflight) || !f.IsOn(warning.OuterProxy) {
		t.Error("want only the warning about the proxy")
	}
}

func TestRecorder_AKnownAddressAllocatesNothing(t *testing.T) {
	f, address := newFixture(), netip.MustParseAddr("2001:db80:1111:2222:3333:4444:5555:6666")
	report := func() { f.ReportAddress(warning.WrongHeader, address, func() []any { return nil }) }
	if got := testing.AllocsPerRun(10, report); got != 0 || !slices.Equal(f.Subjects(warning.WrongHeader), []string{address.String()}) {
		t.Errorf("got %v allocations and the subjects %q", got, f.Subjects(warning.WrongHeader))
	}
}

func TestRecorder_NilIgnoresReports(t *testing.T) {
	var r *warning.Recorder
	r.SettingsChanged()
	r.End(warning.OuterProxy, "")
	r.Hold(warning.IssuerFailing, "", nil)()
	r.Report(warning.OuterProxy, "", func() []any {
		t.Error("a nil recorder has asked for a line of the log")
		return nil
	})
}

func TestRecorder_AHeldWarningLastsUntilItsLastRelease(t *testing.T) {
	f := newFixture()
	fields := func() []any { return nil }
	first, second := f.Hold(warning.IssuerFailing, "a", fields), f.Hold(warning.IssuerFailing, "a", fields)
	f.now = f.now.Add(24 * time.Hour)
	f.SettingsChanged()
	if first(); !f.IsOn(warning.IssuerFailing) {
		t.Error("the warning has ended, although one holder is left")
	}
	if second(); f.IsOn(warning.IssuerFailing) {
		t.Error("the warning has outlasted its holders")
	}
}
