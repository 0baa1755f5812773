package adminhttp

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"os"
	"sync"

	"sluice/authapi/web"
)

// How restrict_local_operators learns which Unix user calls over loopback.

type localUserKey struct{}

// ConnContext must be the ConnContext of the listener's http.Server. It lets Access look up the user at the other end of a
// connection. That happens at most once, and only if a call needs it.
func ConnContext(ctx context.Context, conn net.Conn) context.Context {
	if secure, ok := conn.(*tls.Conn); ok {
		conn = secure.NetConn()
	}
	return context.WithValue(ctx, localUserKey{}, sync.OnceValues(func() (int, error) { return loopbackUser(conn) }))
}

// RestrictLocalOperators gives admin.local_role over loopback only to root and to the user of this process. Call it before the
// listener serves.
func (a *Access) RestrictLocalOperators() { a.restricted = true }

// checkLocalUser returns nil if a call over loopback comes from root or from the user of this process.
func checkLocalUser(r *http.Request) *web.AdminProblem {
	const rule = "only root and the node's own user are operators (restrict_local_operators)"
	uid, err := localUser(r)
	if err != nil {
		return web.NewAdminProblem(http.StatusForbidden, "forbidden",
			rule+", and the caller's user is unknown: "+err.Error()+"; send a token, or set admin.listen to a Unix socket")
	}
	if uid != 0 && uid != os.Geteuid() {
		return web.NewAdminProblem(http.StatusForbidden, "forbidden", rule+": run the command with sudo, or send a token")
	}
	return nil
}

func localUser(r *http.Request) (uid int, err error) {
	lookUp, ok := r.Context().Value(localUserKey{}).(func() (int, error))
	if !ok {
		return 0, errors.New("the call has no connection")
	}
	return lookUp()
}
