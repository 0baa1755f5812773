package proxies

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
)

// This file checks that a site's own lines keep their effect beside Sluice's. Its functions are for siteLines.works.

// The account in a site's own list of passwords.
const (
	siteUser     = "ann"
	sitePassword = "secret"
	siteHash     = "$2a$04$2MD57OPD3pszOqm1l4wYiOodHxdYf/SbssagOej.0C4RWJrP1gT9i"
)

// statusFaults sends a request, and returns a finding unless it gets the wanted status.
func statusFaults(t *testing.T, f *harness.Front, what string, r harness.Request, want int) []string {
	t.Helper()
	if res, _, _ := f.Get(t, f.Client, r); res.Status != want {
		return []string{fmt.Sprintf("%s got %d, want %d", what, res.Status, want)}
	}
	return nil
}

func otherSiteKeepsPassword(t *testing.T, f *harness.Front) (faults []string) {
	host := map[string]string{"Host": "other.example.com"}
	for _, path := range []string{"/grafana/home", siteMetadata} {
		faults = slices.Concat(faults,
			statusFaults(t, f, "a stranger at the other site's "+path, harness.Request{Method: "GET", Path: path, Header: host}, http.StatusUnauthorized),
			statusFaults(t, f, "a key at the other site's "+path, harness.Request{Method: "GET", Path: path, Header: host, Key: f.Writer.Secret}, http.StatusUnauthorized))
	}
	password := mapWith(host, "Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(siteUser+":"+sitePassword)))
	res, _, reached := f.Get(t, f.Client, harness.Request{Method: "GET", Path: "/grafana/home", Header: password})
	if !reached {
		faults = append(faults, fmt.Sprintf("the other site's password got %v, want the application's response", res))
	}
	if got := res.Header.Get("Vary"); got != "" {
		faults = append(faults, fmt.Sprintf("the other site's response has Vary: %s, want none", got))
	}
	return faults
}

// grafanaGets wants the site's own guard to refuse a valid key.
func grafanaGets(status int) func(*testing.T, *harness.Front) []string {
	return func(t *testing.T, f *harness.Front) []string {
		return statusFaults(t, f, "a key at the site's own guard", harness.Request{Method: "GET", Path: "/grafana/home", Key: f.Writer.Secret}, status)
	}
}

func challengeGets(status int) func(*testing.T, *harness.Front) []string {
	return func(t *testing.T, f *harness.Front) []string {
		return statusFaults(t, f, "an ACME challenge", harness.Request{Method: "GET", Path: "/.well-known/acme-challenge/token"}, status)
	}
}

func limitGives429(t *testing.T, f *harness.Front) []string {
	r := harness.Request{Method: "GET", Path: "/admin/users/1", Key: limitedKey(t, f.Protected, 1).Secret}
	return slices.Concat(
		statusFaults(t, f, "a request within the limit", r, http.StatusOK),
		statusFaults(t, f, "a request over the limit", r, http.StatusTooManyRequests))
}

// callerArrives wants the key's id in the query or in X_Caller.
func callerArrives(t *testing.T, f *harness.Front) []string {
	_, s, _ := f.Get(t, f.Client, harness.Request{Method: "GET", Path: "/orders", Key: f.Writer.Secret, Header: forgedHeaders()})
	if got := s.URI + " " + s.Header.Get("X_Caller"); !strings.Contains(got, f.Writer.ID) {
		return []string{fmt.Sprintf("the application got %q, want %s in it", got, f.Writer.ID)}
	}
	return nil
}

// metadataIsSluices wants the node's own response to a request for a route's metadata.
func metadataIsSluices(t *testing.T, f *harness.Front) (faults []string) {
	for _, query := range []string{"", "?a={b}"} {
		r := harness.Request{Method: "GET", Path: siteMetadata + query}
		want, err := harness.Send(f.Cluster.URLs[0], r)
		if err != nil {
			t.Fatal(err)
		}
		res, _, _ := f.Get(t, f.Client, r)
		if res.Status != want.Status || res.Header.Get("RateLimit-Policy") != want.Header.Get("RateLimit-Policy") {
			faults = append(faults, fmt.Sprintf("%s is %v with %v, want %v with %v", r.Path, res, res.Header, want, want.Header))
		}
	}
	return faults
}

func forgeryGets(status int) func(*testing.T, *harness.Front) []string {
	return func(t *testing.T, f *harness.Front) []string {
		r := harness.Request{Method: "GET", Path: "/grafana/home", Key: f.Writer.Secret, Header: forgedHeaders()}
		return statusFaults(t, f, "a key with a forged identity", r, status)
	}
}

func redirectGives(toStranger int) func(*testing.T, *harness.Front) []string {
	return func(t *testing.T, f *harness.Front) []string {
		return slices.Concat(
			statusFaults(t, f, "a key at the redirect", harness.Request{Method: "GET", Path: "/admin/real.txt", Key: f.Writer.Secret}, http.StatusFound),
			statusFaults(t, f, "a stranger at the redirect", harness.Request{Method: "GET", Path: "/admin/real.txt"}, toStranger))
	}
}

// onlyAdmittedAreIntercepted wants /orders in place of the application's errors, but not in place of Sluice's.
func onlyAdmittedAreIntercepted(t *testing.T, f *harness.Front) []string {
	hop := harness.Request{Method: "GET", Path: "/open", Header: map[string]string{"Connection": "X-Auth-Method"}}
	return slices.Concat(
		statusFaults(t, f, "the application's error", harness.Request{Method: "GET", Path: "/open/status/404"}, http.StatusOK),
		statusFaults(t, f, "an identity header in Connection", hop, http.StatusBadRequest),
		metadataIsSluices(t, f))
}

// ownAuthSeesCaller wants ownAuthService to get the key's id, and not its secret.
func ownAuthSeesCaller(t *testing.T, f *harness.Front) []string {
	_, s, _ := f.Get(t, f.Client, harness.Request{Method: "GET", Path: "/orders", Key: f.Writer.Secret, Header: forgedHeaders()})
	if got := s.Header.Get("X-Auth-Seen"); got != f.Writer.ID {
		return []string{fmt.Sprintf("the site's own forward_auth got %q, want %s", got, f.Writer.ID)}
	}
	return nil
}
