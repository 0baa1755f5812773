// Package crowding identifies the customers who fill the limiter's memory, and frees what they hold.
//
// Start with [Service.Survey] and [Service.Free]. The limiter knows a customer only by a keyed hash (policy.TenantOf). A node may
// never have seen a request of that customer, because it was restarted or knows the customer only from its peers. So names.go finds the
// name in the replicated state. The state still has the ids of deleted accounts.
//
// Deleting an account or an organization frees nothing. All organizations of a user count together, so a user could otherwise
// reset the limits of all of them by deleting one.
package crowding

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"time"

	"sluice/authapi"
	"sluice/authapi/base/tick"
	"sluice/limiter"
	"sluice/node/adminapi"
	"sluice/node/cluster/peer"
	"sluice/node/datadir"
	"sluice/node/limits"
	"sluice/node/membership"
	"sluice/raftfsm"
)

const (
	pathRooms = "/v1/crowding"
	pathFree  = "/v1/crowding/free"
	// maxCustomers bounds the customers that a node reports, and that the status lists.
	maxCustomers = 10
	maxReply     = 64 << 10
	// watchInterval is how often a node looks for customers to warn about.
	watchInterval = 2 * time.Second
	// warnAgain is how long a customer must have had room before the log warns about it again.
	warnAgain = time.Hour
	// nameTimeout is how long the status waits for names. A search that takes longer goes on, and a later status shows its result.
	nameTimeout = 2 * time.Second
)

// Config is what New needs. All fields are required.
type Config struct {
	Log        *slog.Logger
	Clock      func() time.Time // the cluster's time
	FSM        *raftfsm.FSM
	Network    *peer.Network
	Membership *membership.Membership
	Limits     *limits.Limits
	API        func() *authapi.Server // called only once the limiter is open
	Context    context.Context        // ends when the node stops
	Spawn      func(func())           // starts a goroutine that the node waits for when it stops
}

// Service answers for the whole cluster. It is safe for concurrent use.
type Service struct {
	cfg   Config
	names directory
}

// New returns a Service. It starts no goroutines.
func New(cfg Config) *Service {
	s := &Service{cfg: cfg}
	s.names.spawn, s.names.search = cfg.Spawn, s.search
	return s
}

// Register adds the calls of this package to the server for peers.
func (s *Service) Register(server *peer.Server) {
	peer.Handle(server, pathRooms, peer.Members, peer.MaxSmallBody, s.serveRooms)
	peer.Handle(server, pathFree, peer.Members, peer.MaxSmallBody, s.serveFree)
}

// room is what a customer holds on one node. Keys are on the wire between versions: never reuse a number.
type room struct {
	Tenant  limiter.Tenant `cbor:"1,keyasint"`
	Buckets int            `cbor:"2,keyasint"`
	Debts   int            `cbor:"3,keyasint"`
	Quotas  int            `cbor:"6,keyasint,omitempty"`
	// Issuer and Name are set if the customer belongs to another issuer, and the node has one of its tokens in its cache.
	Issuer string `cbor:"4,keyasint,omitempty"`
	Name   string `cbor:"5,keyasint,omitempty"`
}

// serveRooms returns the customers who have no more room on this node.
func (s *Service) serveRooms(context.Context, string, struct{}) (rooms []room, err error) {
	l := s.cfg.Limits.Limiter()
	if l == nil {
		return nil, nil
	}
	list := l.Crowding()
	for _, c := range list[:min(len(list), maxCustomers)] {
		r := room{Tenant: c.Tenant, Buckets: c.Buckets, Debts: c.Debts, Quotas: c.Quotas}
		r.Issuer, r.Name = s.cfg.API().Credentials.ForeignCustomer(c.Tenant)
		rooms = append(rooms, r)
	}
	return rooms, nil
}

// Survey returns the customers who have no more room on one of these members, the largest first. It leaves out members that do not
// answer. The result is never nil.
func (s *Service) Survey(ctx context.Context, members []datadir.Member) []adminapi.Crowding {
	var rooms []room
	nodes := map[limiter.Tenant][]string{}
	for _, reply := range peer.AskAll(ctx, s.cfg.Network.Client(), members, pathRooms, struct{}{}, maxReply, s.serveRooms) {
		for _, r := range reply.Value {
			nodes[r.Tenant] = append(nodes[r.Tenant], reply.Node)
			if i := slices.IndexFunc(rooms, func(o room) bool { return o.Tenant == r.Tenant }); i < 0 {
				rooms = append(rooms, r)
			} else {
				o := &rooms[i]
				o.Quotas = max(o.Quotas, r.Quotas)
				o.Buckets, o.Debts, o.Issuer, o.Name = max(o.Buckets, r.Buckets), max(o.Debts, r.Debts), cmp.Or(o.Issuer, r.Issuer), cmp.Or(o.Name, r.Name)
			}
		}
	}
	slices.SortFunc(rooms, func(a, b room) int {
		return cmp.Or(cmp.Compare(b.Buckets+b.Debts+b.Quotas, a.Buckets+a.Debts+a.Quotas), cmp.Compare(a.Tenant, b.Tenant))
	})
	rooms = rooms[:min(len(rooms), maxCustomers)]
	ctx, cancel := context.WithTimeout(ctx, nameTimeout)
	defer cancel()
	list := []adminapi.Crowding{}
	for i, customer := range s.customers(ctx, rooms) {
		r := rooms[i]
		list = append(list, adminapi.Crowding{
			Customer: customer, Buckets: r.Buckets, Debts: r.Debts, Quotas: r.Quotas, Nodes: slices.Sorted(slices.Values(nodes[r.Tenant])),
		})
	}
	return list
}

// Watch logs a warning for each customer who runs out of room on this node. It returns when ctx ends.
func (s *Service) Watch(ctx context.Context) {
	lastSeen := map[limiter.Tenant]time.Time{}
	for tick.Pause(ctx, watchInterval) {
		s.warn(ctx, lastSeen, time.Now())
	}
}

// warn logs the customers without room who are not in lastSeen, and updates lastSeen.
func (s *Service) warn(ctx context.Context, lastSeen map[limiter.Tenant]time.Time, now time.Time) {
	maps.DeleteFunc(lastSeen, func(_ limiter.Tenant, at time.Time) bool { return now.Sub(at) > warnAgain })
	var fresh []room
	list := s.cfg.Limits.Limiter().Crowding()
	for _, c := range list[:min(len(list), maxCustomers)] {
		if lastSeen[c.Tenant].IsZero() {
			fresh = append(fresh, room{Tenant: c.Tenant, Buckets: c.Buckets, Debts: c.Debts, Quotas: c.Quotas})
		}
		lastSeen[c.Tenant] = now
	}
	for i, customer := range s.customers(ctx, fresh) {
		s.cfg.Log.Warn("a customer has filled its room for buckets, debts or quotas; see sluice cluster status",
			"customer", customer.ID, "buckets", fresh[i].Buckets, "debts", fresh[i].Debts, "quotas", fresh[i].Quotas)
	}
}
