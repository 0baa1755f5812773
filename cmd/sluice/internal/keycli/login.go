package keycli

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

	"golang.org/x/term"

	"sluice/authapi/web"
	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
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

// loginPath returns "" if the user has no home directory.
func loginPath(env shell.Env) string {
	dir, home := env.Variable("XDG_CONFIG_HOME"), env.Variable("HOME")
	if dir == "" && home == "" {
		return ""
	}
	return filepath.Join(cmp.Or(dir, filepath.Join(home, ".config")), "sluice", "login.json")
}

// readLogin returns the zero value if no sign-in is saved. After sudo, the home directory may be one that this user cannot read.
func readLogin(env shell.Env) (l savedLogin, err error) {
	text, err := os.ReadFile(loginPath(env))
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.ENOTDIR) {
		return l, nil
	}
	if err == nil && json.Unmarshal(text, &l) != nil {
		err = fmt.Errorf("%s is damaged: remove it, or run `sluice login`", loginPath(env))
	}
	return l, err
}

// obtain gets tokens from a call and replaces the file, which only the user can read. The new file is created first, because a
// refresh spends the previous token.
func (l *savedLogin) obtain(ctx context.Context, env shell.Env, client *adminclient.Client, call adminapi.Endpoint, body map[string]string) error {
	path := loginPath(env)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	file, err := os.CreateTemp(filepath.Dir(path), ".login-*")
	if err != nil {
		return err
	}
	if err = client.Do(ctx, call, nil, body, &l.Tokens); err == nil {
		err = errors.Join(json.NewEncoder(file).Encode(l), file.Sync())
	}
	if err = errors.Join(err, file.Close()); err != nil {
		return errors.Join(err, os.Remove(file.Name()))
	}
	return os.Rename(file.Name(), path)
}

// authorize gives the client the saved access token, after renewing it if necessary.
func (l *savedLogin) authorize(ctx context.Context, env shell.Env, client *adminclient.Client) error {
	if time.Until(l.Tokens.ExpiresAt) < renewBefore {
		if err := l.obtain(ctx, env, client, publicRefresh, map[string]string{"refresh_token": l.Tokens.RefreshToken}); err != nil {
			return fmt.Errorf("renew the sign-in of `sluice login`: %w", err)
		}
	}
	client.Token = l.Tokens.Token
	return nil
}

func answeredWith(err error, status int) bool {
	p, ok := errors.AsType[*web.AdminProblem](err)
	return ok && p.Status == status
}

// LoginCommand is `sluice login`.
type LoginCommand struct {
	URL          string `arg:"" help:"The cluster's public URL."`
	Username     string `required:"" placeholder:"NAME" help:"User name or e-mail address. The password is read from the terminal or standard input."`
	Organization string `placeholder:"ID" help:"The organization that commands act in (default: the personal one)."`
}

// Run signs in and saves the session.
func (c *LoginCommand) Run(ctx context.Context, env shell.Env) error {
	if loginPath(env) == "" {
		return shell.Usagef("set HOME or XDG_CONFIG_HOME: the sign-in is saved there")
	}
	client, err := adminclient.NewPublic(env, c.URL)
	if err != nil {
		return err
	}
	password, err := askPassword(env)
	if err != nil {
		return err
	}
	body := map[string]string{"username": c.Username, "password": password}
	if c.Organization != "" {
		body["organization_id"] = c.Organization
	}
	ctx, cancel := context.WithTimeout(ctx, adminclient.DefaultTimeout)
	defer cancel()
	l := savedLogin{URL: client.Base}
	if err := l.obtain(ctx, env, client, publicLogin, body); err != nil {
		return err
	}
	_, err = fmt.Fprintf(env.Stdout, "signed in at %s; saved in %s\n", l.URL, loginPath(env))
	return err
}

func askPassword(env shell.Env) (string, error) {
	if in, ok := env.Stdin.(*os.File); ok && env.Terminal {
		fmt.Fprint(env.Stderr, "Password: ")
		text, err := term.ReadPassword(int(in.Fd()))
		fmt.Fprintln(env.Stderr)
		return string(text), err
	}
	text, _, err := shell.ReadText(env, "-", 4<<10)
	return strings.TrimRight(string(text), "\r\n"), err
}

// LogoutCommand is `sluice logout`.
type LogoutCommand struct{}

// Run ends the saved session. It removes the file even if the cluster cannot be reached.
func (*LogoutCommand) Run(ctx context.Context, env shell.Env) error {
	l, err := readLogin(env)
	if err != nil || l.URL == "" {
		return err
	}
	if err := os.Remove(loginPath(env)); err != nil {
		return err
	}
	client, err := adminclient.NewPublic(env, l.URL)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, adminclient.DefaultTimeout)
	defer cancel()
	form := url.Values{"token": {l.Tokens.RefreshToken}}.Encode()
	answer, err := client.Send(ctx, publicRevokeToken, nil, "application/x-www-form-urlencoded", strings.NewReader(form))
	if err != nil {
		return fmt.Errorf("the saved sign-in is removed, but its session has not ended: %w", err)
	}
	return answer.Close()
}
