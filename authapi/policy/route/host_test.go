package route_test

import (
	"testing"

	"sluice/authapi/policy/route"
	"sluice/authapi/web/header"
)

func TestHost_MostExactWins(t *testing.T) {
	m, err := route.NewMatcher([]route.Route{
		{Name: "any", PathPrefix: "/a/b/c"},
		{Name: "wildcard", Host: "*.example.com", PathPrefix: "/a/b"},
		{Name: "deeper", Host: "*.eu.example.com", PathPrefix: "/a/b"},
		{Name: "exact", Host: "www.example.com", PathPrefix: "/a"},
		{Name: "elsewhere", Host: "shop.example.com", PathPrefix: "/x"},
	})
	if err != nil {
		t.Fatal(err)
	}
	for host, want := range map[string]string{
		"acme.example.com": "wildcard", "ACME.Example.com.:8443": "wildcard", "eu.example.com": "wildcard", "shop.example.com": "wildcard",
		"acme.eu.example.com": "deeper", "www.example.com": "exact",
		"example.com": "any", "a.b.example.com": "any", "acmeexample.com": "any", "acme.example.com.evil.example": "any",
		".example.com": "refused", "*.example.com": "refused", "a,b.example.com": "refused", "": "refused",
	} {
		q := &route.Request{Method: []byte("GET"), Host: []byte(host), Path: []byte("/a/b/c"), Client: new(header.Request), Names: route.SentNames}
		got := "refused"
		if n := m.Match(q); n.Route != nil {
			got = n.Route.Name
		}
		if got != want {
			t.Errorf("%q: got %s, want %s", host, got, want)
		}
	}
}
