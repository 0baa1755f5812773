package nodetest

import (
	"time"

	"sluice/node/base/tomlfile"
	"sluice/node/config"
)

// Generous turns the admin listener on, and sets limits that no test reaches. It adds the plan "gold".
func Generous(_ int, cfg *config.Config) {
	cfg.Admin.Listen = "127.0.0.1:0"
	cfg.Limits.Anonymous.Limit, cfg.Limits.User.Limit, cfg.Limits.APIKey.Limit = 1e6, 1e6, 1e6
	cfg.Plans = map[string]config.RuleConfig{"gold": {Limit: 5000, Window: tomlfile.Duration(time.Minute), Algorithm: "sliding_window"}}
}

// Admin turns the admin listener on.
func Admin(_ int, cfg *config.Config) { cfg.Admin.Listen = "127.0.0.1:0" }

// Hourly turns the admin listener on, and gives anonymous clients 6 requests in a window of an hour.
func Hourly(_ int, cfg *config.Config) {
	cfg.Admin.Listen = "127.0.0.1:0"
	cfg.TrustedProxies = []string{"127.0.0.0/8"}
	cfg.Limits.Anonymous = config.RuleConfig{Limit: 6, Window: cfg.Limits.Anonymous.Window, Algorithm: "fixed_window"}
	cfg.Limits.Anonymous.Window *= 60
}

// FromFullHour starts the nodes' clocks at the next full hour, so that no hourly window ends during a test.
func FromFullHour() Option {
	ahead := time.Until(time.Now().Truncate(time.Hour).Add(time.Hour))
	return WithClock(func(int) func() time.Time {
		return func() time.Time { return time.Now().Add(ahead) }
	})
}

// Monthly turns the admin listener on, and gives anonymous clients 10 requests in a window of 31 days.
func Monthly(i int, cfg *config.Config) {
	Admin(i, cfg)
	cfg.TrustedProxies = []string{"127.0.0.0/8"}
	cfg.Limits.Anonymous = config.RuleConfig{Limit: 10, Window: tomlfile.Duration(744 * time.Hour), Algorithm: "fixed_window"}
}

// FrequentSnapshots makes Raft drop its log soon, so that older entries can only come from a snapshot.
func FrequentSnapshots(_ int, cfg *config.Config) {
	cfg.Raft.SnapshotThreshold = 16
	cfg.Raft.TrailingLogs = 32
	cfg.Raft.SnapshotInterval = tomlfile.Duration(time.Second)
}

// WithSecretsKey is Generous with this key for secrets at rest, so that several clusters can share one.
func WithSecretsKey(key tomlfile.Secret) Option {
	return WithConfig(func(i int, cfg *config.Config) {
		Generous(i, cfg)
		cfg.Secrets.Key = key
	})
}

// ShortAppends makes a node notice after RaftTimeout that its disk is blocked.
func ShortAppends(_ int, cfg *config.Config) {
	cfg.Storage.AppendTimeout = tomlfile.Duration(RaftTimeout)
}
