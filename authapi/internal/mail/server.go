package mail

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

// ParseURL parses smtp://user@host:587 or smtps://user@host:465. The user and the port are optional. The user may contain "@",
// as it is or as "%40". The error does not quote the URL, which may contain a password by mistake.
func ParseURL(text string) (Server, error) {
	const want = `want "smtp://user@host:587" for STARTTLS, or "smtps://user@host:465" for TLS from the start`
	u, err := url.Parse(text)
	if err != nil || u.Hostname() == "" {
		return Server{}, errors.New(want + "; the password belongs in mail.password_file")
	}
	defaultPort, known := map[string]string{"smtp": "587", "smtps": "465"}[u.Scheme]
	s := Server{User: u.User.Username(), host: u.Hostname(), port: cmp.Or(u.Port(), defaultPort), implicitTLS: u.Scheme == "smtps"}
	_, hasPassword := u.User.Password()
	port, err := strconv.ParseUint(s.port, 10, 16)
	switch {
	case !known:
		return Server{}, errors.New(want)
	case hasPassword:
		return Server{}, errors.New("must not contain the password; put it in mail.password_file")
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
