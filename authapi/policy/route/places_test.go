package route_test

import (
	"encoding/base64"
	"net/url"
	"strings"
	"testing"

	"github.com/valyala/fasthttp"

	"sluice/authapi/policy/route"
	"sluice/authapi/web/header"
)

// FuzzPlaces compares the removal of a credential from a query with how net/url reads the query.
func FuzzPlaces(f *testing.F) {
	f.Add("a=1&%6bey=a%2B&&keys=2&key&b=%zz")
	places, _ := route.NewPlaces([]string{"query:key"})
	f.Fuzz(func(t *testing.T, query string) {
		kept := places.AppendQuery(nil, []byte(query))
		want, _ := url.ParseQuery(query)
		if sent, bad := places.Find(new(header.Request), []byte(query), false, new([]byte)); want.Get("key") != "" && bad == nil && sent.Value == nil {
			t.Errorf("%q: no credential was found", query)
		}
		want.Del("key")
		if got, _ := url.ParseQuery(string(kept)); got.Encode() != want.Encode() {
			t.Errorf("%q becomes %q", query, kept)
		}
	})
}

// FuzzPlaces_Basic compares what is read from HTTP Basic with what the client encoded.
func FuzzPlaces_Basic(f *testing.F) {
	f.Add("ann", "a:b")
	f.Add("key", "")
	places, _ := route.NewPlaces([]string{"basic"})
	f.Fuzz(func(t *testing.T, user, password string) {
		var sent fasthttp.RequestHeader
		var h header.Request
		sent.Set("Authorization", "Basic "+user)
		h.Read(&sent)
		if _, bad := places.Find(&h, nil, false, new([]byte)); bad != nil {
			t.Errorf("Basic %q: %v, want no problem", user, bad)
		}
		user = strings.ReplaceAll(user, ":", "")
		want := password
		if want == "" {
			want = user
		}
		sent.Set("Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(user+":"+password)))
		h.Read(&sent)
		if sent, _ := places.Find(&h, nil, false, new([]byte)); string(sent.Value) != want {
			t.Errorf("%q and %q give %q, want %q", user, password, sent.Value, want)
		}
	})
}
