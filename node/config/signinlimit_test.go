package config

import "testing"

// TestLimits_SignIn: sign-ins have at least the limit of other anonymous requests, unless they have one of their own.
func TestLimits_SignIn(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		file, settings string
		want           int64
	}{
		{"", "", 100},
		{"[limits]\ndead_after = \"20s\"\n[limits.anonymous]\nlimit = 99\n", "", 100},
		{"[limits.anonymous]\nlimit = 5000\n", "", 5000},
		{"[limits.anonymous]\nlimit = 5000\n", "[limits.anonymous]\nlimit = 10\n", 100},
		{"[limits.anonymous]\nlimit = 5000\n[limits.sign_in]\nlimit = 7\n", "", 7},
		{"[limits.anonymous]\nlimit = 5000\n", "[limits.sign_in]\nlimit = 8\n", 8},
		{"[limits.sign_in]\nlimit = 7\n", "[limits.anonymous]\nlimit = 5000\n", 7},
	} {
		live, err := liveBase(t, c.file).WithSettings("s.toml", c.settings)
		if err != nil {
			t.Fatalf("%q, %q: %v", c.file, c.settings, err)
		}
		if got := live.Config.Limits.SignIn.Limit; got != c.want {
			t.Errorf("%q with the settings %q: %d, want %d", c.file, c.settings, got, c.want)
		}
	}
}

// TestOpen_SignIn: programs that raise the limit of anonymous requests raise that of sign-ins.
func TestOpen_SignIn(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ signIn, want int64 }{{0, 5000}, {100, 5000}, {7, 7}} {
		cfg := Default()
		cfg.Limits.Anonymous.Limit = 5000
		if cfg.Limits.SignIn.Limit = c.signIn; c.signIn == 0 {
			cfg.Limits.SignIn = RuleConfig{}
		}
		if cfg.RaiseSignIn(); cfg.Limits.SignIn.Limit != c.want {
			t.Errorf("%d: %d, want %d", c.signIn, cfg.Limits.SignIn.Limit, c.want)
		}
	}
}
