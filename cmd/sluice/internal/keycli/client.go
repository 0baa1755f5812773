package keycli

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"time"

	"sluice/authapi/operator"
	"sluice/authapi/web"
	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
)

// keyFlags choose between the public API and the operators' listener.
type keyFlags struct {
	adminclient.CallerFlags
	caller adminclient.Caller // set by the commands that only one listener can serve
}

// keyClient makes the calls about keys at either listener.
type keyClient struct{ *adminclient.Client }

// with runs fn with the client that the flags choose, within the command's time.
func (f *keyFlags) with(ctx context.Context, env shell.Env, timeout time.Duration, fn func(context.Context, keyClient) error) error {
	return f.As(ctx, env, f.caller, timeout, func(ctx context.Context, client *adminclient.Client) error { return fn(ctx, keyClient{client}) })
}

// manyKeysTimeout is the default of --timeout for commands that go through many keys.
const manyKeysTimeout = 3 * time.Minute

// searchParameter returns the name of the query parameter that finds keys by their names.
func (c keyClient) searchParameter() string {
	if c.Public {
		return "name"
	}
	return "search"
}

// each calls fn with up to limit keys, and reports whether the list goes on.
func (c keyClient) each(ctx context.Context, query url.Values, limit int, fn func(*shownKey) error) (more bool, err error) {
	return adminclient.EachListed(ctx, c.Client, c.Choose(publicListKeys, adminapi.ListKeys.Endpoint), query, limit, fn)
}

// get returns the key with this id. Operators may pass its SHA-256 instead.
func (c keyClient) get(ctx context.Context, id string) (*shownKey, error) {
	key := new(shownKey)
	return key, c.Do(ctx, c.Choose(publicGetKey.For(id), adminapi.GetKey.Endpoint.For(id)), nil, nil, key)
}

// rewrite reads a key, and lets write change it with the client that it gets. If somebody else has changed the key in between, rewrite
// begins again, until ctx ends.
func (c keyClient) rewrite(ctx context.Context, id string, write func(keyClient, *shownKey) error) error {
	var tag, refused string
	c.Client = c.Conditional(&tag)
	for {
		present, err := c.get(ctx, id)
		if err != nil {
			return err
		}
		if tag == refused { // the refusal had another cause
			tag = ""
		}
		err = write(c, present)
		p, ok := errors.AsType[*web.AdminProblem](err)
		if !ok || tag == "" || (p.Status != http.StatusConflict && p.Status != http.StatusPreconditionFailed) {
			return err
		}
		refused = tag
	}
}

// callKey is [adminclient.Call] for an operators' call that answers with a key.
func callKey[In any](ctx context.Context, c keyClient, call adminapi.Call[In, operator.Key], in In) (*shownKey, error) {
	key := new(shownKey)
	return key, c.Do(ctx, call.Endpoint, nil, in, key)
}

// change sends a body with an optional note for the audit log. A nil out discards the answer.
func (c keyClient) change(ctx context.Context, to adminclient.Target, body map[string]any, note string, out any) error {
	if err := c.CheckNote(note); err != nil {
		return err
	}
	if note != "" {
		body["note"] = note
	}
	if to.Method() == http.MethodDelete {
		return c.Do(ctx, to, nil, nil, out)
	}
	return c.Do(ctx, to, nil, body, out)
}

// keyFields is embedded under this name, because the name Key would hide the field with the secret.
type keyFields = operator.Key

// shownKey is a key from either listener. Its JSON is the listener's own.
type shownKey struct {
	keyFields
	raw json.RawMessage
}

// UnmarshalJSON implements json.Unmarshaler.
func (k *shownKey) UnmarshalJSON(text []byte) error {
	k.raw = append(k.raw[:0], text...)
	return json.Unmarshal(text, &k.keyFields)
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

// resolve returns the id of the key that an argument names by its id or its name. Operators may also give the secret or its
// SHA-256, and the result is then that hash. A secret is hashed here and never sent.
func (c keyClient) resolve(ctx context.Context, env shell.Env, arg string) (string, error) {
	name, err := shell.Argument(env, arg)
	if err != nil {
		return "", err
	}
	secret := arg == "-" || secretForm.MatchString(name)
	switch hash, err := hex.DecodeString(name); {
	case strings.HasPrefix(name, "key_") && !secretForm.MatchString(name), !c.Public && err == nil && len(hash) == sha256.Size:
		return name, nil
	case c.Public && secret:
		return "", shell.Usagef("this may be a whole key: give its id, which `sluice key list --prefix` finds by its beginning")
	case !c.Public:
		hashed := fmt.Sprintf("%x", sha256.Sum256([]byte(name)))
		if secret {
			return hashed, nil
		}
		// An imported key can have any form.
		if err := c.Do(ctx, adminapi.GetKey.Endpoint.For(hashed), nil, nil, nil); !answeredWith(err, http.StatusNotFound) {
			return hashed, err
		}
	}
	id := ""
	more, err := c.each(ctx, url.Values{c.searchParameter(): {searchText(name)}}, adminclient.MaxListed, func(k *shownKey) error {
		switch {
		case k.Name != name || k.RevokedAt != nil:
		case id != "":
			return shell.Usagef("several keys have this name, such as %s and %s: give the id", id, k.ID)
		default:
			id = k.ID
		}
		return nil
	})
	if err == nil && (id == "" || more) {
		err = fmt.Errorf("no single key with this name was found at %s: give the id; "+
			"if the key is revoked, `sluice audit --event api_key.revoked` has it", c.Name)
	}
	return id, err
}

// KeyID returns the id of the key that an argument names, in any form that the key commands take.
func KeyID(ctx context.Context, env shell.Env, client *adminclient.Client, arg string) (string, error) {
	c := keyClient{client}
	id, err := c.resolve(ctx, env, arg)
	if err != nil || strings.HasPrefix(id, "key_") {
		return id, err
	}
	key, err := c.get(ctx, id) // id is a hash
	return key.ID, err
}

func answeredWith(err error, status int) bool {
	p, ok := errors.AsType[*web.AdminProblem](err)
	return ok && p.Status == status
}
