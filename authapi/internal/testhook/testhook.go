// Package testhook lets the tests of the packages below authapi reach the parts of a running server.
//
// Those tests cannot use an export_test.go of package authapi, and what authapi exports is promised to programs. So authapi sets
// [Inspect] when it is initialized, and reads [PasswordFloor]. The gateway calls [Dial].
// No other code of the product uses this package.
package testhook

import (
	"context"
	"net"
	"time"

	"github.com/valyala/fasthttp"

	"sluice/authapi/account/password"
	"sluice/authapi/cluster"
	"sluice/authapi/credential"
	"sluice/authapi/edge"
	"sluice/authapi/edge/conn"
	"sluice/authapi/internal/queue"
	"sluice/authapi/policy"
)

// Parts are the parts of a server that tests drive directly, mostly so that they need not wait for a timer.
type Parts struct {
	Clock       func() time.Time
	Routes      func() []edge.Route // all routes that Sluice itself answers
	Edge        *edge.Edge
	Gubernator  fasthttp.RequestHandler
	Acceptor    *conn.Acceptor
	Credentials *credential.Store
	Passwords   *password.Hasher
	Incidents   *cluster.Incidents
	Shadows     *policy.Shadows
	Exports     *queue.Semaphore // of audit logs on their way to clients

	AwaitAccounts func() // waits for the work that follows a response, such as mailing a reset code
}

var (
	// Inspect returns the parts of an *authapi.Server. It panics if server has another type.
	Inspect func(server any) Parts

	// PasswordFloor is the lowest cost of password hashes. The zero value means the safe default. Only tests lower it, before they
	// start a server: they would take minutes otherwise.
	PasswordFloor password.Argon2Config

	// Dial connects the gateway to an upstream. Only tests replace it, before they start a server: a fake clock needs a network in memory.
	Dial = func(ctx context.Context, d *net.Dialer, address string) (net.Conn, error) {
		return d.DialContext(ctx, "tcp", address)
	}
)
