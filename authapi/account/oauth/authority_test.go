package oauth_test

import (
	"crypto/x509"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"testing"

	"sluice/authapi"
	"sluice/authapi/account/oauth"
	"sluice/authapi/apitest"
)

func TestProvider_TrustsItsOwnAuthority(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, func(c *authapi.Config) {
		google, other := &c.OAuth.Providers[0], &c.OAuth.Providers[1]
		plain, err := url.Parse(google.Issuer)
		if err != nil {
			t.Fatal(err)
		}
		secure := httptest.NewTLSServer(httputil.NewSingleHostReverseProxy(plain))
		t.Cleanup(secure.Close)
		google.TokenURL = secure.URL + "/token"
		*other = *google
		other.Name, other.Kind = "other", oauth.KindOIDC
		google.CA = x509.NewCertPool()
		google.CA.AddCert(secure.Certificate())
	}).Ready("google").Ready("other")
	x.Want(x.SignIn(x.Browser(), "google", ""), 200, "")
	before := x.IDP.Requests("/token")
	x.SignIn(x.Browser(), "other", "")
	if got := x.IDP.Requests("/token") - before; got != 0 {
		t.Errorf("a provider without the authority sent %d requests to the same server, want none", got)
	}
}
