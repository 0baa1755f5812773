package sluice

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"testing"
)

// lastForwarded is the ClientIP of an application behind one proxy.
func lastForwarded(r *http.Request) netip.Addr {
	if entries := forwardedFor(r.Header); len(entries) > 0 {
		return entries[0]
	}
	return netip.Addr{}
}

func TestAuthenticate_AProxyDoesNotPassForItsClients(t *testing.T) {
	var file struct {
		Cases []struct {
			Name            string
			Trusted, Passes bool
			Headers         map[string]string
		}
	}
	must(0, json.Unmarshal(must(os.ReadFile("../forwarding.json")), &file))
	key := newKey(t, KeyCreation{}).Key
	for _, tc := range file.Cases {
		t.Run(tc.Name, func(t *testing.T) {
			options, headers, want := AuthOptions{Route: "office"}, []string{"X-API-Key", key}, "403 network_not_allowed"
			if tc.Trusted {
				options.ClientIP = lastForwarded
			}
			if tc.Passes {
				want = "200 by:api_key"
			}
			for name, value := range tc.Headers {
				headers = append(headers, name, value)
			}
			got, _ := get(serve(t, clientOf(dev.nodes...).Authenticate(options)(showCaller).ServeHTTP), headers...)
			equal(t, "answer", got, want)
		})
	}
}

func TestAuthenticate_TakesARewrittenRemoteAddr(t *testing.T) {
	app := clientOf(dev.nodes...).Authenticate(AuthOptions{Route: "office"})(showCaller)
	for forwarded, want := range map[string]int{"10.1.2.3": 200, "203.0.113.9, 10.1.2.3": 403} {
		for _, remote := range []string{"10.1.2.3", "10.1.2.3:0"} {
			w, r := httptest.NewRecorder(), httptest.NewRequest("GET", "/", nil)
			r.RemoteAddr, r.Header = remote, http.Header{"X-Api-Key": {dev.key}, "X-Forwarded-For": {forwarded}}
			app.ServeHTTP(w, r)
			equal(t, remote+" for "+forwarded, w.Code, want)
		}
	}
}
