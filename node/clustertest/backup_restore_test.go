package clustertest_test

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"sluice/limiter/base/longtest"
	"sluice/node/base/tomlfile"
	"sluice/node/config"
	"sluice/node/nodetest"
	"sluice/node/secret"
	"sluice/raftfsm/backupfile"
)

func TestRestore_IntoAnotherCluster_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	key := tomlfile.Secret(secret.New())
	source := nodetest.Start(t, 1, nodetest.WithSecretsKey(key))
	anna := nodetest.SignUp(t, source.Members[0], "anna")
	var apiKey struct{ Key, ID string }
	nodetest.Exchange(t, "POST", nodetest.PublicURL(source.Members[0])+"/api/v1/api-keys", anna.Token, map[string]any{
		"name": "k", "organization_id": anna.Org, "scopes": []string{"organizations:read"}}, &apiKey, 201)
	want := nodetest.ContentHash(t, source.Members[0])
	data := nodetest.TakeBackup(t, source.Members[0], "")

	target := nodetest.Start(t, 3, nodetest.WithSecretsKey(key))
	// Damage, whatever kind, is found before anything happens.
	damaged := bytes.Clone(data)
	damaged[len(damaged)/2] ^= 1
	for _, bad := range [][]byte{damaged, data[:len(data)-1], nil, []byte("hello")} {
		if _, p := nodetest.SendBackup(t, target.Members[0], "", bad, http.StatusUnprocessableEntity); p.Code != "invalid_backup" {
			t.Errorf("problem %+v", p)
		}
	}
	followers := target.Followers()
	before := target.Members[0].Node.Rosters()
	restored, _ := nodetest.SendBackup(t, target.Members[followers[0]], "", data, 200)
	if restored.Holds.ContentHash != want || restored.From.NodeID != source.Members[0].Node.ID() {
		t.Errorf("restored %+v", restored)
	}
	for i, m := range target.Members {
		if got := nodetest.ContentHash(t, m); got != want {
			t.Errorf("node %d has the content hash %s, want %s", i, got, want)
		}
		// Her session and her key are good there, on every node.
		nodetest.Exchange(t, "GET", nodetest.PublicURL(m)+"/api/v1/auth/me", anna.Token, nil, nil, 200)
		nodetest.Exchange(t, "GET", nodetest.PublicURL(m)+"/api/v1/auth/me", apiKey.Key, nil, nil, 200)
	}
	after := target.Members[0].Node.Rosters()
	if after.Horizon < before.Horizon || len(after.Rosters) < len(before.Rosters) || after.Rosters[0].Index != before.Rosters[0].Index {
		t.Errorf("shares: %+v, before %+v", after, before)
	}
	// The cluster goes on, and so do its nodes after a restart, with snapshot and log as they are.
	bert := nodetest.SignUp(t, target.Members[1], "bert")
	for i := range target.Members {
		target.Stop(i)
	}
	for i := range target.Members {
		target.Start(i)
	}
	target.WaitReady()
	for _, m := range target.Members {
		nodetest.Exchange(t, "GET", nodetest.PublicURL(m)+"/api/v1/auth/me", anna.Token, nil, nil, 200)
		nodetest.Exchange(t, "GET", nodetest.PublicURL(m)+"/api/v1/auth/me", bert.Token, nil, nil, 200)
	}
	var login struct{ Token string }
	nodetest.Exchange(t, "POST", nodetest.PublicURL(target.Members[2])+"/api/v1/auth/login", "", map[string]string{"username": "anna", "password": "a fine long password"}, &login, 200)
	if left := namesIn(t, filepath.Join(target.Members[followers[0]].Dir, "restore")); len(left) != 0 {
		t.Errorf("left behind: %v", left)
	}
}

func TestRestore_IntoTheSameCluster(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 3, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Generous(i, cfg)
		cfg.Limits.Anonymous.Limit, cfg.Limits.Anonymous.Window = 30, tomlfile.Duration(31*24*time.Hour)
	}))
	anna := nodetest.SignUp(t, c.Members[0], "anna")
	first := nodetest.TakeBackup(t, c.Members[1], "")
	h, _, err := backupfile.Inspect(bytes.NewReader(first), nil)
	if err != nil {
		t.Fatal(err)
	}
	nodetest.SignUp(t, c.Members[2], "bert")
	nodetest.Send(t, "GET", nodetest.AdminURL(c.Members[0])+"/export", "", nil)

	if _, p := nodetest.SendBackup(t, c.Members[0], "", first, http.StatusConflict); !strings.Contains(p.Detail, "--yes-replace "+h.ClusterID) {
		t.Errorf("without a word: %+v", p)
	}
	if _, p := nodetest.SendBackup(t, c.Members[0], "?replace=clu_other", first, http.StatusConflict); !strings.Contains(p.Detail, "this is cluster "+h.ClusterID) {
		t.Errorf("for another cluster: %+v", p)
	}
	nodetest.SendBackup(t, c.Members[0], "?revoke_sessions=1", first, http.StatusUnprocessableEntity)
	nodetest.Exchange(t, "GET", nodetest.PublicURL(c.Members[0])+"/api/v1/auth/me", anna.Token, nil, nil, 200)

	nodetest.SendBackup(t, c.Members[0], "?revoke_sessions=true&replace="+url.QueryEscape(h.ClusterID), first, 200)
	for i, m := range c.Members {
		nodetest.WaitFor(t, fmt.Sprintf("node %d to have the backup", i), func() error {
			for name, want := range map[string]int{"anna": 200, "bert": 404} {
				if status, _, text := nodetest.Send(t, "GET", nodetest.AdminURL(m)+"/users/"+name, "", nil); status != want {
					return fmt.Errorf("%s: %d %s", name, status, text)
				}
			}
			if status, _, text := nodetest.Send(t, "GET", nodetest.PublicURL(m)+"/api/v1/auth/me", anna.Token, nil); status != 401 {
				return fmt.Errorf("her session: %d %s", status, text)
			}
			return nil
		})
	}
	// What was spent of a limit before the restore stays spent: two sign-ups and the rest of 30.
	passed := 2
	for range 60 {
		for _, m := range c.Members {
			if status, _, _ := nodetest.Send(t, "GET", nodetest.PublicURL(m)+"/api/v1/health", "", nil); status == 200 {
				passed++
			}
		}
	}
	if passed > 30 || passed < 20 {
		t.Errorf("%d passed of 30", passed)
	}
	var page struct{ Data []struct{ Event string } }
	nodetest.Exchange(t, "GET", nodetest.AdminURL(c.Members[1])+"/audit?event=cluster.*", "", nil, &page, 200)
	if len(page.Data) == 0 || page.Data[0].Event != "cluster.restored" {
		t.Errorf("audit: %+v", page)
	}
	// The events since the backup are still there.
	for query, want := range map[string]int{"user.registered": 2, "cluster.backed_up&actor=local": 1, "accounts.exported&actor=local": 1} {
		nodetest.Exchange(t, "GET", nodetest.AdminURL(c.Members[1])+"/audit?event="+query, "", nil, &page, 200)
		if len(page.Data) != want {
			t.Errorf("%s: %d events, want %d", query, len(page.Data), want)
		}
	}
}

func TestRestore_AnotherKeyForSecrets(t *testing.T) {
	t.Parallel()
	source := nodetest.Start(t, 1, nodetest.WithConfig(nodetest.Generous))
	target := nodetest.Start(t, 1, nodetest.WithConfig(nodetest.Generous))
	_, key := keyFile(t)
	before := nodetest.ContentHash(t, target.Members[0])
	if _, p := nodetest.SendBackup(t, target.Members[0], "", nodetest.TakeBackup(t, source.Members[0], ""), http.StatusUnprocessableEntity); !strings.Contains(p.Detail, "secrets.key") {
		t.Errorf("problem %+v", p)
	}
	query := "?recipient=" + url.QueryEscape(key.Recipients[0].(fmt.Stringer).String())
	if _, p := nodetest.SendBackup(t, target.Members[0], "", nodetest.TakeBackup(t, source.Members[0], query), http.StatusUnprocessableEntity); !strings.Contains(p.Detail, "--key-file") {
		t.Errorf("encrypted: %+v", p)
	}
	if got := nodetest.ContentHash(t, target.Members[0]); got != before {
		t.Error("something changed")
	}
}

// Writes go on while a backup comes in, again and again: each is answered for good or not at all, the horizon never falls,
// and in the end all nodes hold the same.
func TestRestore_WhileWriting_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := nodetest.Start(t, 3, nodetest.WithConfig(nodetest.Generous))
	nodetest.SignUp(t, c.Members[0], "anna")
	data := nodetest.TakeBackup(t, c.Members[0], "")
	h, _, err := backupfile.Inspect(bytes.NewReader(data), nil)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(nodetest.Context(t))
	var wg sync.WaitGroup
	var made atomic.Int64
	for i, m := range c.Members {
		wg.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				result, err := m.Node.Cluster().Propose(ctx, nodetest.RequestID(), nodetest.Register(fmt.Sprintf("w%d-%d", i, n)))
				if err == nil && result.Refused == "" {
					made.Add(1)
				}
			}
		})
		wg.Go(func() {
			var horizon int64
			for ctx.Err() == nil {
				l := m.Node.Rosters()
				if l.Horizon < horizon || len(l.Rosters) == 0 {
					t.Errorf("node %d: horizon %d after %d, %d rosters", i, l.Horizon, horizon, len(l.Rosters))
					return
				}
				horizon = l.Horizon
				select {
				case <-time.After(time.Millisecond):
				case <-ctx.Done():
				}
			}
		})
	}
	for i := range 3 {
		before := made.Load()
		nodetest.SendBackup(t, c.Members[i], "?replace="+h.ClusterID, data, 200)
		nodetest.WaitFor(t, "writes after it", func() error {
			if n := made.Load(); n < before+10 {
				return fmt.Errorf("%d, %d before", n, before)
			}
			return nil
		})
	}
	cancel()
	wg.Wait()
	nodetest.WaitFor(t, "equal nodes", func() error {
		want := nodetest.ContentHash(t, c.Members[0])
		for _, m := range c.Members {
			if got := nodetest.ContentHash(t, m); got != want {
				return fmt.Errorf("%s and %s", got, want)
			}
		}
		return nil
	})
	if u, err := c.Members[2].Node.State().UserByName("anna"); err != nil || u == nil {
		t.Errorf("anna: %v, %v", u, err)
	}
}

// What a refused restore says to do makes the next one work.
func TestRestore_OtherKeyAsAdvised_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	source := nodetest.Start(t, 1, nodetest.WithConfig(nodetest.Generous))
	nodetest.SignUp(t, source.Members[0], "anna")
	data := nodetest.TakeBackup(t, source.Members[0], "")
	c := nodetest.Start(t, 1, nodetest.WithConfig(nodetest.Generous))
	m := c.Members[0]
	if _, p := nodetest.SendBackup(t, m, "", data, 422); !strings.Contains(p.Detail, "put the secrets.key of the backup's cluster into secrets.previous_key_file on every node, reload them, and restore again") {
		t.Errorf("refused with %q", p.Detail)
	}
	m.Config.Secrets.PreviousKey = source.Members[0].Config.Secrets.Key
	if err := m.Node.Reload(func() (config.Config, error) { return m.Config, nil }); err != nil {
		t.Fatal(err)
	}
	nodetest.SendBackup(t, m, "", data, 200)
	c.Stop(0)
	c.Start(0)
	c.WaitReady()
}
