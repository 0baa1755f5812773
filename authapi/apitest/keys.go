package apitest

import (
	"encoding/base64"
	"fmt"
	"maps"
	"strings"

	"sluice/authapi/credential"
	"sluice/raftfsm/state"
)

// KeyListPath is where keys are created and listed. ForwardedFor is the header that names the client.
const (
	KeyListPath  = "/api/v1/api-keys"
	ForwardedFor = "X-Forwarded-For"
)

// The paths for callers who hold another's key.
const (
	KeyVerifyPath = "/api/v1/keys/verify"
	LeaksPath     = "/api/v1/keys/leaks"
)

// NewKey returns the secret and the record of a new key of organization org_1.
func NewKey(scopes ...string) (string, state.APIKey) {
	secret, hash, prefix := credential.NewKey("live")
	return secret, state.APIKey{
		ID: "key_" + strings.ToLower(secret[8:34]), OrganizationID: "org_1", Name: "k", Hash: hash[:], Prefix: prefix,
		Scopes: scopes, Environment: "live", CreatedAt: 1,
	}
}

// PutKey puts a key of organization org_1 into the cluster, and returns its secret. If change is not nil, it edits the record
// first.
func (e *API) PutKey(change func(*state.APIKey), scopes ...string) string {
	secret, record := NewKey(scopes...)
	if o, _ := e.Cluster.Organization(record.OrganizationID); o == nil {
		e.PutOrganization(record.OrganizationID, "")
	}
	if change != nil {
		change(&record)
	}
	e.Cluster.PutKey(record)
	return secret
}

// CreateKey creates a key with these scopes through the API, and returns the answer.
func (e *API) CreateKey(credential, org string, scopes ...string) Object {
	e.T.Helper()
	a := e.Send("POST", "/api/v1/api-keys", credential, Object{"name": "k", "organization_id": org, "scopes": scopes})
	e.Want(a, 201, "")
	return a.Object(e.T)
}

// PostKey tries to create a key with all scopes and these fields, with the credential by.
func (e *API) PostKey(by, org string, fields Object) Answer {
	e.T.Helper()
	body := Object{"name": "k", "organization_id": org, "scopes": []string{"*"}}
	maps.Copy(body, fields)
	return e.Send("POST", KeyListPath, by, body)
}

// KeyWith is [API.PostKey] that requires success and returns the key.
func (e *API) KeyWith(by, org string, fields Object) Object {
	e.T.Helper()
	a := e.PostKey(by, org, fields)
	e.Want(a, 201, "")
	return a.Object(e.T)
}

// PatchKey changes fields of a key, requires success and returns the key.
func (e *API) PatchKey(by string, key, fields Object) Object {
	e.T.Helper()
	a := e.Send("PATCH", PathOf(key), by, fields)
	e.Want(a, 200, "")
	return a.Object(e.T)
}

// SecretOf returns the secret of a key that was just created.
func SecretOf(key Object) string { return key["key"].(string) }

// PathOf returns the path of a key.
func PathOf(key Object) string { return KeyListPath + "/" + key["id"].(string) }

// VerifyKey asks about a key with the credential by, and returns the verdict.
func (e *API) VerifyKey(by string, body Object) Object {
	e.T.Helper()
	a := e.Send("POST", KeyVerifyPath, by, body)
	e.Want(a, 200, "")
	return a.Object(e.T)
}

// ClientGrant begins the form that exchanges a key for a token.
const ClientGrant = "grant_type=client_credentials"

// KeyToken exchanges a key for an access token, with HTTP Basic authentication.
func (e *API) KeyToken(key Object, scope string) string {
	e.T.Helper()
	basic := base64.StdEncoding.EncodeToString(fmt.Appendf(nil, "%s:%s", key["id"], key["key"]))
	a := e.Form("/oauth2/token", "", ClientGrant+"&scope="+scope, "Authorization", "Basic "+basic)
	e.Want(a, 200, "")
	if a.Header.Get("Cache-Control") != "no-store" {
		e.T.Errorf("headers = %v", a.Header)
	}
	return a.Object(e.T)["access_token"].(string)
}

// Family is a key, a key that it created, and a key that the second one created.
type Family struct {
	Key, Child, Grandchild Object
}

// Family creates a [Family] in the user's organization. The server has cached all three keys afterwards.
func (e *API) Family(p Person) (f Family) {
	e.T.Helper()
	f.Key = e.CreateKey(p.Token, p.Org, "*")
	f.Child = e.CreateKey(f.Key["key"].(string), p.Org, "*")
	f.Grandchild = e.CreateKey(f.Child["key"].(string), p.Org, "events:read", "api-keys:manage")
	for _, k := range []Object{f.Key, f.Child, f.Grandchild} { // now the node has seen them
		e.Want(e.Send("GET", "/api/v1/auth/me", k["key"].(string), nil), 200, "")
	}
	return f
}

// WantKeys checks that a request with each key gets this status.
func (e *API) WantKeys(what string, status int, keys ...Object) {
	e.T.Helper()
	for i, k := range keys {
		if a := e.Send("GET", "/api/v1/auth/me", k["key"].(string), nil); a.Status != status {
			e.T.Errorf("%s, key %d: %d, want %d", what, i, a.Status, status)
		}
	}
}

// KeyUsage sends what the server has counted, and returns what the cluster has stored about the use of the key with this id.
func (e *API) KeyUsage(key string) state.KeyUsage {
	e.T.Helper()
	if err := e.Server.Usage.Flush(e.T.Context()); err != nil {
		e.T.Fatal(err)
	}
	list, err := e.Cluster.KeyUsage(key)
	if err != nil {
		e.T.Fatal(err)
	}
	return list[0]
}
