package keycli

import (
	"context"
	"fmt"
	"os"
	"strings"

	"golang.org/x/term"

	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
)

// LoginCommand is `sluice login`.
type LoginCommand struct {
	URL          string `arg:"" help:"The cluster's public URL."`
	Username     string `required:"" placeholder:"NAME" help:"User name or e-mail address. The password is read from the terminal or standard input."`
	Organization string `placeholder:"ID|NAME" help:"The organization that commands act in (default: the personal one)."`
}

// Run signs in and saves the session.
func (c *LoginCommand) Run(ctx context.Context, env shell.Env) error {
	if adminclient.LoginPath(env) == "" {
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
	ctx, cancel := context.WithTimeout(ctx, adminclient.DefaultTimeout)
	defer cancel()
	if err := client.Login(ctx, env, c.Username, password, c.Organization); err != nil {
		return err
	}
	_, err = fmt.Fprintf(env.Stdout, "signed in at %s; saved in %s\n", client.Base, adminclient.LoginPath(env))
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

// Run ends the saved session.
func (*LogoutCommand) Run(ctx context.Context, env shell.Env) error {
	ctx, cancel := context.WithTimeout(ctx, adminclient.DefaultTimeout)
	defer cancel()
	return adminclient.Logout(ctx, env)
}
