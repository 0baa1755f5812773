package node

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"sluice/authapi/replica"
	"sluice/node/config"
	"sluice/node/config/privilege"
	"sluice/node/secret"
)

// reloads records the outcome of configuration reloads. It is safe for concurrent use.
type reloads struct {
	one sync.Mutex // held by a reload: one at a time

	mu      sync.Mutex    // guards what follows
	running config.Config // as given, with what was taken over since
	taken   time.Time     // when a configuration was last taken over
	problem error         // why the last one was not; nil if it was
	// certificates has the listeners' certificates by their sections. Peers ask for the node's health while these are opened.
	certificates map[string]*secret.Certificates
}

func (r *reloads) now() (taken time.Time, problem error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.taken, r.problem
}

// config returns the node's configuration with what reloads have changed.
func (r *reloads) config() config.Config {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.running
}

// Reload reads the configuration again and applies what can change while the node runs: the log level (see WithLogLevel), the
// access log, the sign-in providers, the webhooks, the operators' tokens, upstream_headers and the keys for secrets at rest. It
// applies all of them or none. An error is logged, and health and metrics show it until a reload succeeds.
func (n *Node) Reload(load func() (config.Config, error)) error {
	r := &n.reloads
	r.one.Lock()
	defer r.one.Unlock()
	next, err := load()
	if err == nil {
		next.RaiseSignIn()
		next.ApplyOnFailure()
		err = n.takeOver(next)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	// Also after an error, because logrotate may have renamed the file.
	defer func() { n.accessLog.Reopen(r.running.AccessLog) }()
	if r.problem = err; err != nil {
		n.log.Error("configuration not reloaded", "error", err)
		return err
	}
	r.taken = n.opts.clock()
	running := &r.running
	running.AccessLog = next.AccessLog
	running.Log.Level, running.OAuth, running.Webhooks = next.Log.Level, next.OAuth, next.Webhooks
	running.Secrets.Key, running.Secrets.KeyFile = next.Secrets.Key, next.Secrets.KeyFile
	running.Secrets.PreviousKey, running.Secrets.PreviousKeyFile = next.Secrets.PreviousKey, next.Secrets.PreviousKeyFile
	running.Admin.Token, running.Admin.ReadToken = next.Admin.Token, next.Admin.ReadToken
	running.Admin.Tokens = next.Admin.Tokens
	running.Admin.TokenFile, running.Admin.ReadTokenFile = next.Admin.TokenFile, next.Admin.ReadTokenFile
	n.log.Info("configuration reloaded", "log_level", next.Log.Level)
	if changed := n.awaitingStart(*running, next); len(changed) > 0 {
		n.log.Warn("other settings have changed too and take effect at the next start", "settings", strings.Join(changed, ", "))
	}
	return nil
}

// awaitingStart returns the settings that would change if the node started with next. It leaves out what the live settings override.
func (n *Node) awaitingStart(running, next config.Config) []string {
	newest := n.settings.Newest()
	now, nowErr := running.WithStored(newest)
	then, thenErr := next.WithStored(newest)
	if nowErr != nil || thenErr != nil { // CheckReload has logged that
		return running.Differences(next)
	}
	return now.Config.Differences(then.Config)
}

// takeOver applies a loaded configuration. Steps that can fail come first. If the last of them fails, the keys are restored.
func (n *Node) takeOver(next config.Config) error {
	n.settings.CheckReload(next)
	var err error
	var tokens []privilege.Token
	if n.admin != nil {
		if tokens, err = next.Admin.ReadTokens(); err != nil {
			return fmt.Errorf("reload tokens: %w", err)
		}
	}
	putBack, err := n.rotation.Reload(next)
	if err != nil {
		return err
	}
	if err := n.settings.ReloadOAuth(next); err != nil {
		putBack()
		return err
	}
	if n.admin != nil {
		n.admin.Access().SetTokens(tokens)
	}
	n.webhooks.Configure(next.Webhooks)
	if n.opts.logLevel != nil {
		n.opts.logLevel.Set(next.Log.SlogLevel())
	}
	return n.settings.ReloadUpstreamHeaders() // ReloadOAuth has checked these files, with all settings in force
}

// openCertificates loads the certificate of the listener with this section, and reloads it whenever its files change.
func (n *Node) openCertificates(section, certFile, keyFile, clientCA string, log *slog.Logger) (*secret.Certificates, error) {
	c, err := secret.OpenCertificates(section, certFile, keyFile, clientCA, log)
	if err != nil {
		return nil, err
	}
	n.wg.Go(func() { secret.Watch(n.ctx, c.Reload) })
	r := &n.reloads
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.certificates == nil {
		r.certificates = map[string]*secret.Certificates{}
	}
	r.certificates[section] = c
	return c, nil
}

// failingCertificates returns the settings whose certificates could not be reloaded.
func (n *Node) failingCertificates() (settings []string) {
	if n.network.CertificateFailing() {
		settings = append(settings, "peer.tls_cert")
	}
	n.reloads.mu.Lock()
	defer n.reloads.mu.Unlock()
	for section, c := range n.reloads.certificates {
		if c.Failing() {
			settings = append(settings, section+".tls_cert")
		}
	}
	slices.Sort(settings)
	return settings
}

// checkConfiguration reports whether the node would start again with the files that it has.
func (n *Node) checkConfiguration() replica.HealthCheck {
	c := replica.HealthCheck{Name: "configuration"}
	_, problem := n.reloads.now()
	failing := n.failingCertificates()
	var wrong *config.ConfigError
	switch { // strangers read it too: no paths, no values
	case len(failing) > 0:
		c.Degraded = strings.Join(failing, ", ") + " cannot be reloaded, so the node would not start again: `sluice config check` says why"
	case errors.As(problem, &wrong):
		c.Degraded = "the node would not start again with its current files: `sluice config check` says why"
	case problem != nil:
		c.Degraded = "the last reload failed: the node's log says why"
	}
	return c
}

// ReloadCertificate reloads the certificates of the public, gRPC, admin and peer listeners, if they have any. On an error, which
// is also logged, that listener keeps its previous certificate.
func (n *Node) ReloadCertificate() error {
	var problems []error
	for _, c := range []*secret.Certificates{n.certificates, n.grpcCertificates, n.adminCertificates} {
		if c != nil {
			problems = append(problems, c.Reload(true))
		}
	}
	problems = append(problems, n.network.ReloadCertificate())
	return errors.Join(problems...)
}
