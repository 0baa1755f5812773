package limitcli

import (
	"strings"
	"testing"

	"sluice/authapi/explain"
)

func TestWhy_PromisesNoPassBesideANote(t *testing.T) {
	a := explain.Answer{Subject: explain.Subject{Note: "the balance is empty"}}
	a.Limits = []explain.Limit{{Policy: "api_key", NextPass: &a.At}}
	var out strings.Builder
	if err := writeWhy(&out, a); err != nil || !strings.Contains(out.String(), a.Subject.Note) || strings.Contains(out.String(), "passes") {
		t.Errorf("got %q, %v", out.String(), err)
	}
}
