package smtp

import (
	"cmp"
	"errors"
	"net"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
)

// Server is an SMTP server as its URL describes it.
type Server struct {
	User string // "" if the server needs no sign-in

	host, port  string
	implicitTLS bool // TLS begins with the connection, and not with STARTTLS
}

// CutUser splits a server's URL, which need not be valid. scheme ends with "://". user is what stands before the last "@", because
// providers hand out names that a URL cannot contain, such as CORP\robot.
func CutUser(text string) (scheme, user, rest string) {
	if name, after, _ := strings.Cut(text, ":"); strings.HasPrefix(after, "//") {
		scheme, text = name+"://", after[len("//"):]
	}
	at := strings.LastIndexByte(text, '@')
	return scheme, text[:max(at, 0)], text[at+1:]
}

// ParseURL parses smtp://user@host:587 or smtps://user@host:465. The user and the port are optional. The user is written as it is, or
// percent-encoded. The error does not quote the URL, which may contain a password by mistake.
func ParseURL(text string) (Server, error) {
	const want = `want "smtp://user@host:587" for STARTTLS, or "smtps://user@host:465" for TLS from the start`
	scheme, user, rest := CutUser(text)
	if problem := CredentialProblem(user); problem != "" {
		return Server{}, errors.New("the user " + problem)
	}
	u, err := url.Parse(scheme + rest)
	if err != nil || scheme == "" || u.Hostname() == "" {
		return Server{}, errors.New(want + "; the password belongs in mail.password_file")
	}
	defaultPort, known := map[string]string{"smtp": "587", "smtps": "465"}[u.Scheme]
	s := Server{User: user, host: u.Hostname(), port: cmp.Or(u.Port(), defaultPort), implicitTLS: u.Scheme == "smtps"}
	if decoded, err := url.PathUnescape(user); err == nil {
		s.User = decoded
	}
	port, err := strconv.ParseUint(s.port, 10, 16)
	switch {
	case !known:
		return Server{}, errors.New(want)
	case strings.ContainsAny(user, ":?"): // a query can have a password with an "@"
		return Server{}, errors.New(`must not contain the password; put it in mail.password_file. In a user, write ":" as %3A and "?" as %3F`)
	case err != nil || port == 0:
		return Server{}, errors.New("want a port from 1 to 65535")
	case strings.Trim(u.Path, "/") != "" || u.RawQuery != "" || u.Fragment != "":
		return Server{}, errors.New("must end with the port: " + want)
	case port == 465 && !s.implicitTLS:
		return Server{}, errors.New(`port 465 expects TLS from the start: write "smtps://"`)
	}
	return s, nil
}

func (s Server) address() string { return net.JoinHostPort(s.host, s.port) }

// isLoopback reports whether the server's name and a connection to it both say that it runs on this machine.
func (s Server) isLoopback(conn net.Conn) bool {
	named, _ := netip.ParseAddr(s.host)
	reached, _ := netip.ParseAddrPort(conn.RemoteAddr().String())
	namedSo := named.IsLoopback() || strings.EqualFold(s.host, "localhost")
	return namedSo && reached.Addr().IsLoopback()
}
