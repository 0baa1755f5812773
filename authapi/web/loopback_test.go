package web

import "testing"

func TestSameButLoopbackPort(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		a, b string
		want bool
	}{
		{"sluice", "sluice", true},
		{"http://127.0.0.1:8080", "http://127.0.0.1:9090", true},
		{"http://[::1]:8080", "http://[::1]", true},
		{"http://localhost:1", "http://localhost:2", true},
		{"https://api.example.com", "https://api.example.com:8443", false},
		{"http://127.0.0.1:8080", "https://127.0.0.1:8080", false},
		{"http://127.0.0.1:8080", "http://127.0.0.2:8080", false},
		{"http://127.0.0.1:8080", "http://127.0.0.1:8080/realm", false},
		{"http://127.0.0.1:8080", "", false},
	} {
		if got := SameButLoopbackPort(c.a, c.b); got != c.want {
			t.Errorf("SameButLoopbackPort(%q, %q) = %t", c.a, c.b, got)
		}
	}
}
