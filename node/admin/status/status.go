// Package status gathers the cluster's status: the state of each member, the problems with their causes, advice and warnings.
//
// Start with [Collector.Collect], which asks every member, and with the table in causes.go, which turns their problems into one line
// for each cause. An [Inspector] reports what is wrong around a member that is itself ready, such as an upstream that fails.
//
// The package changes nothing in the cluster, and does not check permissions: the admin listener does that before it calls.
package status

import (
	"log/slog"
	"time"

	"sluice/node/admin/rotation"
	"sluice/node/cluster/consensus"
	"sluice/node/cluster/gossip"
	"sluice/node/config"
	"sluice/node/limits/crowding"
	"sluice/node/limits/rates"
	"sluice/node/membership"
	"sluice/node/report/webhook"
	"sluice/node/settings"
	"sluice/raftfsm"
)

// Config is what New needs. All fields are required.
type Config struct {
	Self       string        // this node's id
	Node       config.Config // the configuration that the node was started with
	Log        *slog.Logger
	Clock      func() time.Time // the cluster's time
	FSM        *raftfsm.FSM
	Gossip     *gossip.Gossip
	Replica    *consensus.Replica
	Membership *membership.Membership
	Rotation   *rotation.Rotation
	Settings   *settings.Live
	Rates      *rates.Service
	Crowding   *crowding.Service
	Webhooks   *webhook.Service
	Inspector  *Inspector
	ClusterID  func() string // returns "" before the node belongs to a cluster
}

// Collector gathers the status as one node sees it. It is safe for concurrent use.
type Collector struct {
	self       string
	cfg        config.Config
	log        *slog.Logger
	clock      func() time.Time
	fsm        *raftfsm.FSM
	gossip     *gossip.Gossip
	replica    *consensus.Replica
	membership *membership.Membership
	rotation   *rotation.Rotation
	settings   *settings.Live
	rates      *rates.Service
	crowding   *crowding.Service
	webhooks   *webhook.Service
	inspector  *Inspector
	clusterID  func() string

	full fullAccounts
}

// New returns the Collector for c. It starts no goroutines.
func New(c Config) *Collector {
	return &Collector{
		self: c.Self, cfg: c.Node, log: c.Log, clock: c.Clock, fsm: c.FSM, gossip: c.Gossip, replica: c.Replica, membership: c.Membership,
		rotation: c.Rotation, settings: c.Settings, rates: c.Rates, crowding: c.Crowding, webhooks: c.Webhooks, inspector: c.Inspector,
		clusterID: c.ClusterID,
	}
}
