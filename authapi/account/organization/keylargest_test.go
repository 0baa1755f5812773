package organization_test

import (
	"fmt"
	"strings"
	"testing"

	"sluice/authapi/apitest"
)

// The command holds the key, the maker's scopes, the audit event and the answer.
func TestCreateKey_TheLargestWithAnIdempotencyKey(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	var scopes, networks, pairs []string
	for i := range 100 {
		scopes = append(scopes, fmt.Sprintf(`"events:%s%03d"`, strings.Repeat("a", 90), i))
	}
	for i := range 50 {
		networks = append(networks, fmt.Sprintf(`"2001:1db8:1111:1111:1111:1111:1111:%x/128"`, 0x1000+i))
		pairs = append(pairs, fmt.Sprintf(`"%s%02d":"%s"`, strings.Repeat("n", 38), i, strings.Repeat("v", 500)))
	}
	metadata := `"metadata":{` + strings.Join(pairs, ",") + `}`
	key := fmt.Sprintf(`{"organization_id":%q,"name":"%s","owner":"%s","scopes":[%s],"allowed_networks":[%s],%s}`,
		p.Org, strings.Repeat("𝒜", 100), strings.Repeat("𝒜", 200), strings.Join(scopes, ","), strings.Join(networks, ","), metadata)
	maker := apitest.SecretOf(e.CreateKey(p.Token, p.Org, "*"))
	for _, c := range []struct{ path, credential, body string }{
		{apitest.KeyListPath, maker, key},
		{"/api/v1/organizations", p.Token, `{"name":"team",` + metadata + `}`},
	} {
		post := func() apitest.Answer {
			return e.Do("POST", c.path, c.body, "Authorization", "Bearer "+c.credential, "Content-Type", "application/json", "Idempotency-Key", c.path)
		}
		first, again := post(), post()
		e.Want(first, 201, "")
		e.Want(again, 201, "")
		if first.Object(t)["id"] != again.Object(t)["id"] {
			t.Errorf("%s: the repetition has the id %v, want %v", c.path, again.Object(t)["id"], first.Object(t)["id"])
		}
	}
}
