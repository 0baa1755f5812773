package netname

import "testing"

func TestHTTPHost(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"a.example": "a.example", "10.0.0.1": "10.0.0.1", "fd00::1": "[fd00::1]", "[fd00::1]": "[fd00::1]", "FD00:0:0::01": "[fd00::1]",
		"": "", "[]": "", "[": "", "A.example": "", "a.example:80": "", "[fd00::1]:80": "", "[fd00::1": "", "[10.0.0.1]": "", "fe80::1%eth0": "",
	} {
		if got := HTTPHost(text); got != want {
			t.Errorf("HTTPHost(%q) = %q, want %q", text, got, want)
		}
	}
}
