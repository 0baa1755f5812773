package systemtest

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
)

// This file checks that a site's own lines keep their effect beside Sluice's. Its functions are for siteLines.works.

// The account in a site's own list of passwords.
const (
	siteUser     = "ann"
	sitePassword = "secret"
	siteHash     = "$2a$04$2MD57OPD3pszOqm1l4wYiOodHxdYf/SbssagOej.0C4RWJrP1gT9i"
)

// statusFaults sends a request, and returns a finding unless it gets the wanted status.
func statusFaults(t *testing.T, f *front, what string, r request, want int) []string {
	t.Helper()
	if res, _, _ := f.get(t, f.client, r); res.status != want {
		return []string{fmt.Sprintf("%s got %d, want %d", what, res.status, want)}
	}
	return nil
}

func otherSiteKeepsPassword(t *testing.T, f *front) (faults []string) {
	host := map[string]string{"Host": "other.example.com"}
	for _, path := range []string{"/grafana/home", siteMetadata} {
		faults = slices.Concat(faults,
			statusFaults(t, f, "a stranger at the other site's "+path, request{method: "GET", path: path, header: host}, http.StatusUnauthorized),
			statusFaults(t, f, "a key at the other site's "+path, request{method: "GET", path: path, header: host, key: f.writer.secret}, http.StatusUnauthorized))
	}
	password := mapWith(host, "Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(siteUser+":"+sitePassword)))
	res, _, reached := f.get(t, f.client, request{method: "GET", path: "/grafana/home", header: password})
	if !reached {
		faults = append(faults, fmt.Sprintf("the other site's password got %v, want the application's response", res))
	}
	if got := res.header.Get("Vary"); got != "" {
		faults = append(faults, fmt.Sprintf("the other site's response has Vary: %s, want none", got))
	}
	return faults
}

// grafanaGets wants the site's own guard to refuse a valid key.
func grafanaGets(status int) func(*testing.T, *front) []string {
	return func(t *testing.T, f *front) []string {
		return statusFaults(t, f, "a key at the site's own guard", request{method: "GET", path: "/grafana/home", key: f.writer.secret}, status)
	}
}

func challengeGets(status int) func(*testing.T, *front) []string {
	return func(t *testing.T, f *front) []string {
		return statusFaults(t, f, "an ACME challenge", request{method: "GET", path: "/.well-known/acme-challenge/token"}, status)
	}
}

func limitGives429(t *testing.T, f *front) []string {
	r := request{method: "GET", path: "/admin/users/1", key: f.limitedKey(t, 1).secret}
	return slices.Concat(
		statusFaults(t, f, "a request within the limit", r, http.StatusOK),
		statusFaults(t, f, "a request over the limit", r, http.StatusTooManyRequests))
}

// callerArrives wants the key's id in the query or in X_Caller.
func callerArrives(t *testing.T, f *front) []string {
	_, s, _ := f.get(t, f.client, request{method: "GET", path: "/orders", key: f.writer.secret, header: forgedHeaders()})
	if got := s.uri + " " + s.header.Get("X_Caller"); !strings.Contains(got, f.writer.id) {
		return []string{fmt.Sprintf("the application got %q, want %s in it", got, f.writer.id)}
	}
	return nil
}

// metadataIsSluices wants the node's own response to a request for a route's metadata.
func metadataIsSluices(t *testing.T, f *front) (faults []string) {
	for _, query := range []string{"", "?a={b}"} {
		r := request{method: "GET", path: siteMetadata + query}
		want, err := send(f.cluster.urls[0], r)
		if err != nil {
			t.Fatal(err)
		}
		res, _, _ := f.get(t, f.client, r)
		if res.status != want.status || res.header.Get("RateLimit-Policy") != want.header.Get("RateLimit-Policy") {
			faults = append(faults, fmt.Sprintf("%s is %v with %v, want %v with %v", r.path, res, res.header, want, want.header))
		}
	}
	return faults
}

func forgeryGets(status int) func(*testing.T, *front) []string {
	return func(t *testing.T, f *front) []string {
		r := request{method: "GET", path: "/grafana/home", key: f.writer.secret, header: forgedHeaders()}
		return statusFaults(t, f, "a key with a forged identity", r, status)
	}
}

func redirectGives(toStranger int) func(*testing.T, *front) []string {
	return func(t *testing.T, f *front) []string {
		return slices.Concat(
			statusFaults(t, f, "a key at the redirect", request{method: "GET", path: "/admin/real.txt", key: f.writer.secret}, http.StatusFound),
			statusFaults(t, f, "a stranger at the redirect", request{method: "GET", path: "/admin/real.txt"}, toStranger))
	}
}

// onlyAdmittedAreIntercepted wants /orders in place of the application's errors, but not in place of Sluice's.
func onlyAdmittedAreIntercepted(t *testing.T, f *front) []string {
	hop := request{method: "GET", path: "/open", header: map[string]string{"Connection": "X-Auth-Method"}}
	return slices.Concat(
		statusFaults(t, f, "the application's error", request{method: "GET", path: "/open/status/404"}, http.StatusOK),
		statusFaults(t, f, "an identity header in Connection", hop, http.StatusBadRequest),
		metadataIsSluices(t, f))
}

// ownAuthSeesCaller wants ownAuthService to get the key's id, and not its secret.
func ownAuthSeesCaller(t *testing.T, f *front) []string {
	_, s, _ := f.get(t, f.client, request{method: "GET", path: "/orders", key: f.writer.secret, header: forgedHeaders()})
	if got := s.header.Get("X-Auth-Seen"); got != f.writer.id {
		return []string{fmt.Sprintf("the site's own forward_auth got %q, want %s", got, f.writer.id)}
	}
	return nil
}
