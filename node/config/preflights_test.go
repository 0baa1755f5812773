package config

import (
	"fmt"
	"strings"
	"testing"
)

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
