// Package admin serves the admin listener: probes, metrics, profiles, and the endpoints for the cluster, its settings, its
// limits, its backups, its accounts and the console.
//
// Start with [New] and with the table in routes.go, which gives each endpoint of package adminapi its handler. Package adminhttp checks
// the caller's role first. A request for a change is refused immediately if no majority of the voters responds.
//
// # Questions about the whole cluster
//
// The cluster's status, the keyring and the explanation of a limit are never cached. The node that gets the request asks every member and
// reports which ones did not respond. This reveals a member whose gossip or log has stalled. Package status gathers the status.
//
// An explanation finds its buckets through [authapi.Server.Subject], with the same functions as a request. It therefore cannot
// describe a different bucket from the one that counts the request.
package admin

import (
	"context"
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"golang.org/x/net/netutil"

	"sluice/authapi"
	"sluice/authapi/apiconfig"
	"sluice/authapi/base/queue"
	"sluice/node/admin/adminhttp"
	"sluice/node/admin/diagnosis"
	"sluice/node/admin/history"
	"sluice/node/admin/rotation"
	"sluice/node/admin/status"
	"sluice/node/backup"
	"sluice/node/base/logging"
	"sluice/node/base/wait"
	"sluice/node/cluster/consensus"
	"sluice/node/cluster/gossip"
	"sluice/node/cluster/peer"
	"sluice/node/config"
	"sluice/node/limits/crowding"
	"sluice/node/limits/departure"
	"sluice/node/membership"
	"sluice/node/report/webhook"
	"sluice/node/settings"
	"sluice/raftfsm"
)

// Access returns the server's access control.
func (a *Server) Access() *adminhttp.Access { return a.cfg.Access }

// Serve answers calls on ln until the server is closed. secure is nil for plain HTTP.
func (a *Server) Serve(ln net.Listener, secure *tls.Config) {
	ln = netutil.LimitListener(ln, MaxConns)
	if secure != nil {
		ln = tls.NewListener(ln, secure)
	}
	a.http.Serve(ln)
}

// Shutdown stops serving and waits for the calls under way until ctx ends.
func (a *Server) Shutdown(ctx context.Context) error { return a.http.Shutdown(ctx) }

// Close stops serving at once.
func (a *Server) Close() error { return a.http.Close() }

// Imports returns how many imports are under way.
func (a *Server) Imports() queue.Count { return a.importing.Count("imports") }

// Config is what New needs. All fields are required.
type Config struct {
	Self         string        // this node's id
	Node         config.Config // the configuration that the node was started with
	Log          *slog.Logger
	Clock        func() time.Time // the cluster's time
	FSM          *raftfsm.FSM
	Network      *peer.Network
	Gossip       *gossip.Gossip
	Keyring      *gossip.Keyring
	Replica      *consensus.Replica
	Membership   *membership.Membership
	Departure    *departure.Departure
	Rotation     *rotation.Rotation
	Settings     *settings.Live
	Editor       *settings.Editor
	Backups      *backup.Service
	Access       *adminhttp.Access
	History      *history.Recorder
	Inquiry      *Inquiry
	Crowding     *crowding.Service
	Webhooks     *webhook.Service
	Blocks       *Blocks
	Diagnosis    *diagnosis.Collector
	PublicURL    string // where clients reach the API
	API          *authapi.Server
	ClusterID    func() string // returns "" before the node belongs to a cluster
	WriteMetrics func(io.Writer)
}

// Server is the operators' listener: liveness, readiness with every check, metrics, and the admin API under /v1/.
// The probes and the metrics need no authentication and reveal no secret. For the rest see [adminhttp.Access].
// It listens on loopback unless configured otherwise.
type Server struct {
	cfg     Config
	status  *status.Collector
	console consoleConfig

	http      *http.Server
	importing *wait.Slots // accounts, by operators
	raising   sync.Mutex  // held while a call raises the level, so that concurrent commands audit one rise
}

// New returns a server that does not listen yet.
func New(c Config) *Server {
	a := &Server{cfg: c}
	a.status = status.New(status.Config{
		Self: c.Self, Node: c.Node, Log: c.Log, Clock: c.Clock, FSM: c.FSM, Gossip: c.Gossip, Replica: c.Replica, Membership: c.Membership,
		Rotation: c.Rotation, Settings: c.Settings, Rates: c.Inquiry.rates, Crowding: c.Crowding, Webhooks: c.Webhooks,
		Inspector: c.Inquiry.inspector, ClusterID: c.ClusterID,
	})
	a.console = consoleConfig{
		Cluster: c.Node.Cluster, Node: c.Node.Name, PublicURL: c.PublicURL, Access: c.Access, Settings: c.Settings, History: c.History, API: c.API,
		Inquiry: c.Inquiry,
	}
	a.importing = wait.NewSlots(maxImports)
	a.http = &http.Server{
		Handler:           adminhttp.NewMux(a.cfg.Access, a.cfg.Log, a.routes()),
		ConnContext:       adminhttp.ConnContext,
		ReadHeaderTimeout: 5 * time.Second,
		ReadTimeout:       5 * time.Second,
		WriteTimeout:      adminhttp.WriteTimeout,
		IdleTimeout:       apiconfig.DefaultIdleTimeout,
		MaxHeaderBytes:    8 << 10,
		ErrorLog:          logging.NewLineLogger(a.cfg.Log.With("component", "admin")),
	}
	return a
}

func (a *Server) readyz(w http.ResponseWriter, r *http.Request) error {
	query := r.URL.Query()
	query.Set("verbose", "") // an operator asks
	status, text := a.cfg.API.Readyz(query.Has)
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	io.WriteString(w, text)
	return nil
}

// MaxConns bounds the connections to the admin listener: operators, and whoever scrapes.
const MaxConns = 256
