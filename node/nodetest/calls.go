package nodetest

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"testing"
	"time"
)

// Exchange is Send that ends the test unless the status is want. It decodes the answer into out, which may be nil.
func Exchange(t *testing.T, method, url, credential string, body, out any, want int) http.Header {
	t.Helper()
	status, header, text := Send(t, method, url, credential, body)
	if status != want {
		t.Fatalf("%s %s: %d %s, want %d", method, url, status, text, want)
	}
	if out != nil {
		if err := json.Unmarshal(text, out); err != nil {
			t.Fatalf("%s %s: %v", method, url, err)
		}
	}
	return header
}

// Send makes a request with a JSON body, and returns the status, header and body of the answer. credential and body
// may be empty.
func Send(t *testing.T, method, url, credential string, body any) (int, http.Header, []byte) {
	t.Helper()
	var content io.Reader
	if body != nil {
		data, err := json.Marshal(body)
		if err != nil {
			t.Fatal(err)
		}
		content = bytes.NewReader(data)
	}
	req, err := http.NewRequestWithContext(Context(t), method, url, content)
	if err != nil {
		t.Fatal(err)
	}
	if body != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	if credential != "" {
		req.Header.Set("Authorization", "Bearer "+credential)
	}
	resp, err := Operator.Do(req)
	if err != nil {
		t.Fatalf("%s %s: %v", method, url, err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatalf("%s %s: %v", method, url, err)
	}
	return resp.StatusCode, resp.Header, text
}

// User is a registered user.
type User struct {
	ID, Name, Org, Token string
}

// SignUp registers a user through the public API of m.
func SignUp(t *testing.T, m *Member, name string) User {
	t.Helper()
	var a struct {
		User, Organization struct{ ID string }
		Token              string
	}
	Exchange(t, "POST", PublicURL(m)+"/api/v1/auth/register", "", map[string]string{
		"username": name, "email": name + "@example.com", "password": "a fine long password"}, &a, 201)
	return User{ID: a.User.ID, Name: name, Org: a.Organization.ID, Token: a.Token}
}

// SignUpSeller is SignUp for a user whose personal organization is a seller, so that its keys have their own owners.
func SignUpSeller(t *testing.T, m *Member, name string) User {
	t.Helper()
	u := SignUp(t, m, name)
	Exchange(t, "POST", AdminURL(m)+"/organizations/"+u.Org+"/seller", "", map[string]bool{"seller": true}, nil, 200)
	return u
}

// PublicURL returns the URL of a member's public listener.
func PublicURL(m *Member) string { return "http://" + m.Node.HTTPAddr().String() }

// AdminURL returns the URL of a member's admin API, which ends with /v1.
func AdminURL(m *Member) string { return "http://" + m.Node.AdminAddr().String() + "/v1" }

// Verify sends a member an anonymous request from the client at address, and returns the status. It is 200 if the node has admitted the request.
func Verify(t *testing.T, m *Member, address string) int {
	t.Helper()
	resp, err := Operator.Do(VerifyRequest(t, m, address))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	// With the body unread, the next request may dial a connection that stays unused. A stopping node waits five seconds for such a one.
	io.Copy(io.Discard, resp.Body)
	// A node that is not ready sends its health report with a 503. Its own refusals are problems instead.
	if resp.Header.Get("Content-Type") == "application/json" {
		return http.StatusOK
	}
	return resp.StatusCode
}

// VerifyRequest returns an anonymous request from the client at this address to a member.
func VerifyRequest(t *testing.T, m *Member, client string) *http.Request {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+m.Node.HTTPAddr().String()+"/api/v1/health", nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("X-Forwarded-For", client)
	return req
}

// Spend makes n anonymous requests of a client, at the members in turn, and returns how many passed. It repeats a refused
// request, because a share may be on its way from another node.
func Spend(t *testing.T, c *Cluster, client string, n int, at ...int) (admitted int) {
	t.Helper()
	for i := range n {
		for try := range 10 {
			status := Verify(t, c.Members[at[i%len(at)]], client)
			if status == http.StatusOK {
				admitted++
				break
			}
			if status != http.StatusTooManyRequests {
				t.Fatalf("request %d of %s: status %d", i, client, status)
			}
			if try > 0 {
				time.Sleep(20 * time.Millisecond) // paces the asking; how often is bounded
			}
		}
	}
	return admitted
}
