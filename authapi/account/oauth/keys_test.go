package oauth

import "testing"

func TestAccessTokenHash(t *testing.T) {
	t.Parallel()
	for algorithm, want := range map[string]string{
		"RS256":   "77QmUPtjPfzWtF2AnpK9RQ", // OpenID Connect Core 1.0, appendix A.3
		"ES384":   "jtAeDp945y1dDqU3nkIVGNZP1HjH_MFs",
		"PS512":   "q7nS86GgvvFaZkzALLWqJYaJIKw2wCDAVfCAsm5CrBM",
		"Ed25519": "q7nS86GgvvFaZkzALLWqJYaJIKw2wCDAVfCAsm5CrBM",
	} {
		if got := accessTokenHash(algorithm, "jHkWEdUXMU1BwAsC4vtUsZwnNvTIxEl0z9K3vx5KF0Y"); got != want {
			t.Errorf("%s: got %s, want %s", algorithm, got, want)
		}
	}
}
