package upgrade

import (
	"encoding/base64"
	"net/http"
	"strings"
	"testing"
	"time"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/raftfsm/state"
)

// level8Data names the records that are new in level 8.
type level8Data struct {
	At      time.Time // when the archive was made
	ChatKey string    `json:"chat_key"` // its limit is above its plan

	ReinstatedKey string `json:"reinstated_key"`
	UndoableKey   string `json:"undoable_key"` // revoked with all keys of the organization wonka
	LeakedKey     string `json:"leaked_key"`

	ReturnedKey string `json:"returned_key"` // its organization was deleted, and has returned from earlier.backup
	DeletedKey  string `json:"deleted_key"`  // of the deleted organization umbrella
	EndedKey    string `json:"ended_key"`    // of umbrella too, and revoked between earlier.backup and the deletion
}

// younger reports whether the records of an archive that was made at a time are safely within a retention time.
func younger(at time.Time, retentionMillis int64) bool {
	return time.Since(at) < time.Duration(retentionMillis)*time.Millisecond-time.Hour
}

func wantKeys(t *testing.T, c *harness.Cluster, status int, keys ...string) {
	t.Helper()
	for _, key := range keys {
		harness.Must(t, c.URLs[0], whoHas(key), status)
	}
}

// check tries the keys, the route files and the long list of blocks, and reads the usage without a stated cost.
func (d *level8Data) check(t *testing.T, c *harness.Cluster) {
	t.Helper()
	wantKeys(t, c, http.StatusOK, d.ReinstatedKey, d.ReturnedKey)
	wantKeys(t, c, http.StatusUnauthorized, d.LeakedKey, d.EndedKey)
	wantLimit := func(r harness.Request, want string) {
		t.Helper()
		r.Path, r.Address = "/api/v1/auth/verify?anonymous=deny", harness.NewAddress()
		if got := harness.Must(t, c.URLs[0], r, http.StatusOK).Header.Get("X-RateLimit-Limit"); got != want {
			t.Errorf("%v: limit %q, want %s", r.Header, got, want)
		}
	}
	wantLimit(harness.Request{Key: d.ChatKey}, "900")
	for _, credential := range []string{"Token " + d.ChatKey, "Basic " + base64.StdEncoding.EncodeToString([]byte("git:"+d.ChatKey))} {
		wantLimit(harness.Request{Header: map[string]string{
			"Authorization": credential, "X-Forwarded-Method": "GET", "X-Forwarded-Host": "eu.files.example", "X-Forwarded-Uri": "/files/a",
			"X-Forwarded-Site": "eu.files.example",
		}}, "88")
	}
	harness.Must(t, c.URLs[0], harness.Request{Path: "/api/v1/auth/verify?anonymous=deny", Key: d.ChatKey, Address: "2001:db8:131e::1"}, http.StatusForbidden)
	if time.Since(d.At) < 365*24*time.Hour { // usage is kept for 400 days
		day := d.At.Format(time.DateOnly)
		got := c.Operate(t, 1, "key", "usage", "--route", "chat", "--policy", "tokens", "--since", day, "--csv")
		if want := day + ",2,0,0,140,2,140"; !strings.Contains(got, want) {
			t.Errorf("the usage lacks %q:\n%s", want, got)
		}
	}
}

// undo undoes a revocation and a deletion, while the archive is young enough for that.
func (d *level8Data) undo(t *testing.T, c *harness.Cluster) {
	t.Helper()
	wantKeys(t, c, http.StatusUnauthorized, d.UndoableKey, d.DeletedKey)
	if younger(d.At, state.UndoMillis) {
		c.Operate(t, 1, "key", "reinstate", "--organization", "wonka", "--since", d.At.Add(-time.Hour).Format(time.RFC3339))
		wantKeys(t, c, http.StatusOK, d.UndoableKey)
	}
	if _, _, err := c.Command(t, 1, "key", "reinstate", d.LeakedKey); err == nil {
		t.Error("a leaked key was reinstated")
	}
	if !younger(d.At, state.TombstoneMillis) {
		return
	}
	if stdout, _, err := c.Command(t, 1, "import", earlierLines(t, c, "--organization", "umbrella")); err == nil {
		t.Errorf("the import has taken the line of a revoked key:\n%s", stdout)
	}
	wantKeys(t, c, http.StatusOK, d.DeletedKey)
	wantKeys(t, c, http.StatusUnauthorized, d.EndedKey)
}
