package limitcli

import (
	"strings"
	"testing"

	"sluice/authapi/operator/explain"
	"sluice/authapi/traffic/requestlog"
)

func TestWhy_PromisesNoPassBesideANote(t *testing.T) {
	a := explain.Answer{Subject: explain.Subject{Note: "the balance is empty"}}
	a.Limits = []explain.Limit{{Policy: "api_key", NextPass: &a.At}}
	var out strings.Builder
	if err := writeWhy(&out, a); err != nil || !strings.Contains(out.String(), a.Subject.Note) || strings.Contains(out.String(), "passes") {
		t.Errorf("got %q, %v", out.String(), err)
	}
}

func TestWhy_NamesTheUpstreamsRefusals(t *testing.T) {
	var out strings.Builder
	err := writeWhy(&out, explain.Answer{UpstreamRefusals: map[string]int{"busy": 2}})
	if want := "the upstream of route busy has responded with 429 to 2 of"; err != nil || !strings.Contains(out.String(), want) {
		t.Errorf("got %q and %v, want %q in it", out.String(), err, want)
	}
}

func TestWhy_NamesTheCauseOfADefaultCost(t *testing.T) {
	var out strings.Builder
	writeRecord(&out, &requestlog.Record{Costs: []requestlog.Cost{{Policy: "credits", Units: 9, Basis: requestlog.BasisUnreadableRequest}}})
	if want := "9 (unreadable_request)\n    the upstream was not asked for the usage"; !strings.Contains(out.String(), want) {
		t.Errorf("got %q, want %q in it", out.String(), want)
	}
}

func TestWhy_LeadsWithWhatIsUsedUp(t *testing.T) {
	a := explain.Answer{Next: &explain.Prediction{Passes: true}}
	a.Limits = []explain.Limit{{Policy: "api_key", Limit: 100, Remaining: 1, Cost: 1}, {Policy: "geocode", Limit: 100, Remaining: 5, Cost: 10}}
	var out strings.Builder
	writeWhy(&out, a)
	if want := "requests that need geocode are refused\nthe next request passes now"; !strings.Contains(out.String(), want) {
		t.Errorf("got %q, want %q in it", out.String(), want)
	}
}
