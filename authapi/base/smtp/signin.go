package smtp

import (
	"errors"
	"fmt"
	"net/smtp"
	"slices"
	"strings"

	"sluice/raftfsm/base/textfile"
)

func (s *Sender) signIn(client *smtp.Client) *failure {
	if s.server.User == "" {
		return nil
	}
	err := client.Auth(&passwordAuth{user: s.server.User, password: s.cfg.Password})
	if err == nil {
		return nil
	}
	failed := failureOf(stepSignIn, err)
	if problem := CredentialProblem(s.cfg.Password); problem != "" && failed.permanent {
		failed.why += "; the password " + problem
	}
	return failed
}

// CredentialProblem names the first invisible character in a user name or a password, or returns "".
func CredentialProblem(text string) string {
	for _, r := range text {
		if textfile.Unseen(r) {
			return fmt.Sprintf("has the invisible character %U, as text from a web page often does: type it again", r)
		}
	}
	return ""
}

// passwordAuth implements [smtp.Auth] for PLAIN and LOGIN. net/smtp lacks LOGIN, and its PLAIN knows only some addresses of loopback.
// [Sender.connect] has already decided whether the connection needs TLS.
type passwordAuth struct {
	user, password string
	responses      []string // to the prompts that are still expected
}

func (a *passwordAuth) Start(server *smtp.ServerInfo) (mechanism string, initial []byte, err error) {
	offers := func(name string) bool {
		return slices.ContainsFunc(server.Auth, func(offered string) bool { return strings.EqualFold(offered, name) })
	}
	switch {
	case offers("PLAIN"):
		return "PLAIN", []byte("\x00" + a.user + "\x00" + a.password), nil
	case offers("LOGIN"):
		a.responses = []string{a.user, a.password}
		return "LOGIN", nil, nil
	}
	return "", nil, errors.New("the server offers neither AUTH PLAIN nor AUTH LOGIN; if it needs no password, remove the user from mail.url")
}

// Next responds to the prompts in their order, because their words differ between servers.
func (a *passwordAuth) Next(_ []byte, more bool) ([]byte, error) {
	switch {
	case !more:
		return nil, nil
	case len(a.responses) == 0:
		return nil, errors.New("the server asks for more than a user and a password")
	}
	response := a.responses[0]
	a.responses = a.responses[1:]
	return []byte(response), nil
}
