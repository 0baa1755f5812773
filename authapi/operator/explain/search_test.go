package explain_test

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest/issuertest"
	"sluice/authapi/operator/explain"
	"sluice/authapi/policy"
)

func TestWhy_FindsWhatSupportHas(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(c *authapi.Config) { c.Limit.APIKey = apitest.Rule(0) })
	p, viewer, stranger := e.Register(), e.Register(), e.Register()
	e.Join(viewer, p.Org, "viewer")
	const long = "cus_NffrFeUfNV2Hib"
	for range 11 {
		e.KeyWith(p.Token, p.Org, object{"name": "Production", "owner": long})
	}
	e.Want(e.Send("PATCH", apitest.OrganizationsPath+p.Org+"/owners/"+long, p.Token, object{"name": "Acme Ltd."}), 200, "")
	key := e.KeyWith(p.Token, p.Org, object{"name": "Production", "owner": "sam"})
	id, prefix := key["id"].(string), key["prefix"].(string)
	request := e.Send("GET", "/api/v1/auth/verify", apitest.SecretOf(key), nil).Header.Get("X-Request-Id")
	hashed := func(text string) explain.Question {
		return explain.Question{SubjectSHA256: fmt.Sprintf("%x", sha256.Sum256([]byte(text)))}
	}
	for q, want := range map[explain.Question]string{
		{Subject: prefix}: id, {Subject: prefix + "…"}: id, {Subject: "production"}: id, {Subject: id, Kind: "api_key"}: id, hashed(request): id,
		{Subject: "acme ltd."}: long, {Subject: strings.ToUpper(long)}: long, hashed(long): long,
	} {
		if a, err := e.Server.Explain.ForOperator(t.Context(), q, ""); a.Subject.ID != want {
			t.Errorf("%+v: an operator finds %+v, %v; want %s", q, a.Subject, err, want)
		}
		if a := e.Send("POST", apitest.OrganizationsPath+p.Org+"/why", p.Token, q); !strings.Contains(a.Body, want) {
			t.Errorf("%+v: the organization finds %s, want %s", q, a.Body, want)
		}
		e.Want(e.Send("POST", apitest.OrganizationsPath+p.Org+"/why", viewer.Token, q), 404, "not_found")
		e.Want(e.Send("POST", apitest.OrganizationsPath+stranger.Org+"/why", stranger.Token, q), 404, "not_found")
	}
	// The console sends a text once its hash is found, so the hash of a secret must not be found.
	e.Want(e.Send("POST", apitest.OrganizationsPath+p.Org+"/why", p.Token, hashed(apitest.SecretOf(key))), 404, "not_found")
	if a, _ := e.Server.Explain.ForOperator(t.Context(), explain.Question{Subject: "Production"}, ""); len(a.Matches) != 10 || a.Subject.Owner != "sam" || a.Subject.Prefix != prefix {
		t.Errorf("got %+v and %v, want the refused key of sam, and ten matches", a.Subject, a.Matches)
	}
}

func TestWhy_FindsAnOwnerByTheBeginningOfItsName(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p, viewer, stranger := e.Register(), e.Register(), e.Register()
	e.Join(viewer, p.Org, "viewer")
	name := func(id, text string) {
		e.Want(e.Send("PATCH", apitest.OrganizationsPath+p.Org+"/owners/"+id, p.Token, object{"name": text}), 200, "")
	}
	for id, text := range map[string]string{"cus_1": "Umbrella Corp", "cus_2": "Οδυσσεύς ΑΕ"} {
		name(id, text)
		for letters, n := []rune(text), 1; n < len(letters); n++ {
			q := explain.Question{Subject: strings.ToUpper(string(letters[:n]))}
			if a, err := e.Server.Explain.ForOperator(t.Context(), q, ""); a.Subject.ID != id {
				t.Errorf("%q finds %+v, %v; want %s", q.Subject, a.Subject, err, id)
			}
			e.Want(e.Send("POST", apitest.OrganizationsPath+p.Org+"/why", p.Token, q), 200, "")
			e.Want(e.Send("POST", apitest.OrganizationsPath+p.Org+"/why", viewer.Token, q), 404, "not_found")
			e.Want(e.Send("POST", apitest.OrganizationsPath+stranger.Org+"/why", stranger.Token, q), 404, "not_found")
			if found, err := e.Server.Explain.Find(t.Context(), q.Subject); len(found) > 0 || err != nil {
				t.Errorf("a reset of %q would change %+v, %v", q.Subject, found, err)
			}
		}
	}
	name("cus_3", "Umbrella")
	for text, want := range map[string]int{"Umbrella": 1, "Umb": 2, "Corp": 0} {
		if a, _ := e.Server.Explain.ForOperator(t.Context(), explain.Question{Subject: text}, ""); len(a.Matches) != want {
			t.Errorf("%q matches %v, want %d owners", text, a.Matches, want)
		}
	}
}

func TestWhy_ListsNamesakesTheRefusedOneFirst(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(c *authapi.Config) { c.Limit.APIKey = apitest.Rule(0) })
	p, namesake := e.Register(), e.Register()
	e.KeyWith(p.Token, p.Org, object{"owner": namesake.Name})
	e.Send("GET", "/api/v1/auth/verify", apitest.SecretOf(e.KeyWith(p.Token, p.Org, object{"name": namesake.Name})), nil)
	a, err := e.Server.Explain.ForOperator(t.Context(), explain.Question{Subject: namesake.Name}, "")
	got := ""
	for _, m := range a.Matches {
		got += fmt.Sprintf("%s %t, ", m.Subject.Kind, m.LastRefusedAt != nil)
	}
	if want := "api_key true, owner false, user false, "; got != want {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
	if a := e.Send("POST", apitest.OrganizationsPath+p.Org+"/why", p.Token, object{"subject": namesake.Name}); strings.Contains(a.Body, "usr_") {
		t.Errorf("an organization finds a user who is not a member: %s", a.Body)
	}
}

func TestWhy_FindsCustomersOfAnotherIssuer(t *testing.T) {
	t.Parallel()
	const user, team = "auth0|5f7c8ec7c33c6c004bbafe82", "org_W30tkcYqnQbDrF2x"
	i := issuertest.Start(t, issuertest.Okta)
	e := apitest.StartAccounts(t, func(c *authapi.Config) {
		apitest.TrustIssuer(c, i)
		c.Limit.Policies = []policy.Policy{{Name: "team", By: []policy.Dimension{policy.ByOrganization}, Rule: apitest.Rule(0)}}
	})
	stranger := e.Register()
	request := e.VerifyBearer(i.Token(issuertest.M{"sub": user, "org": team})).Header.Get("X-Request-Id")
	e.Want(e.VerifyBearer(i.Token(issuertest.M{"sub": "bob", "org": "other"})), 429, "")
	for name, kind := range map[string]string{user: "user", team: "organization"} {
		hash := fmt.Sprintf("%x", sha256.Sum256([]byte(name)))
		for _, q := range []explain.Question{{Subject: name}, {Subject: name, Kind: kind}, {SubjectSHA256: hash}} {
			a, err := e.Server.Explain.ForOperator(t.Context(), q, "")
			if a.Subject.ID != name || a.Subject.Kind != kind || len(a.Refusals) != 1 || a.Refusals[0].RequestID != request {
				t.Errorf("%+v: got %+v, %+v, %v; want the %s and its refusal", q, a.Subject, a.Refusals, err, kind)
			}
			e.Want(e.Send("POST", apitest.OrganizationsPath+stranger.Org+"/why", stranger.Token, q), 404, "not_found")
		}
		if found, err := e.Server.Explain.Find(t.Context(), name); len(found) != 1 || found[0].Subject.Buckets[0].Policy != "team" {
			t.Errorf("%s: found %+v, %v; want the bucket that has refused", name, found, err)
		}
	}
}
