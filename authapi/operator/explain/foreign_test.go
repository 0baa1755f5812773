package explain_test

import (
	"slices"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest/issuertest"
	"sluice/authapi/operator/explain"
	"sluice/authapi/traffic/requestlog"
)

func TestWhy_KeepsTwoIssuersApart(t *testing.T) {
	t.Parallel()
	staff, customers := issuertest.Start(t, issuertest.Okta), issuertest.Start(t, issuertest.Okta)
	e := apitest.StartAccounts(t, func(c *authapi.Config) {
		apitest.TrustIssuer(c, staff)
		apitest.TrustIssuer(c, customers)
		c.Limit.User = apitest.Rule(1)
	})
	why := func(subject string) explain.Answer {
		t.Helper()
		a, err := e.Server.Explain.ForOperator(t.Context(), explain.Question{Subject: subject}, "")
		if err != nil {
			t.Fatalf("%s: %v", subject, err)
		}
		return a
	}
	for _, i := range []*issuertest.Issuer{staff, customers} {
		e.Clock.Advance(time.Second)
		token := i.Token(issuertest.M{"sub": "auth0#44", "org": "team"})
		for range 2 { // the second request is refused
			a := why(e.VerifyBearer(token).Header.Get("X-Request-Id"))
			if got, want := [2]string{a.Subject.Issuer, a.Requests[0].Issuer}, [2]string{i.Name, i.Name}; got != want {
				t.Errorf("the sender and the record have the issuers %q, want %q", got, want)
			}
		}
	}
	// Without this filter, one user's 200 would hide the other's spent limit.
	if got := e.Server.Edge.RequestLog().Find(requestlog.Filter{Issuer: staff.Name}, "", 10).Records; len(got) != 2 {
		t.Errorf("got the records %+v, want the two of one issuer", got)
	}
	for _, id := range []string{"auth0#44", "team"} {
		both := why(id)
		if len(both.Refusals) != 1 {
			t.Errorf("%s: got the refusals %+v, want only that of the first match", id, both.Refusals)
		}
		var issuers []string
		for _, m := range both.Matches {
			for _, r := range why(m.Subject.Exact()).Refusals {
				issuers = append(issuers, r.Issuer)
			}
		}
		if want := []string{customers.Name, staff.Name}; !slices.Equal(issuers, want) {
			t.Errorf("%s: the matches have refusals of %q, want %q", id, issuers, want)
		}
		for text, want := range map[string]int{id: 2, staff.Name + "#" + id: 1} {
			if found, err := e.Server.Explain.Find(t.Context(), text); len(found) != want {
				t.Errorf("%s: a reset finds %+v and %v, want %d subjects", text, found, err, want)
			}
		}
	}
}
