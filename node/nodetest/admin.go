package nodetest

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"sluice/authapi/web"
	"sluice/node/adminapi"
	"sluice/raftfsm/backupfile"
)

// TakeBackup returns a backup that a member made.
func TakeBackup(t *testing.T, m *Member, query string) []byte {
	t.Helper()
	status, header, data := Send(t, "GET", AdminURL(m)+"/backup"+query, "", nil)
	if status != 200 || header.Get("Content-Type") != "application/octet-stream" {
		t.Fatalf("backup: %d %s", status, data)
	}
	return data
}

// ClusterStatus returns a member's answer to GET /v1/cluster.
func ClusterStatus(m *Member) (status adminapi.ClusterStatus, err error) {
	resp, err := Operator.Get("http://" + m.Node.AdminAddr().String() + "/v1/cluster")
	if err != nil {
		return status, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return status, fmt.Errorf("answered %s", resp.Status)
	}
	return status, json.NewDecoder(resp.Body).Decode(&status)
}

// AdminCall calls a member's admin API: a GET if body is nil, otherwise a POST. It decodes the answer into out, or returns
// the problem.
func AdminCall(t *testing.T, m *Member, path string, body, out any) (problem web.AdminProblem) {
	t.Helper()
	address := "http://" + m.Node.AdminAddr().String() + path
	method, data := http.MethodGet, []byte(nil)
	if body != nil {
		method = http.MethodPost
		var err error
		if data, err = json.Marshal(body); err != nil {
			t.Fatal(err)
		}
	}
	req, err := http.NewRequest(method, address, bytes.NewReader(data))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := Operator.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		out = &problem
	}
	if err := json.NewDecoder(resp.Body).Decode(out); err != nil {
		t.Fatalf("%s: %v", path, err)
	}
	return problem
}

// Keyring returns a member's answer to GET /v1/cluster/keyring.
func Keyring(m *Member) (s adminapi.KeyringStatus, err error) {
	resp, err := Operator.Get("http://" + m.Node.AdminAddr().String() + "/v1/cluster/keyring")
	if err != nil {
		return s, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return s, errors.New(resp.Status)
	}
	return s, json.NewDecoder(resp.Body).Decode(&s)
}

// Rekey does one step of a rotation of the gossip keys at a member.
func Rekey(t *testing.T, m *Member, step string, in any) (out adminapi.KeyringChanged) {
	t.Helper()
	if err := AdminPost(m, "/v1/cluster/keyring/"+step, in, &out); err != nil {
		t.Fatalf("%s: %v", step, err)
	}
	return out
}

// CheckKeyring returns an error unless each of n nodes has exactly these keys, and encrypts with the first.
func CheckKeyring(s adminapi.KeyringStatus, n int, keys ...string) error {
	if len(s.Nodes) != n || len(s.Keys) != len(keys) || len(s.Notes) > 0 || s.Primary != keys[0] {
		return fmt.Errorf("%+v", s)
	}
	for _, key := range s.Keys {
		used := 0
		if key.Primary {
			used = n
		}
		if !slices.Contains(keys, key.ID) || key.InstalledOn != n || key.UsedBy != used {
			return fmt.Errorf("key %+v of %+v", key, s)
		}
	}
	return nil
}

// AdminPost posts to a member's admin API and decodes the answer into out. A refusal is a *node.AdminProblem.
func AdminPost(m *Member, path string, in, out any) error {
	body, err := json.Marshal(in)
	if err != nil {
		return err
	}
	resp, err := Operator.Post("http://"+m.Node.AdminAddr().String()+path, "application/json", bytes.NewReader(body))
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusOK {
		return json.NewDecoder(resp.Body).Decode(out)
	}
	p := new(web.AdminProblem)
	if err := json.NewDecoder(resp.Body).Decode(p); err != nil {
		return err
	}
	return p
}

// Refused reports whether err is a refusal by the admin API with this code, and with text in its detail.
func Refused(err error, code, text string) bool {
	var p *web.AdminProblem
	return errors.As(err, &p) && p.Code == code && strings.Contains(p.Detail, text)
}

// Operator calls admin listeners as the commands do.
var Operator = &http.Client{Transport: operatorTransport{}}

type operatorTransport struct{}

func (operatorTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	if r.Header.Get("Authorization") == "" {
		r.Header.Set(adminapi.OperatorHeader, "1")
	}
	return http.DefaultTransport.RoundTrip(r)
}

// SendBackup asks a member to restore a backup, and ends the test unless the status is want.
func SendBackup(t *testing.T, m *Member, query string, data []byte, want int) (restored adminapi.Restored, problem web.AdminProblem) {
	t.Helper()
	req, err := http.NewRequestWithContext(Context(t), "POST", AdminURL(m)+"/restore"+query, bytes.NewReader(data))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/octet-stream")
	resp, err := Operator.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	if resp.StatusCode != want {
		t.Fatalf("restore: %d %s, want %d", resp.StatusCode, text, want)
	}
	var out any = &restored
	if want != 200 {
		out = &problem
	}
	if err := json.Unmarshal(text, out); err != nil {
		t.Fatalf("%v: %s", err, text)
	}
	return restored, problem
}

// ContentHash returns the hash of what a backup of the member's state would hold.
func ContentHash(t *testing.T, m *Member) string {
	t.Helper()
	// The leader of a new cluster writes this record by itself, up to a second after the start. The hash covers it.
	WaitFor(t, "the issuers of providers", func() error {
		issuers, err := m.Node.State().ProviderIssuers()
		if err == nil && issuers == nil {
			return errors.New("not written yet")
		}
		return err
	})
	var s backupfile.Summary
	Exchange(t, "GET", AdminURL(m)+"/contents", "", nil, &s, 200)
	return s.ContentHash
}

// WaitRoles waits until a member sees a leader, and so many voters and other members.
func WaitRoles(t *testing.T, asked *Member, voters, others int) (status adminapi.ClusterStatus) {
	t.Helper()
	WaitFor(t, fmt.Sprintf("%d voters and %d others", voters, others), func() (err error) {
		if status, err = ClusterStatus(asked); err != nil {
			return err
		}
		v, o := 0, 0
		for _, n := range status.Nodes {
			if n.Role == "nonvoter" {
				o++
			} else {
				v++
			}
		}
		if v != voters || o != others || status.Leader == "" {
			return fmt.Errorf("%d and %d, led by %q", v, o, status.Leader)
		}
		return nil
	})
	return status
}
