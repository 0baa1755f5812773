package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestForwardPreflights_OnlyItsAbsenceIsNoted(t *testing.T) {
	t.Parallel()
	type result struct{ forwards, noted bool }
	for _, tt := range []struct {
		text      string
		variables []string
		want      result
	}{
		{want: result{forwards: true, noted: true}},
		{text: "[cors]\nmax_age = '1m'", want: result{forwards: true, noted: true}},
		{text: "[cors]\nforward_preflights = true", want: result{forwards: true}},
		{text: "cors = { forward_preflights = false }"},
		{variables: []string{"SLUICE_CORS__FORWARD_PREFLIGHTS=false"}},
	} {
		cfg, err := LoadUnchecked(write(t, tt.text), tt.variables)
		if err != nil {
			t.Fatal(err)
		}
		if got := (result{cfg.CORS.forwardsPreflights(), len(cfg.PreflightNotes()) > 0}); got != tt.want {
			t.Errorf("%q with %q: got %+v, want %+v", tt.text, tt.variables, got, tt.want)
		}
	}
	if !(CORSConfig{}).forwardsPreflights() {
		t.Error("the zero CORSConfig forwards no preflights, want it to forward them")
	}
}

func TestForwardPreflights_ARuleThatUndoesItIsNoted(t *testing.T) {
	t.Parallel()
	for rules, want := range map[string]bool{
		`{ methods = ["*"] }`:                                              false,
		`{ methods = ["GET", "OPTIONS"] }`:                                 true,
		`{ methods = ["OPTIONS"], anonymous = true }, { methods = ["*"] }`: false,
		`{ methods = ["*"] }, { methods = ["OPTIONS"], anonymous = true }`: true,
	} {
		cfg, err := LoadUnchecked(write(t, "[[routes]]\npath = '/a'\nforward_preflights = true\nrules = ["+rules+"]"), nil)
		if err != nil {
			t.Fatal(err)
		}
		if notes := cfg.Notes(); strings.Contains(fmt.Sprint(notes), "remove OPTIONS") != want {
			t.Errorf("%s has the notes %q, want a warning: %v", rules, notes, want)
		}
	}
}
