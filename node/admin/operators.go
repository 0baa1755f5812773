package admin

import (
	"context"
	"encoding/hex"
	"net"
	"net/http"
	"strings"

	"sluice/authapi"
	"sluice/node/logging"
	"sluice/node/privilege"
)

type operatorKey struct{}

// withOperator notes who makes a call of the admin listener.
func withOperator(ctx context.Context, o authapi.Operator) context.Context {
	return context.WithValue(ctx, operatorKey{}, o)
}

func operatorFrom(ctx context.Context) authapi.Operator {
	o, _ := ctx.Value(operatorKey{}).(authapi.Operator)
	return o
}

// operatorOf is the caller as the audit log has it.
func operatorOf(r *http.Request) authapi.Operator { return operatorFrom(r.Context()) }

// operator says who makes a call that was let in: by the name of the token, the client's certificate, the token's digest, or the user at the other end
// of the Unix socket. The name is "" for a caller over loopback without a token.
func (a *Access) operator(r *http.Request) authapi.Operator {
	o := authapi.Operator{UserAgent: r.UserAgent()}
	if host, _, err := net.SplitHostPort(r.RemoteAddr); err == nil {
		o.Address = host
	}
	_, text, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	token := a.tokenOf(strings.TrimSpace(text))
	switch {
	case token.Name != "":
		o.Name = token.Name
	case r.TLS != nil && len(r.TLS.PeerCertificates) > 0:
		o.Name = r.TLS.PeerCertificates[0].Subject.CommonName
	case token.Role != privilege.Open:
		o.Name = "token-" + hex.EncodeToString(token.Digest[:4])
	case onSocket(r) && r.RemoteAddr != "@":
		o.Name = r.RemoteAddr
	}
	o.Name = logging.Clip(strings.ToValidUTF8(o.Name, "?"), 64)
	return o
}
