package keycli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/term"

	"sluice/authapi/web"
	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
)

// LoginCommand is `sluice login`.
type LoginCommand struct {
	URL          string `arg:"" help:"The cluster's public URL."`
	Username     string `required:"" placeholder:"NAME" help:"User name or e-mail address. The password is read from the terminal or standard input. After a one-time password, so is a new one."`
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
	signIn := func(password, newPassword string) error {
		ctx, cancel := context.WithTimeout(ctx, adminclient.DefaultTimeout)
		defer cancel()
		return client.Login(ctx, env, c.Username, password, newPassword, c.Organization)
	}
	if in, ok := env.Stdin.(*os.File); ok && env.Terminal {
		err = signInAtTerminal(in, env.Stderr, signIn)
	} else {
		err = signInFromInput(env, signIn)
	}
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(env.Stdout, "signed in at %s; saved in %s\n", client.Base, adminclient.LoginPath(env))
	return err
}

// signInAtTerminal asks for the password, and for a new one if that was a one-time password.
func signInAtTerminal(in *os.File, out io.Writer, signIn func(password, newPassword string) error) error {
	ask := func(prompt string) (string, error) {
		fmt.Fprint(out, prompt)
		text, err := term.ReadPassword(int(in.Fd()))
		fmt.Fprintln(out)
		return string(text), err
	}
	password, err := ask("Password: ")
	if err != nil {
		return err
	}
	if err := signIn(password, ""); !needsNewPassword(err) {
		return err
	}
	chosen, err := ask("This is a one-time password. Choose your own.\nNew password: ")
	if err != nil {
		return err
	}
	repeated, err := ask("Repeat it: ")
	if err != nil {
		return err
	}
	if chosen == "" || chosen != repeated {
		return shell.Usagef("type the same new password twice; the one-time password is still valid")
	}
	return signIn(password, chosen)
}

// signInFromInput reads the password from the first line of standard input, and a new password from the second.
func signInFromInput(env shell.Env, signIn func(password, newPassword string) error) error {
	text, _, err := shell.ReadText(env, "-", 4<<10)
	if err != nil {
		return err
	}
	password, chosen, _ := strings.Cut(strings.TrimRight(string(text), "\r\n"), "\n")
	err = signIn(strings.TrimSuffix(password, "\r"), chosen)
	if needsNewPassword(err) {
		return errors.New("this is a one-time password: give a new password on the second line of standard input, or sign in at a terminal")
	}
	return err
}

func needsNewPassword(err error) bool {
	p, ok := errors.AsType[*web.AdminProblem](err)
	return ok && p.Code == "password_change_required"
}

// LogoutCommand is `sluice logout`.
type LogoutCommand struct{}

// Run ends the saved session.
func (*LogoutCommand) Run(ctx context.Context, env shell.Env) error {
	ctx, cancel := context.WithTimeout(ctx, adminclient.DefaultTimeout)
	defer cancel()
	return adminclient.Logout(ctx, env)
}
