package adminclient

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"sluice/cmd/sluice/internal/shell"
	"sluice/limiter/base/durable"
	"sluice/node/adminapi"
)

// The calls of the public API that concern the caller. Its OpenAPI document describes them.
var (
	publicMe          = adminapi.Endpoint{Pattern: "GET /api/v1/auth/me"}
	publicLogin       = adminapi.Endpoint{Pattern: "POST /api/v1/auth/login"}
	publicRefresh     = adminapi.Endpoint{Pattern: "POST /api/v1/auth/refresh"}
	publicRevokeToken = adminapi.Endpoint{Pattern: "POST /oauth2/revoke"}
)

// renewBefore is how long a saved access token must still be valid to be used.
const renewBefore = time.Minute

// savedLogin is the file of `sluice login`. The API's answer to a sign-in or a refresh decodes into Tokens.
type savedLogin struct {
	URL    string `json:"url"`
	Tokens struct {
		Token        string    `json:"token"`
		ExpiresAt    time.Time `json:"expires_at"`
		RefreshToken string    `json:"refresh_token"`
	} `json:"tokens"`
}

// LoginPath returns the file of the saved sign-in, or "" if the user has no home directory.
func LoginPath(env shell.Env) string {
	dir, home := env.Variable("XDG_CONFIG_HOME"), env.Variable("HOME")
	if dir == "" && home == "" {
		return ""
	}
	return filepath.Join(cmp.Or(dir, filepath.Join(home, ".config")), "sluice", "login.json")
}

// readLogin returns the zero value if no sign-in is saved. After sudo, the home directory may be one that this user cannot read.
func readLogin(env shell.Env) (l savedLogin, err error) {
	text, err := os.ReadFile(LoginPath(env))
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.ENOTDIR) {
		return l, nil
	}
	if err == nil && json.Unmarshal(text, &l) != nil {
		err = fmt.Errorf("%s is damaged: remove it, or run `sluice login`", LoginPath(env))
	}
	return l, err
}

// obtain gets tokens from a call and replaces the file, which only the user can read. The new file is created first, because a
// refresh spends the previous token.
func (l *savedLogin) obtain(ctx context.Context, env shell.Env, client *Client, call adminapi.Endpoint, body any) error {
	path := LoginPath(env)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	file, err := os.CreateTemp(filepath.Dir(path), ".login-*")
	if err != nil {
		return err
	}
	return durable.Replace(path, file, func() error {
		if err := client.Do(ctx, call, nil, body, &l.Tokens); err != nil {
			return err
		}
		return json.NewEncoder(file).Encode(l)
	})
}

// authorize gives the client the saved access token, after renewing it if necessary.
func (l *savedLogin) authorize(ctx context.Context, env shell.Env, client *Client) error {
	client.signedIn = true
	if time.Until(l.Tokens.ExpiresAt) < renewBefore {
		if err := l.obtain(ctx, env, client, publicRefresh, map[string]string{"refresh_token": l.Tokens.RefreshToken}); err != nil {
			return fmt.Errorf("renew the sign-in: %w", err)
		}
	}
	client.Token = l.Tokens.Token
	return nil
}

// end ends the session.
func (l *savedLogin) end(ctx context.Context, client *Client) error {
	form := url.Values{"token": {l.Tokens.RefreshToken}}.Encode()
	answer, err := client.Send(ctx, publicRevokeToken, nil, "application/x-www-form-urlencoded", strings.NewReader(form))
	if err != nil {
		return err
	}
	return answer.Close()
}

// SignIn is what a user signs in with.
type SignIn struct {
	Username    string `json:"username"`
	Password    string `json:"password"`
	NewPassword string `json:"new_password,omitempty"` // replaces a one-time password
	Code        string `json:"code,omitempty"`         // of the second factor
	// Organization is an id, a name, or "" for the personal organization.
	Organization string `json:"organization_id,omitempty"`
}

// Login signs in and saves the session.
func (c *Client) Login(ctx context.Context, env shell.Env, in SignIn) error {
	l, name := savedLogin{URL: c.Base}, in.Organization
	if !isName(name) {
		return l.obtain(ctx, env, c, publicLogin, in)
	}
	// Only a signed-in user can look the name up. A code works once, so a refresh then moves the same session there.
	in.Organization = ""
	if err := c.Do(ctx, publicLogin, nil, in, &l.Tokens); err != nil {
		return err
	}
	if in.NewPassword != "" {
		fmt.Fprintln(env.Stderr, "sluice: the new password is set")
	}
	user := *c
	user.Token = l.Tokens.Token
	id, err := user.Organization(ctx, name)
	if err == nil {
		err = l.obtain(ctx, env, c, publicRefresh, map[string]string{"refresh_token": l.Tokens.RefreshToken, "organization_id": id})
	}
	if err != nil {
		return errors.Join(err, l.end(ctx, c))
	}
	return nil
}

// Logout ends the saved session. It removes the file even if the cluster cannot be reached.
func Logout(ctx context.Context, env shell.Env) error {
	l, err := readLogin(env)
	if err != nil || l.URL == "" {
		return err
	}
	if err := os.Remove(LoginPath(env)); err != nil {
		return err
	}
	client, err := NewPublic(env, l.URL)
	if err != nil {
		return err
	}
	if err := l.end(ctx, client); err != nil {
		return fmt.Errorf("the saved sign-in is removed, but its session was not revoked: %w", err)
	}
	return nil
}

// adviseLogin adds what to do to an error that may mean that the saved sign-in is out of date.
func (c *Client) adviseLogin(err error) error {
	if !c.signedIn {
		return err
	}
	return fmt.Errorf("%w\nThe saved sign-in is for %s. If it is out of date, run `sluice login` or `sluice logout`", err, c.Base)
}
