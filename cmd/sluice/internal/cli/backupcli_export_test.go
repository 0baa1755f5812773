package cli_test

import (
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"testing"

	"sluice/node/nodetest"
)

func TestExport_ShowsTheKeysOfDeletedAccountsAsRevoked(t *testing.T) {
	t.Parallel()
	s := openShop(t, startShopNode(t), 1)
	id, _ := s.post(s.bob.Token, "api-keys", `{"name": "personal", "organization_id": "PERSONAL", "scopes": ["events:read"]}`)
	leaver := nodetest.SignUp(t, s.member, "leaver")
	dead, _ := s.post(leaver.Token, "api-keys", `{"name": "dead", "organization_id": "`+leaver.Org+`", "scopes": ["events:read"]}`)
	nodetest.Exchange(t, http.MethodDelete, nodetest.PublicURL(s.member)+"/api/v1/auth/me", leaver.Token,
		map[string]string{"password": "a fine long password"}, nil, http.StatusNoContent)
	s.do("owner delete ORG acme --yes")

	type key struct {
		Type, ID  string
		RevokedAt *string `json:"revoked_at"`
	}
	revoked := map[string]bool{}
	for line := range strings.Lines(s.do("export")) {
		var exported, shown key
		if err := json.Unmarshal([]byte(line), &exported); err != nil || exported.Type != "api_key" {
			continue
		}
		if err := json.Unmarshal([]byte(s.do("key show --output json "+exported.ID)), &shown); err != nil {
			t.Fatal(err)
		}
		revoked[exported.ID] = exported.RevokedAt != nil
		if revoked[exported.ID] != (shown.RevokedAt != nil) {
			t.Errorf("the export has %s, but `key show` has revoked_at %v", line, shown.RevokedAt)
		}
	}
	if _, listed := revoked[id]; !listed || revoked[id] || !revoked[dead] {
		t.Errorf("got the revoked keys %v, want %s among them, and not %s", revoked, dead, id)
	}

	// These are the steps of "What a deletion leaves".
	s.says("the ids of deleted users", s.do("audit --event user.deleted"), leaver.ID, true)
	s.says("the log of a deleted account", s.do("audit --output json --organization "+leaver.Org), `"dead"`, true)
	s.do("user delete --yes " + leaver.ID)
	nodetest.WaitFor(t, "the log is erased", func() error {
		if log := s.do("audit --output json --organization " + leaver.Org); strings.Contains(log, `"dead"`) {
			return errors.New(log)
		}
		return nil
	})
}
