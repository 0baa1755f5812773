package config

import (
	"testing"

	"sluice/node/base/finding"
)

func TestMail_SaysThatItLocksNewAccounts(t *testing.T) {
	t.Parallel()
	mail := []string{"SLUICE_MAIL__URL=smtp://127.0.0.1:25", "SLUICE_MAIL__FROM=a@example.com"}
	for setting, want := range map[string]int{
		"SLUICE_AUTH__REGISTRATION=open": 1, "SLUICE_AUTH__REGISTRATION=closed": 0,
		"SLUICE_AUTH__REQUIRE_VERIFIED_EMAIL=true": 0, "SLUICE_AUTH__REQUIRE_VERIFIED_EMAIL=false": 0,
	} {
		c, err := LoadUnchecked("", append([]string{setting}, mail...))
		if got := c.impliedVerificationFindings(); err != nil || len(got) != want {
			t.Errorf("with %s: got %q and %v, want %d findings", setting, finding.Texts(got), err, want)
		}
	}
}
