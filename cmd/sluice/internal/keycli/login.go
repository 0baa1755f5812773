package keycli

import (
	"cmp"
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
	Username     string `required:"" placeholder:"NAME" help:"User name or e-mail address. The password is read from the terminal or standard input. After a one-time password, a new password is read in the same way."`
	Organization string `placeholder:"ID|NAME" help:"The organization that commands act in (default: the personal one)."`
	Code         string `placeholder:"CODE" help:"A code of the second factor, or a recovery code. At a terminal, the command asks for it."`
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
	signIn := func(in adminclient.SignIn) error {
		in.Username, in.Organization, in.Code = c.Username, c.Organization, cmp.Or(in.Code, c.Code)
		ctx, cancel := context.WithTimeout(ctx, adminclient.DefaultTimeout)
		defer cancel()
		return client.Login(ctx, env, in)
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

// signInAtTerminal asks for the password, and then for what the cluster needs beside it: a new password, a code, or both.
func signInAtTerminal(terminal *os.File, out io.Writer, signIn func(adminclient.SignIn) error) (err error) {
	ask := func(prompt string) (string, error) {
		fmt.Fprint(out, prompt)
		text, err := term.ReadPassword(int(terminal.Fd()))
		fmt.Fprintln(out)
		return string(text), err
	}
	var in adminclient.SignIn
	if in.Password, err = ask("Password: "); err != nil {
		return err
	}
	if err = signIn(in); refusedWith(err, "password_change_required") {
		if in.NewPassword, err = askNewPassword(ask); err != nil {
			return err
		}
		err = signIn(in)
	}
	if !refusedWith(err, "code_required") {
		return err
	}
	if in.Code, err = ask("Code from your authenticator app, or a recovery code: "); err != nil {
		return err
	}
	return signIn(in)
}

func askNewPassword(ask func(prompt string) (string, error)) (string, error) {
	chosen, err := ask("This is a one-time password. Choose your own.\nNew password: ")
	if err != nil {
		return "", err
	}
	repeated, err := ask("Repeat it: ")
	if err != nil {
		return "", err
	}
	if chosen == "" || chosen != repeated {
		return "", shell.Usagef("type the same new password twice; the one-time password is still valid")
	}
	return chosen, nil
}

// signInFromInput reads the password from the first line of standard input, and a new password from the second.
func signInFromInput(env shell.Env, signIn func(adminclient.SignIn) error) error {
	text, _, err := shell.ReadText(env, "-", 4<<10)
	if err != nil {
		return err
	}
	password, chosen, _ := strings.Cut(strings.TrimRight(string(text), "\r\n"), "\n")
	err = signIn(adminclient.SignIn{Password: strings.TrimSuffix(password, "\r"), NewPassword: chosen})
	switch {
	case refusedWith(err, "password_change_required"):
		return errors.New("this is a one-time password: give a new password on the second line of standard input, or sign in at a terminal")
	case refusedWith(err, "code_required"):
		return errors.New("this account has a second factor: add --code, or sign in at a terminal")
	}
	return err
}

func refusedWith(err error, code string) bool {
	p, ok := errors.AsType[*web.AdminProblem](err)
	return ok && p.Code == code
}

// LogoutCommand is `sluice logout`.
type LogoutCommand struct{}

// Run ends the saved session.
func (*LogoutCommand) Run(ctx context.Context, env shell.Env) error {
	ctx, cancel := context.WithTimeout(ctx, adminclient.DefaultTimeout)
	defer cancel()
	return adminclient.Logout(ctx, env)
}
