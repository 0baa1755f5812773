package gateway_test

import (
	"math/rand/v2"
	"net/http"
	"strings"
	"testing"

	"sluice/authapi/apitest"
)

// TestCaching_PrivateUnlessTheApplicationDecides combines directives in any order, case and number of lines.
func TestCaching_PrivateUnlessTheApplicationDecides(t *testing.T) {
	t.Parallel()
	directives := []struct {
		text    string
		decides bool
	}{
		{"public", true}, {"s-maxage=60", true}, {"private", true}, {"no-store", true},
		{"max-age=60", false}, {"no-cache", false}, {"must-revalidate", false}, {"immutable", false}, {"publicly", false},
		{"x-no-store", false}, {`private="Set-Cookie"`, false}, {`no-cache="a, public, b"`, false},
		{"x=" + strings.Repeat("a", 200), false},
	}
	e := apitest.StartGateway(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header()["Cache-Control"] = r.Header["Respond-With"]
	}, nil)
	key, random := e.PutKey(nil, "events:read"), rand.New(rand.NewPCG(1, 2))
	for range 200 {
		var headers, sent []string
		decided := false
		for i := range random.IntN(4) {
			d := directives[random.IntN(len(directives))]
			if random.IntN(3) == 0 {
				d.text = strings.ToUpper(d.text)
			}
			sent, decided = append(sent, d.text), decided || d.decides
			if i == 0 || random.IntN(2) == 0 {
				headers = append(headers, "Respond-With", d.text)
			} else {
				headers[len(headers)-1] += ", " + d.text
			}
		}
		got := func(headers ...string) []string {
			return e.Do("GET", "/api/v1/events", "", headers...).Header.Values("Cache-Control")
		}
		joined := func(list []string) string { return strings.ReplaceAll(strings.Join(list, ","), " ", "") }
		if lines := got(headers...); joined(lines) != joined(sent) {
			t.Errorf("without a credential, %q becomes %q", sent, lines)
		}
		want := sent
		if !decided {
			want = append([]string{"private"}, sent...)
		}
		if lines := got(append(headers, "X-API-Key", key)...); len(lines) != 1 || joined(lines) != joined(want) {
			t.Errorf("with a key, %q becomes %q, want %q in one line", sent, lines, want)
		}
	}
}
