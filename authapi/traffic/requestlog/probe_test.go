package requestlog

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

const probeID = "LBQ2YV7K4MZXW3TD6HRJ5NCFPA"

func keep(p *Probes, target string) bool {
	return p.Keep([]byte(target), func() ProbeRecord { return ProbeRecord{Path: target} })
}

func TestProbes_KeepOnlyAnnouncedRequests(t *testing.T) {
	var p Probes
	p.Begin(probeID)
	for _, target := range []string{
		"", "/", "/?sluice-probe", "/?sluice-probe=", "/?sluice-probe=" + probeID, "/?sluice-probe=" + probeID + "-", "/" + ProbeQuery(probeID, 1),
		"/?" + ProbeQuery(probeID[1:], 1), "/?" + ProbeQuery(probeID+"A", 1), "/?x" + ProbeQuery(probeID, 1), "/?" + ProbeQuery(probeID, -1),
	} {
		if keep(&p, target) {
			t.Errorf("%q is kept", target)
		}
	}
	keep(&p, "/a?"+ProbeQuery(probeID, 7))
	keep(&p, "https://a.example/b?page=2&"+ProbeQuery(probeID, 1023)+"&added=1")
	records, complete := p.End(probeID)
	if len(records) != 2 || records[0].Request != 7 || records[1].Request != 1023 || !complete {
		t.Errorf("got %+v and %v, want all records of the requests 7 and 1023", records, complete)
	}
	if records, complete := p.End(probeID); records != nil || complete || p.Running() {
		t.Errorf("after the end, got %+v and %v, and Running is %v", records, complete, p.Running())
	}
}

func TestProbes_AreBounded(t *testing.T) {
	var p Probes
	id := func(n int) string { return fmt.Sprint(probeID, n) }
	for n := range MaxProbes + 1 {
		if got, want := p.Begin(id(n)), n < MaxProbes; got != want {
			t.Errorf("probe %d begins: %v, want %v", n, got, want)
		}
	}
	if !p.Begin(id(0)) {
		t.Error("a repeated announcement is refused")
	}
	for range MaxProbeRecords + 1 {
		keep(&p, "/?"+ProbeQuery(id(0), 1))
	}
	keep(&p, "/?"+ProbeQuery(id(1), 1))
	if records, complete := p.End(id(0)); len(records) != MaxProbeRecords || complete {
		t.Errorf("the full probe has %d records, and complete is %v", len(records), complete)
	}
	if records, complete := p.End(id(1)); len(records) != 1 || !complete {
		t.Errorf("another probe has %d records, and complete is %v", len(records), complete)
	}
}

func TestProbes_UnmarkedChecksDisplaceNothing(t *testing.T) {
	var p Probes
	p.Begin(probeID)
	for range 2 * MaxProbeRecords {
		p.KeepUnmarked(ProbeRecord{})
	}
	keep(&p, "/?"+ProbeQuery(probeID, 1))
	if records, complete := p.End(probeID); len(records) != 1+maxUnmarked || records[0].Request != 1 || !complete {
		t.Errorf("got %d records, and complete is %v; want the marked one and %d others", len(records), complete, maxUnmarked)
	}
}

func TestProbes_EndAfterAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p Probes
		p.Begin(probeID)
		time.Sleep(time.Minute - time.Second)
		if !keep(&p, "/?"+ProbeQuery(probeID, 1)) {
			t.Error("the probe has ended early")
		}
		time.Sleep(2 * time.Second)
		if p.Running() {
			t.Error("requests still pay for the probe")
		}
		if _, complete := p.End(probeID); complete {
			t.Error("the forgotten records count as complete")
		}
	})
}

func FuzzProbes_Keep(f *testing.F) {
	f.Add("/a?page=2&" + ProbeQuery(probeID, 12))
	f.Add("?sluice-probe=&sluice-probe=" + probeID + "-99999999999999999999")
	f.Fuzz(func(t *testing.T, target string) {
		var p Probes
		p.Begin(probeID)
		kept := keep(&p, target)
		records, _ := p.End(probeID)
		if kept != (len(records) == 1) {
			t.Fatalf("Keep returned %v, and the records are %+v", kept, records)
		}
		if kept && !strings.Contains(target, ProbeParameter+"="+probeID+"-") {
			t.Errorf("%q is kept without the probe's id", target)
		}
	})
}
