package route_test

import (
	"net/url"
	"testing"

	"github.com/valyala/fasthttp"

	"sluice/authapi/policy/route"
)

// FuzzPlaces compares the removal of a credential from a query with how net/url reads the query.
func FuzzPlaces(f *testing.F) {
	f.Add("a=1&%6bey=a%2B&&keys=2&key&b=%zz")
	places, _ := route.NewPlaces([]string{"query:key"})
	f.Fuzz(func(t *testing.T, query string) {
		kept := places.AppendQuery(nil, []byte(query))
		want, _ := url.ParseQuery(query)
		if sent, bad := places.Find(new(fasthttp.RequestHeader), []byte(query)); want.Has("key") && bad == nil && !sent.Present {
			t.Errorf("%q: no credential was found", query)
		}
		want.Del("key")
		if got, _ := url.ParseQuery(string(kept)); got.Encode() != want.Encode() {
			t.Errorf("%q becomes %q", query, kept)
		}
	})
}
