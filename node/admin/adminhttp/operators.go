package adminhttp

import (
	"cmp"
	"context"
	"encoding/hex"
	"net"
	"net/http"
	"strings"

	"sluice/authapi/operator"
	"sluice/node/adminapi"
	"sluice/node/base/logging"
	"sluice/node/config/privilege"
)

type operatorKey struct{}

// withOperator notes who makes a call of the admin listener.
func withOperator(ctx context.Context, o operator.Operator) context.Context {
	return context.WithValue(ctx, operatorKey{}, o)
}

// Operator returns the caller as the audit log names it.
func Operator(r *http.Request) operator.Operator {
	o, _ := r.Context().Value(operatorKey{}).(operator.Operator)
	return o
}

// operator says who makes a call that was let in: by the name of the token, the client's certificate, the token's digest, or the user at the other end
// of the Unix socket. A caller over loopback without a token is named "local".
func (a *Access) operator(r *http.Request) operator.Operator {
	o := operator.Operator{UserAgent: r.UserAgent()}
	if host, _, err := net.SplitHostPort(r.RemoteAddr); err == nil {
		o.Address = host
	}
	o.Name = operatorName(r, a.sentToken(r))
	if s, _, ok := a.session(r); ok && s.Name != "" {
		o.Name = s.Name
	}
	o.Name = cmp.Or(o.Name, "local")
	return o
}

// sentToken returns the entry of the token in Authorization, or the zero value.
func (a *Access) sentToken(r *http.Request) privilege.Token {
	_, text, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	return a.tokenOf(strings.TrimSpace(text))
}

func operatorName(r *http.Request, token privilege.Token) (name string) {
	switch {
	case token.Name != "":
		name = token.Name
	case r.TLS != nil && len(r.TLS.PeerCertificates) > 0:
		name = r.TLS.PeerCertificates[0].Subject.CommonName
	case token.Role != adminapi.Open:
		name = "token-" + hex.EncodeToString(token.Digest[:4])
	case onSocket(r) && r.RemoteAddr != "@":
		name = r.RemoteAddr
	}
	return logging.Clip(strings.ToValidUTF8(name, "?"), 64)
}
