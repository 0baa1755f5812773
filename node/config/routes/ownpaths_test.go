package routes_test

import (
	"strings"
	"testing"

	"sluice/node/base/finding"
	"sluice/node/config/routes"
)

func TestNotes_WildcardHosts(t *testing.T) {
	t.Parallel()
	at := func(host, path string) routes.Entry {
		return routes.Entry{Name: host + path, Host: host, Path: path, Upstream: "http://app"}
	}
	for _, test := range []struct {
		list []routes.Entry
		want string
	}{
		{[]routes.Entry{at("*.a", "/console")}, "at /console on api.a, because Sluice handles them first: give Sluice its own host name, and remove api.a from"},
		{[]routes.Entry{at("*.b", "/console")}, ""},
	} {
		notes := strings.Join(finding.Texts(routes.Findings(test.list, []string{"localhost", "api.a"})), "\n")
		if !strings.Contains(notes, test.want) || (notes == "") != (test.want == "") {
			t.Errorf("got the notes %q, want %q", notes, test.want)
		}
	}
}
