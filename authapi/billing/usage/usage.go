// Package usage keeps and reports the requests and units of each key, owner and organization over time.
//
// Start with [Service.Report] and [Service.Top]. Package meter counts on each node, uploader.go moves the counts into the
// replicated state, and reports read that state. So usage outlives any one node, and it is part of backups.
//
// # Freshness of reports
//
// Before a report, every node is asked to send what it has counted. A node with many unsent counts declines, because a batch costs
// less per key the larger it is. The report says up to when it is complete. [meter.Schedule] decides when such a batch is sent.
//
// # Days and hours
//
// Rows are stored by the days of UTC. Each of their cells has the instant at which its hour begins, and belongs to the report whose
// range contains that instant. So adjacent reports add up. Old hours are summed up separately before and after the local midnight.
// If an owner has a time zone, its midnight counts too, and reports about that owner follow it (span.go).
//
// # The last use of a key
//
// The same batches carry each key's last use and its number of uses. Reading keys writes nothing to the log: [Service.OfKeys]
// asks the nodes what they still hold for its keys, and adds that to the state.
//
// # Whose rows a caller sees
//
// A row's name begins with its day and organization, and a query of one organization reads only names with that beginning.
// Filters and cursors can only remove rows. A test key always has the filter for test keys. Rows do not store the environment:
// it is read from the key.
//
// # Memory
//
// A report reads all rows of its range and keeps only the groups of one page (groups.go). An export repeats that for each page.
package usage

import (
	"context"
	"log/slog"
	"time"

	"sluice/authapi/account/organization"
	"sluice/authapi/apiconfig"
	"sluice/authapi/base/queue"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
	"sluice/authapi/traffic/meter"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// Defaults of Settings.
const (
	DefaultRetention = 400 * 24 * time.Hour
	DefaultMaxBytes  = 2 << 30
	DefaultMaxRows   = 100_000
)

// Table is the usage in this node's copy of the replicated state. raftfsm.View implements it, and describes the methods.
type Table interface {
	UsageExtent() (state.UsageExtent, error)
	UsageCoverage() (state.UsageCoverage, error)
	UsageRoom(day uint16, organization string) (state.UsageRoom, error)
	NextUsageDay(after state.UsageName) (int, error)
	EachUsageIn(prefix state.UsageName, known *state.Environments, visit func(state.UsageName, state.UsageCells, string)) error
	KeyUsageWith(unsent []state.AddKeyUses, now int64, ids []string) (list []state.KeyUsage, index uint64, err error)
}

// Settings connect usage to a node.
type Settings struct {
	// Meter and Table are required. The caller runs [Service.Run], and closes the meter.
	Meter *meter.Meter
	Table Table
	Node  string // this node's id; "": its progress is not recorded
	// AskOthers calls [Service.Answer] on all other members. It returns nil for a member that does not answer. nil: there are none.
	AskOthers func(context.Context, Question) []*Answer
	// Departed returns the nodes that are no longer members, but whose removal the state does not show yet. nil: there are none.
	Departed func() ([]state.NodeInfo, error)

	Retention time.Duration // how long a day is kept after its end; 0: the default
	MaxBytes  int64         // above this size the oldest days lose their detail, and then go; 0: the default
	MaxRows   int64         // of one organization and day; 0: the default
	Zone      meter.Zone    // where days begin
}

// Config is what New needs. All fields are required.
type Config struct {
	Settings
	State          replica.State
	Cluster        *replica.Client
	Leader         func() bool
	Limits         policy.Limits
	AskQuotas      func(context.Context, []policy.SubjectBucket) []*policy.Exact // see explain.Service.Quotas
	InForce        policy.InForce
	Organizations  *organization.Service
	Clock          replica.Clock
	ClockConfirmed func() bool
	Logger         *slog.Logger

	HTTP apiconfig.HTTP
}

// Service answers the questions about usage. It is safe for concurrent use.
type Service struct {
	cfg              Config
	uploader         uploader
	activities       activities
	reports, exports *queue.Semaphore // each holds a page of groups
}

// New returns the Service for cfg. It starts no goroutines.
func New(cfg Config) *Service {
	web.SetDefault(&cfg.Retention, DefaultRetention)
	web.SetDefault(&cfg.MaxBytes, DefaultMaxBytes)
	web.SetDefault(&cfg.MaxRows, DefaultMaxRows)
	cfg.Meter.Configure(cfg.Zone)
	s := &Service{cfg: cfg, reports: queue.NewSemaphore("usage_reports", 64, 0), exports: queue.NewSemaphore("usage_exports", 16, 0)}
	s.uploader.cfg = &s.cfg
	s.uploader.turn = make(chan struct{}, 1)
	return s
}

// Queues returns how many reports and exports are under way.
func (s *Service) Queues() (reports, exports queue.Count) {
	return s.reports.Count(), s.exports.Count()
}
