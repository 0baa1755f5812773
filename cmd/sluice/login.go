package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/term"

	"sluice/node"
)

// renewBefore is how long a saved access token must still be valid to be used.
const renewBefore = time.Minute

func (env environment) variable(name string) string {
	for _, v := range slices.Backward(env.variables) {
		if value, ok := strings.CutPrefix(v, name+"="); ok {
			return value
		}
	}
	return ""
}

// publicClient returns a client of the public API, without a credential.
func publicClient(env environment, address string) (*adminClient, error) {
	u, err := url.Parse(address)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.User != nil || u.RawQuery != "" || u.Fragment != "" {
		return nil, usagef("want the cluster's public URL, as in https://api.example.com")
	}
	if u.Scheme == "http" && !loopback(net.JoinHostPort(u.Hostname(), "0")) {
		fmt.Fprintln(env.stderr, "sluice: the URL is not https: credentials cross the network unencrypted")
	}
	base := strings.TrimRight(u.String(), "/")
	stay := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return &adminClient{http: &http.Client{CheckRedirect: stay}, base: base, name: base, public: true}, nil
}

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
func loginPath(env environment) string {
	dir, home := env.variable("XDG_CONFIG_HOME"), env.variable("HOME")
	if dir == "" && home == "" {
		return ""
	}
	return filepath.Join(cmp.Or(dir, filepath.Join(home, ".config")), "sluice", "login.json")
}

// readLogin returns the zero value if no sign-in is saved. After sudo, the home directory may be one that this user cannot read.
func readLogin(env environment) (l savedLogin, err error) {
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
func (l *savedLogin) obtain(ctx context.Context, env environment, client *adminClient, call string, body map[string]string) error {
	path := loginPath(env)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	file, err := os.CreateTemp(filepath.Dir(path), ".login-*")
	if err != nil {
		return err
	}
	if err = client.post(ctx, call, body, &l.Tokens); err == nil {
		err = errors.Join(json.NewEncoder(file).Encode(l), file.Sync())
	}
	if err = errors.Join(err, file.Close()); err != nil {
		return errors.Join(err, os.Remove(file.Name()))
	}
	return os.Rename(file.Name(), path)
}

// authorize gives the client the saved access token, after renewing it if necessary.
func (l *savedLogin) authorize(ctx context.Context, env environment, client *adminClient) error {
	if time.Until(l.Tokens.ExpiresAt) < renewBefore {
		if err := l.obtain(ctx, env, client, "/api/v1/auth/refresh", map[string]string{"refresh_token": l.Tokens.RefreshToken}); err != nil {
			return fmt.Errorf("renew the sign-in of `sluice login`: %w", err)
		}
	}
	client.token = l.Tokens.Token
	return nil
}

func answeredWith(err error, status int) bool {
	p, ok := errors.AsType[*node.AdminProblem](err)
	return ok && p.Status == status
}

type loginCommand struct {
	URL          string `arg:"" help:"The cluster's public URL."`
	Username     string `required:"" placeholder:"NAME" help:"User name or e-mail address. The password is read from the terminal or standard input."`
	Organization string `placeholder:"ID" help:"The organization that commands act in (default: the personal one)."`
}

// Run signs in and saves the session.
func (c *loginCommand) Run(ctx context.Context, env environment) error {
	if loginPath(env) == "" {
		return usagef("set HOME or XDG_CONFIG_HOME: the sign-in is saved there")
	}
	client, err := publicClient(env, c.URL)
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
	ctx, cancel := context.WithTimeout(ctx, operatorPatience)
	defer cancel()
	l := savedLogin{URL: client.base}
	if err := l.obtain(ctx, env, client, "/api/v1/auth/login", body); err != nil {
		return err
	}
	_, err = fmt.Fprintf(env.stdout, "signed in at %s; saved in %s\n", l.URL, loginPath(env))
	return err
}

func askPassword(env environment) (string, error) {
	if in, ok := env.stdin.(*os.File); ok && env.terminal {
		fmt.Fprint(env.stderr, "Password: ")
		text, err := term.ReadPassword(int(in.Fd()))
		fmt.Fprintln(env.stderr)
		return string(text), err
	}
	text, _, err := readText(env, "-", 4<<10)
	return strings.TrimRight(string(text), "\r\n"), err
}

type logoutCommand struct{}

// Run ends the saved session. It removes the file even if the cluster cannot be reached.
func (*logoutCommand) Run(ctx context.Context, env environment) error {
	l, err := readLogin(env)
	if err != nil || l.URL == "" {
		return err
	}
	if err := os.Remove(loginPath(env)); err != nil {
		return err
	}
	client, err := publicClient(env, l.URL)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, operatorPatience)
	defer cancel()
	form := url.Values{"token": {l.Tokens.RefreshToken}}.Encode()
	answer, err := client.send(ctx, http.MethodPost, "/oauth2/revoke", "application/x-www-form-urlencoded", strings.NewReader(form))
	if err != nil {
		return fmt.Errorf("the saved sign-in is removed, but its session has not ended: %w", err)
	}
	return answer.Close()
}
