// Package explain reports why requests were refused, on which node, and when the next one passes.
//
// Start with [Service.ForOperator] and [Service.Routes]. A query is one string. subject.go and search.go find out what it names,
// and [Nodes] collects that subject's counters and refusals from all members. For operators, request.go adds request log entries.
// replay.go chooses the requests to repeat, and predict.go says what they get.
//
// A user sees only what belongs to the organization in the path, or to that user. Whatever belongs to others gets the same 404 as
// what does not exist. The counters of an address or of another member are not shown, because they also count requests for other
// organizations. A limit that all organizations share is shown only if it has refused the subject, or would.
// A block belongs to no organization: users learn that it has refused a request or covers an address, and nothing else.
package explain

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"time"

	"sluice/authapi/account"
	"sluice/authapi/account/organization"
	"sluice/authapi/billing/prepaid"
	"sluice/authapi/edge"
	"sluice/authapi/edge/refusal"
	"sluice/authapi/operator"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
	"sluice/authapi/traffic/requestlog"
	"sluice/raftfsm/state"
)

// Question names whose requests are meant. Exactly one of Subject, KeySHA256 and SubjectSHA256 is set.
type Question struct {
	Subject   string `json:"subject"`
	KeySHA256 string `json:"key_sha256"`
	Kind      string `json:"kind"` // a Subject.Kind, if Subject could be read in another way; otherwise ""
	// SubjectSHA256 stands for a Subject that the caller does not send, because it could be a secret.
	SubjectSHA256 string `json:"subject_sha256,omitempty"`
}

// Answer is what the cluster knows about a subject's limits and refusals.
type Answer struct {
	At           time.Time         `json:"at"`
	Subject      Subject           `json:"subject"`
	RequestID    string            `json:"request_id"` // if it is set, Subject sent this request
	Next         *Prediction       `json:"next"`       // nil if no request of the subject can be repeated
	Limits       []Limit           `json:"limits"`
	Balances     []Balance         `json:"balances"`
	Refusals     []refusal.Refusal `json:"refusals"`
	MissingNodes []string          `json:"missing_nodes"` // names
	Matches      []Match           `json:"matches"`       // all that the question names; the first is Subject
	// RefusingNodes has the names of the nodes that give every request with a credential a 503.
	RefusingNodes []string `json:"refusing_nodes"`
	// Requests are the records of RequestID, the newest first. Only operators get them.
	Requests []requestlog.Record `json:"requests,omitempty"`
	Slots    []Slots             `json:"slots"`
	// UpstreamRefusals counts the subject's latest requests that Sluice has admitted, and to which the upstream has responded with 429.
	UpstreamRefusals map[string]int `json:"upstream_refusals"` // by route
	// OtherPredictions are about the latest request unless Next is, and about earlier ones that something else may refuse.
	OtherPredictions []Prediction `json:"other_predictions"`
}

// Match is one of the subjects that a text names.
type Match struct {
	Subject       Subject `json:"subject"`
	LastRefusedAt *string `json:"last_refused_at"` // nil if no node remembers a refusal
}

// Subject is whom an Answer is about.
type Subject struct {
	Kind           string `json:"kind"`
	ID             string `json:"id"`
	Name           string `json:"name"`
	OrganizationID string `json:"organization_id"`
	Note           string `json:"note"`
	Rejected       bool   `json:"rejected"` // its credential is not accepted, or its address is blocked
	Owner          string `json:"owner"`    // of a key
	Prefix         string `json:"prefix"`   // of a key
	// Issuer is set for a user or an organization of another issuer.
	Issuer           string `json:"issuer"`
	OrganizationName string `json:"organization_name"`
	// SelfService says which scopes and which owner count, if scopes.self_service decides them.
	SelfService string `json:"self_service"`
}

// Limit is one bucket, all nodes together. The OpenAPI document describes the fields.
type Limit struct {
	Policy        string     `json:"policy"`
	Route         string     `json:"route"`
	Values        string     `json:"values"`
	Source        string     `json:"source"`
	Shadow        bool       `json:"shadow"`
	Shared        bool       `json:"shared"`
	Limit         int64      `json:"limit"`
	WindowSeconds int64      `json:"window_seconds"`
	Window        string     `json:"window"`
	Algorithm     string     `json:"algorithm"`
	Burst         int64      `json:"burst"`
	Used          float64    `json:"used"`
	Remaining     int64      `json:"remaining"`
	WindowEnd     time.Time  `json:"window_end"`
	NextPass      *time.Time `json:"next_pass"`
	Complete      bool       `json:"complete"`
	Reason        string     `json:"reason"`
	Nodes         []Share    `json:"nodes"`
	Debt          int64      `json:"debt"`
	Hold          int64      `json:"hold"`
	Cost          int64      `json:"cost"`    // of the request that NextPass is about
	Applies       bool       `json:"applies"` // the request of Answer.Next spends it
	Quota         *Quota     `json:"quota"`   // nil for a rate
	Rate          *Rate      `json:"rate"`    // nil for a quota
}

// Rate is what an explanation adds for a limit that the nodes divide into shares.
type Rate struct {
	// Refusing is why the next request is refused, such as "used_up", "nodes_silent" or "window_lost". It is "" if the request
	// passes.
	Refusing string `json:"refusing"`
	// Detail describes the refusal for people if its cause is in the cluster. It is "" if the cause is what the client has spent.
	Detail string `json:"detail"`
	// Missing lists the shares that are lost or out of reach. They are not part of the remaining units.
	Missing []Doubt `json:"missing"`
}

// Quota is what an explanation adds for a quota. Unless the limit is exceeded, it is the sum of what is used, remaining and in
// doubt.
type Quota struct {
	// Held is the part of the remaining units that nodes hold as allowances. Any node can get these units.
	Held int64 `json:"held"`
	// InDoubt is the sum of Doubts.
	InDoubt int64   `json:"in_doubt"`
	Doubts  []Doubt `json:"doubts"`
	// Refusing is why the next request is refused: "used_up", "in_debt", "cost_above_limit", "quota_held", "nodes_silent" or "no_room".
	// It is "" if the request passes, and "no_leader" if it may be refused.
	Refusing string `json:"refusing"`
}

// Silent is the value of Quota.Refusing and of Doubt.Cause if nodes hold units and do not answer.
const Silent = "nodes_silent"

// Held is the value of Refusing if running requests have set the last units aside.
const Held = "quota_held"

// NoRoom is the value of Refusing if the limit has just been refused because too many quotas or rates are in use.
const NoRoom = "no_room"

// NoLeader is the value of Quota.Refusing if units are left, but the node knows no leader, so it may be unable to spend them.
const NoLeader = "no_leader"

// Doubt is an allowance or a share whose node has not reported how much of it was spent. Its units cannot be spent.
type Doubt struct {
	Node   string `json:"node"` // its name, or its id; "" if that is not known
	Units  int64  `json:"units"`
	Cause  string `json:"cause"`  // stable, snake case
	Detail string `json:"detail"` // for people
}

// Share is one node's part of a Limit, in units.
type Share struct {
	Name     string  `json:"name"`
	Answered bool    `json:"answered"`
	Share    float64 `json:"share"`
	Used     float64 `json:"used"`
	Room     float64 `json:"room"`
}

// MaxBuckets is the most buckets that the members are asked about in one call.
const MaxBuckets = 64

// Nodes asks all members of the cluster.
type Nodes interface {
	// Limits returns the state of up to MaxBuckets buckets, in their order. A bucket without a rule is left out unless a node has its counters.
	Limits(ctx context.Context, buckets []policy.SubjectBucket) []Limit
	// Refusals returns the newest refusals that f selects, and the names of the nodes that did not answer.
	Refusals(ctx context.Context, f refusal.Filter) (found []refusal.Refusal, missing []string)
	// Records returns the newest MaxRecords records that f selects, and names the nodes that did not send theirs, for people.
	Records(ctx context.Context, f requestlog.Filter) (found []requestlog.Record, missing []string)
	// Refusing returns the value of Answer.RefusingNodes.
	Refusing(ctx context.Context) []string
	prepaid.Nodes
}

// Service answers questions. All fields are required. It is safe for concurrent use.
type Service struct {
	State         replica.State
	Settings      policy.InForce
	Limits        policy.Limits
	Subjects      *operator.Service
	Accounts      *account.Service
	Organizations *organization.Service
	Balances      *prepaid.Service
	Nodes         Nodes
	Replay        func(*requestlog.Record) *edge.Replayed // see [edge.Edge.Replay]
	KeyUsage      func(ids ...string) ([]state.KeyUsage, error)
	Clock         replica.Clock
	MailLimit     int64 // mail.client_limit
}

// Routes returns the endpoint for users and backends. It is a POST to keep a key's hash out of URLs.
func (s *Service) Routes() []edge.Endpoint {
	return []edge.Endpoint{{Method: "POST", Pattern: "/api/v1/organizations/{id}/why", Handle: s.handle, Layer: edge.LayerManaging, Auth: edge.AuthAny, ConsoleRead: true}}
}

// asker is who asks.
type asker struct {
	user         string // "" for an operator or a key
	key          bool   // a key of the organization asks
	organization string // "" for all; only an operator may leave it out
	onlyOwn      bool   // the user may see no requests of others
	support      bool   // the user is an admin of a seller, and so may learn the outcome of any of its requests
}

func (a asker) operator() bool { return a.user == "" && !a.key }

// filter selects all refusals that the asker may see.
func (a asker) filter() refusal.Filter {
	if a.onlyOwn {
		return refusal.Filter{User: a.user}
	}
	return refusal.Filter{Organization: a.organization}
}

// refusals asks the nodes for the refusals that f selects. Only an operator also gets the callers' mistakes, and the settings
// that have caused a refusal.
func (s *Service) refusals(ctx context.Context, by asker, f refusal.Filter) (found []refusal.Refusal, missing []string) {
	f.Mistakes = by.operator()
	found, missing = s.Nodes.Refusals(ctx, f)
	for i, r := range found {
		if by.operator() && r.Setting != "" {
			found[i].Detail = cmp.Or(r.Detail, r.Code) + "; " + r.Setting
		}
	}
	return found, missing
}

func (s *Service) handle(c *edge.Call) error {
	access, err := s.Organizations.Allow(c, organization.OpAskWhy, c.Param(0))
	if err != nil {
		return err
	}
	var q Question
	if err := c.Decode(&q); err != nil {
		return err
	}
	ctx, cancel := c.Context()
	defer cancel()
	by := asker{user: c.Principal.UserID, key: c.Principal.KeyID != "", organization: c.Param(0)}
	by.onlyOwn = !by.key && !access.Administers()
	by.support = access.Administers() && access.Organization().Seller
	answer, err := s.answer(ctx, by, q)
	if err != nil {
		return err
	}
	return c.WriteJSON(http.StatusOK, answer)
}

// ForOperator answers a question about one organization, or about all if organizationID is "". Mistakes are a *web.Problem.
func (s *Service) ForOperator(ctx context.Context, q Question, organizationID string) (Answer, error) {
	return s.answer(ctx, asker{organization: organizationID}, q)
}

// Quotas asks all members what is left of the buckets, which must have their rules. The result has an element for each bucket.
// That is nil if the cluster's log does not keep the bucket as a quota, or if no node can tell.
func (s *Service) Quotas(ctx context.Context, buckets []policy.SubjectBucket) []*policy.Exact {
	left := make([]*policy.Exact, len(buckets))
	for first := 0; first < len(buckets); first += MaxBuckets {
		for i, l := range s.Nodes.Limits(ctx, buckets[first:min(first+MaxBuckets, len(buckets))]) {
			if l.Quota != nil {
				left[first+i] = &policy.Exact{Remaining: l.Remaining, InDoubt: l.Quota.InDoubt}
			}
		}
	}
	return left
}

func (s *Service) answer(ctx context.Context, by asker, q Question) (Answer, error) {
	if err := q.check(); err != nil {
		return Answer{}, err
	}
	targets, missing, err := s.targets(ctx, by, q)
	if err != nil {
		return Answer{}, err
	}
	checks, silent := s.checks(ctx, by, q)
	if len(targets)+len(checks) == 0 {
		if targets, err = s.byBeginning(ctx, by, q); err != nil {
			return Answer{}, err
		}
	}
	if len(targets) == 0 {
		if len(checks) == 0 {
			return Answer{}, notFound(by, nothingFound(by), missing)
		}
		targets = []*target{{Subject: policy.Subject{Kind: kindCheck, ID: q.Subject}, missing: silent}}
	}
	t := targets[0]
	if by.operator() {
		t.Buckets = slices.Concat(t.Buckets, s.currentGuards(t))
	}
	if by.key {
		t.refusals = slices.DeleteFunc(t.refusals, func(r refusal.Refusal) bool { return r.UserID != "" })
	}
	out := Answer{
		RequestID: t.requestID, Refusals: slices.Clone(t.refusals), Requests: t.records, MissingNodes: t.missing,
		Limits: []Limit{}, Balances: []Balance{}, Slots: []Slots{}, OtherPredictions: []Prediction{}, RefusingNodes: []string{},
	}
	for _, each := range targets {
		out.Matches = append(out.Matches, each.match())
	}
	if out.RequestID == "" {
		out.Refusals = append(out.Refusals, checks...)
	}
	slices.SortStableFunc(out.Refusals, func(a, b refusal.Refusal) int { return cmp.Compare(b.Millis, a.Millis) })
	s.addCounters(ctx, by, t, &out)
	out.Refusals = out.Refusals[:min(len(out.Refusals), refusal.MaxFound)]
	out.At, out.Subject = s.Clock().UTC(), out.Matches[0].Subject
	return out, nil
}

// nothingFound returns the detail of the 404 for a text that names nothing.
func nothingFound(by asker) string {
	const detail = "no key, user, owner, address, request or refused check was found by this name; nodes remember only their last requests, so try the key or the address; a customer of another issuer is found only after a refusal"
	if by.operator() || by.support {
		return detail
	}
	return detail + "; for a request that was not refused, ask an operator"
}

// checks returns the refused checks whose key is the question's text. That text may name something else too, such as an address.
func (s *Service) checks(ctx context.Context, by asker, q Question) (found []refusal.Refusal, missing []string) {
	if by.onlyOwn || q.Subject == "" || q.Kind == kindRequest {
		return nil, nil
	}
	return s.refusals(ctx, by, refusal.Filter{Organization: by.organization, Checked: q.Subject})
}
