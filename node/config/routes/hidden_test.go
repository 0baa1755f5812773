package routes_test

import (
	"regexp"
	"strings"
	"testing"

	"sluice/authapi/policy/route"
	"sluice/node/config/routes"
	"sluice/node/internal/finding"
)

func TestNotes_HiddenRoutes(t *testing.T) {
	t.Parallel()
	// at returns a gateway route that is named after its host and path. A "$" at the end makes it exact.
	at := func(name string) routes.Entry {
		place, exact := strings.CutSuffix(name, "$")
		host, path, _ := strings.Cut(place, "/")
		return routes.Entry{Name: name, Host: host, Path: "/" + path, Exact: exact, Upstream: "http://app"}
	}
	metadata := routes.Entry{Name: "metadata", Path: route.MetadataPath}
	open := at("a/")
	open.Rules = []routes.Rule{{Methods: []string{"GET"}, Anonymous: true}}
	subject := regexp.MustCompile(`^routes\[\d+\] (.*), because a route with a host wins.*`)
	for name, test := range map[string]struct {
		list []routes.Entry
		want string
	}{
		"a host on the broad route": {[]routes.Entry{at("a/"), at("/mcp")}, "(/mcp) is hidden by the route a/ on a"},
		"two hosts":                 {[]routes.Entry{at("a/"), at("b/"), at("/mcp")}, "(/mcp) is hidden by the route a/ on a and by the route b/ on b"},
		"the route that wins":       {[]routes.Entry{at("a/"), at("a/v1"), at("/v1/{id}/x")}, "(/v1/{id}/x) is hidden by the route a/v1 on a"},
		"a template":                {[]routes.Entry{at("a/users/{id}"), at("/users/me")}, "(/users/me) is hidden by the route a/users/{id} on a"},
		"only the paths below":      {[]routes.Entry{at("a/"), at("a/mcp$"), at("/mcp")}, "(/mcp) is hidden by the route a/ on a"},
		"only the path itself":      {[]routes.Entry{at("a/"), at("a/mcp/{id}"), at("/mcp")}, "(/mcp) is hidden by the route a/ on a"},
		"a host on both":            {[]routes.Entry{at("a/"), at("a/mcp")}, ""},
		"replaced on that host":     {[]routes.Entry{at("a/"), at("a/mcp"), at("/mcp"), at("/")}, ""},
		"a host on the narrow one":  {[]routes.Entry{at("/"), at("a/mcp")}, ""},
		"other paths":               {[]routes.Entry{at("a/m"), at("a/$"), at("/mcp")}, ""},
		"metadata that is served":   {[]routes.Entry{at("a/"), metadata}, ""},
		"metadata of an upstream":   {[]routes.Entry{open, metadata}, "(metadata) is hidden by the route a/ on a"},
	} {
		notes := strings.Join(finding.Texts(routes.Findings(test.list, []string{"localhost"})), "\n")
		if got := subject.ReplaceAllString(notes, "$1"); got != test.want {
			t.Errorf("%s: got the notes %q, want only %q", name, notes, test.want)
		}
	}
}

func TestNotes_WildcardHosts(t *testing.T) {
	t.Parallel()
	at := func(host, path string) routes.Entry {
		return routes.Entry{Name: host + path, Host: host, Path: path, Upstream: "http://app"}
	}
	for _, test := range []struct {
		list []routes.Entry
		want string
	}{
		{[]routes.Entry{at("*.a", "/"), at("", "/mcp")}, "(/mcp) is hidden by the route *.a/ on *.a, because a route with a host wins"},
		{[]routes.Entry{at("www.a", "/"), at("*.a", "/mcp")}, "(*.a/mcp) is hidden by the route www.a/ on www.a, because an exact host wins"},
		{[]routes.Entry{at("www.b", "/"), at("*.a", "/mcp")}, ""},
		{[]routes.Entry{at("*.a", "/"), at("www.a", "/mcp")}, ""},
		{[]routes.Entry{at("*.a", "/console")}, "at /console on api.a, because Sluice handles them first: give Sluice its own host name, and remove api.a from"},
		{[]routes.Entry{at("*.b", "/console")}, ""},
	} {
		notes := strings.Join(finding.Texts(routes.Findings(test.list, []string{"localhost", "api.a"})), "\n")
		if !strings.Contains(notes, test.want) || (notes == "") != (test.want == "") {
			t.Errorf("got the notes %q, want %q", notes, test.want)
		}
	}
}
