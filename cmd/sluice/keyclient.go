package main

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"time"

	"sluice/authapi"
)

// keyFlags choose between the public API and the operators' listener.
type keyFlags struct {
	URL string `placeholder:"URL" help:"Call this public API, with the key in SLUICE_API_KEY or the saved sign-in (default: SLUICE_URL, then the URL of 'sluice login', then the admin listener)."`
	adminFlags
}

// keyClient makes the calls about keys at either listener.
type keyClient struct{ *adminClient }

// with runs fn with the client that the flags choose, within the command's time.
func (f *keyFlags) with(ctx context.Context, env environment, patience time.Duration, fn func(context.Context, keyClient) error) error {
	ctx, cancel, err := f.context(ctx, patience)
	if err != nil {
		return err
	}
	defer cancel()
	client, err := f.connect(ctx, env)
	if err != nil {
		return err
	}
	return fn(ctx, keyClient{client})
}

func (f *keyFlags) connect(ctx context.Context, env environment) (*adminClient, error) {
	if cmp.Or(f.Admin, f.Config, f.AdminCA, f.AdminCert) != "" {
		if f.URL != "" {
			return nil, usagef("--url is for the public API; --config and the --admin flags are for the admin listener")
		}
		return f.client(env)
	}
	address, key := cmp.Or(f.URL, env.variable("SLUICE_URL")), strings.TrimSpace(env.variable("SLUICE_API_KEY"))
	if key != "" {
		if address == "" {
			return nil, usagef("SLUICE_API_KEY needs --url or SLUICE_URL")
		}
		client, err := publicClient(env, address)
		if err == nil {
			client.key = key
		}
		return client, err
	}
	saved, err := readLogin(env)
	if err != nil {
		return nil, err
	}
	if address = cmp.Or(address, saved.URL); address == "" {
		return f.client(env)
	}
	client, err := publicClient(env, address)
	if err != nil {
		return nil, err
	}
	if client.base != saved.URL { // a token goes only to the cluster that issued it
		return nil, usagef("no credential for %s: run `sluice login`, or set SLUICE_API_KEY", client.base)
	}
	return client, saved.authorize(ctx, env, client)
}

// either returns the text for the listener that is called.
func (c *adminClient) either(public, admin string) string {
	if c.public {
		return public
	}
	return admin
}

func (c keyClient) root() string { return c.either("/api/v1/api-keys", "/v1/keys") }

// change sends a body with an optional note for the audit log. A nil out discards the answer.
func (c keyClient) change(ctx context.Context, method, path string, body map[string]any, note string, out any) error {
	if note != "" {
		if c.public {
			return usagef("--note is for operators: add --config or --admin")
		}
		body["note"] = note
	}
	text, err := json.Marshal(body)
	if err != nil {
		return err
	}
	if method == http.MethodDelete {
		text = nil
	}
	return c.call(ctx, method, path, text, out)
}

// organization returns given, or if that is empty, the organization of the caller's credential. Operators have none.
func (c keyClient) organization(ctx context.Context, given string) (string, error) {
	if given != "" || !c.public {
		return given, nil
	}
	var me struct {
		Auth struct {
			OrganizationID string `json:"organization_id"`
		} `json:"auth"`
	}
	err := c.get(ctx, "/api/v1/auth/me", nil, &me)
	return me.Auth.OrganizationID, err
}

// shownKey is a key from either listener. Its JSON is the listener's own.
type shownKey struct {
	authapi.OperatorKey
	raw json.RawMessage
}

// UnmarshalJSON implements json.Unmarshaler.
func (k *shownKey) UnmarshalJSON(text []byte) error {
	k.raw, k.Enabled = append(k.raw[:0], text...), true // older nodes do not send "enabled"
	return json.Unmarshal(text, &k.OperatorKey)
}

// MarshalJSON implements json.Marshaler.
func (k *shownKey) MarshalJSON() ([]byte, error) { return k.raw, nil }

// secretForm matches texts that are taken for a key, never for its name.
var secretForm = regexp.MustCompile(`^sk_|[0-9A-Za-z]{32}`)

// searchText returns what is sent in a URL to find a name. A long word may be an imported key, so only its beginning is sent.
func searchText(name string) string {
	if runes := []rune(name); len(runes) >= 16 && !strings.Contains(name, " ") {
		return string(runes[:8])
	}
	return name
}

// path returns the place of the key that an argument names: by id, by name, or for operators by secret or SHA-256. A secret is
// hashed here and never sent.
func (c keyClient) path(ctx context.Context, env environment, arg string) (string, error) {
	name, err := argument(env, arg)
	if err != nil {
		return "", err
	}
	secret := arg == "-" || secretForm.MatchString(name)
	switch hash, err := hex.DecodeString(name); {
	case strings.HasPrefix(name, "key_") && !secretForm.MatchString(name), !c.public && err == nil && len(hash) == sha256.Size:
		return c.root() + "/" + url.PathEscape(name), nil
	case c.public && secret:
		return "", usagef("this may be a whole key: give its id, which `sluice key list --prefix` finds by its beginning")
	case !c.public:
		path := fmt.Sprintf("%s/%x", c.root(), sha256.Sum256([]byte(name)))
		if secret {
			return path, nil
		}
		if err := c.get(ctx, path, nil, nil); !answeredWith(err, http.StatusNotFound) { // an imported key can have any form
			return path, err
		}
	}
	id := ""
	more, err := eachListed(ctx, c.adminClient, c.root(), url.Values{c.either("name", "search"): {searchText(name)}}, listMost, func(k *shownKey) error {
		switch {
		case k.Name != name || k.RevokedAt != nil:
		case id != "":
			return usagef("several keys have this name, such as %s and %s: give the id", id, k.ID)
		default:
			id = k.ID
		}
		return nil
	})
	if err == nil && (id == "" || more) {
		err = fmt.Errorf("no single key with this name was found at %s: give the id", c.name)
	}
	return c.root() + "/" + url.PathEscape(id), err
}
