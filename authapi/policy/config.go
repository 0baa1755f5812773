package policy

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"sluice/authapi/policy/route"
	"sluice/authapi/web"
	"sluice/limiter"
)

// LimitConfig holds the policies by layer. Names are what RateLimit-Policy shows and part of a bucket's identity.
type LimitConfig struct {
	Anonymous limiter.Rule // policy "anonymous": by address
	APIKey    limiter.Rule // policy "api_key": by key
	User      limiter.Rule // policy "user": by user
	Documents limiter.Rule // policy "documents": by address
	SignIn    limiter.Rule // policy "sign_in": by address, and renewals by session; zero: 100 a minute, or Anonymous if that is more
	Plans     map[string]limiter.Rule
	Policies  []Policy // in addition to the above; a request spends from all that count it, or from none
	// OriginalPlanNames has the first name of each renamed plan, by its present name; see [Names].
	OriginalPlanNames map[string]string
	// Descriptors say which limits Envoy's rate-limit service keeps.
	Descriptors []DescriptorRule
	// KeyCeiling names the keys whose own limit may be above their plan.
	KeyCeiling KeyCeiling
	// ExemptNetworks spend no limit by address at configured routes.
	ExemptNetworks []netip.Prefix
	// Registration counts registrations by address. If it is zero, they spend Anonymous.
	Registration limiter.Rule
	// IPv6Prefix is the length of the IPv6 networks that count as one address: 32 to 128, or 0 for 64.
	IPv6Prefix int
	// DebugHeader adds X-RateLimit-Debug to every response with a decision: waited=1 if the decision waited for another node,
	// otherwise waited=0. It is meant for measurements, because it shows clients how the cluster works.
	DebugHeader bool
}

// The default limits of the layers, in requests per minute.
const (
	DefaultAnonymousPerMinute = 10
	DefaultPerMinute          = 100 // of keys, users and sign-ins
	DefaultDocumentsPerMinute = 600
)

// DefaultLimits returns the default limits of the layers. SignIn is zero, because its default depends on Anonymous.
func DefaultLimits() LimitConfig {
	return LimitConfig{
		Anonymous: perMinute(DefaultAnonymousPerMinute),
		APIKey:    perMinute(DefaultPerMinute),
		User:      perMinute(DefaultPerMinute),
		Documents: perMinute(DefaultDocumentsPerMinute),
	}
}

// Bounds of limiter.Rule. They repeat the limiter's own bounds, which keep its sums from overflowing an int64.
const (
	MaxLimit  = int64(1e12)           // in units; it bounds a burst too
	MaxWindow = int64(31 * 24 * 3600) // in seconds; a calendar window may be longer
)

// MaxCost bounds what one request may spend, in units.
const MaxCost = route.MaxCost

// CheckRule returns an error unless r is a valid fixed window, sliding window or token bucket. So it also rejects valid balances
// and slots. Only a configured policy can have those, and Policy.checkRule checks them.
func CheckRule(r limiter.Rule) error {
	// r.Window holds either a length in seconds or the code of a calendar.Window. Every such code is above MaxWindow.
	_, byCalendar := r.Calendar()
	notALength := r.Window < 1 || r.Window > MaxWindow
	switch {
	case r.Limit < 0 || r.Limit > MaxLimit:
		return fmt.Errorf("limit %d is not between 0 and %d", r.Limit, MaxLimit)
	case byCalendar && r.Algorithm != limiter.FixedWindow:
		return errors.New("a calendar window must be a fixed window")
	case !byCalendar && notALength:
		return fmt.Errorf("window %d s is not between 1 and %d", r.Window, MaxWindow)
	}
	switch r.Algorithm {
	case limiter.FixedWindow, limiter.SlidingWindow:
		if r.Burst != 0 {
			return fmt.Errorf("burst %d is set, but the limit is not a token bucket", r.Burst)
		}
	case limiter.TokenBucket:
		if r.Burst < 1 || r.Burst > MaxLimit {
			return fmt.Errorf("burst %d is not between 1 and %d", r.Burst, MaxLimit)
		}
	default:
		return fmt.Errorf("algorithm %d is not known", r.Algorithm)
	}
	return nil
}

// FillLimits gives the layers without a limit their defaults, and checks the limits of layers and plans.
func FillLimits(c *LimitConfig) error {
	var problems []error
	limits := DefaultLimits()
	limits.SignIn = perMinute(DefaultPerMinute)
	if moreGenerous(c.Anonymous, limits.SignIn) {
		limits.SignIn = c.Anonymous // a program that raises only Anonymous means sign-ins too
	}
	for _, r := range []struct {
		name      string
		rule, def *limiter.Rule
	}{
		{policyAnonymous, &c.Anonymous, &limits.Anonymous},
		{policyAPIKey, &c.APIKey, &limits.APIKey},
		{policyUser, &c.User, &limits.User},
		{policyDocuments, &c.Documents, &limits.Documents},
		{policySignIn, &c.SignIn, &limits.SignIn},
	} {
		web.SetDefault(r.rule, *r.def)
		if err := CheckRule(*r.rule); err != nil {
			problems = append(problems, fmt.Errorf("limit %s: %w", r.name, err))
		}
	}
	if c.Registration != (limiter.Rule{}) {
		if err := CheckRule(c.Registration); err != nil {
			problems = append(problems, fmt.Errorf("limit registration: %w", err))
		}
	}
	if bits := cmp.Or(c.IPv6Prefix, web.DefaultIPv6Prefix); bits < web.MinIPv6Prefix || bits > web.MaxIPv6Prefix {
		problems = append(problems, fmt.Errorf("IPv6 prefix %d is not between %d and %d", bits, web.MinIPv6Prefix, web.MaxIPv6Prefix))
	}
	for name, rule := range c.Plans {
		if err := CheckRule(rule); err != nil {
			problems = append(problems, fmt.Errorf("plan %s: %w", name, err))
		}
	}
	return errors.Join(problems...)
}

// Names translates between the present names of plans and policies and their original names. Each method takes either name, and
// returns an unknown name unchanged. The zero value knows of no renames.
//
// Records always store the original name, so a rename changes no record. Therefore it can be rolled back, and nodes agree on every
// count while only some of them have the new name.
type Names struct {
	plans, policies renames
}

// renames has only the plans, or only the policies, that were renamed.
type renames struct {
	nameByOriginal, originalByName map[string]string
}

// PlanName returns the name under which a plan is shown.
func (n Names) PlanName(name string) string { return cmp.Or(n.plans.nameByOriginal[name], name) }

// StoredPlan returns the name under which records refer to a plan.
func (n Names) StoredPlan(name string) string { return cmp.Or(n.plans.originalByName[name], name) }

// PolicyName returns the name under which a policy is shown.
func (n Names) PolicyName(name string) string { return cmp.Or(n.policies.nameByOriginal[name], name) }

// StoredPolicy returns the name under which records refer to a policy.
func (n Names) StoredPolicy(name string) string { return cmp.Or(n.policies.originalByName[name], name) }

// NameError says why a plan or a policy cannot have its original name.
type NameError struct {
	Plan, Policy string // one of them is ""
	Detail       string
}

// Error names the plan or policy, and the reason.
func (e *NameError) Error() string {
	return fmt.Sprintf("original name of %s: %s", cmp.Or(e.Plan, e.Policy), e.Detail)
}

// NewNames returns the names of these limits. The error is a *NameError.
func NewNames(limits LimitConfig) (n Names, err error) {
	plans := slices.Sorted(maps.Keys(limits.Plans))
	for _, name := range plans {
		original := limits.OriginalPlanNames[name]
		originalReserved := original == PlanNone
		wrong := n.plans.add(name, original, plans, originalReserved)
		if wrong != "" {
			return n, &NameError{Plan: name, Detail: wrong}
		}
	}
	var policies []string
	for _, p := range limits.Policies {
		policies = append(policies, p.Name)
	}
	for _, p := range limits.Policies {
		originalReserved := slices.Contains(builtInNames, p.OriginalName) || OfSignIn(p.OriginalName)
		wrong := n.policies.add(p.Name, p.OriginalName, policies, originalReserved)
		if wrong != "" {
			return n, &NameError{Policy: p.Name, Detail: wrong}
		}
	}
	return n, nil
}

// add notes that the entry name was first called original, or returns why that is not possible. If original is "" or equals name,
// the entry was not renamed. inUse are all present names. originalReserved is true if Sluice itself uses original as a name.
func (r *renames) add(name, original string, inUse []string, originalReserved bool) (wrong string) {
	switch {
	case original == "" || original == name:
		return ""
	case !validName(original):
		return fmt.Sprintf("want up to 63 lower-case letters, digits, dashes and underscores, not %.80q", original)
	case originalReserved:
		return fmt.Sprintf("%q is reserved: give the name that this entry had first", original)
	case slices.Contains(inUse, original):
		return fmt.Sprintf("another entry has the name %q: remove that entry, or choose another name for it", original)
	case r.nameByOriginal[original] != "":
		return fmt.Sprintf("%s has the original name %q too: only one entry can keep it", r.nameByOriginal[original], original)
	}
	if r.nameByOriginal == nil {
		r.nameByOriginal = map[string]string{}
		r.originalByName = map[string]string{}
	}
	r.nameByOriginal[original] = name
	r.originalByName[name] = original
	return ""
}

// validName reports whether a plan or a policy can have this name.
func validName(name string) bool {
	return name != "" && len(name) <= 63 && strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789_-") == ""
}

// grouper builds the policies' groups. A policy selects callers and routes independently. So its routes are looked up once, and all
// kinds of callers that have the same policies share their sets.
type grouper struct {
	policies []*Limit
	routes   []*route.CompiledRoute
	covered  [][]*route.CompiledRoute // by policy
	built    map[string]builtGroup    // by the policies that count a caller
}

type builtGroup struct {
	policyGroup
	tooMany *TooManyPoliciesError
}

func newGrouper(policies []*Limit, routes []*route.CompiledRoute) *grouper {
	g := &grouper{policies: policies, routes: routes, covered: make([][]*route.CompiledRoute, len(policies)), built: map[string]builtGroup{}}
	for i, p := range policies {
		for _, r := range routes {
			if p.hasRoute(r.Name) {
				g.covered[i] = append(g.covered[i], r)
			}
		}
	}
	return g
}

// group builds each route's set from the policies that count selects. count must treat all routes of a policy alike. The error is
// about the first route that has too many.
func (g *grouper) group(count func(*Limit, *route.CompiledRoute) bool) (*policyGroup, *TooManyPoliciesError) {
	const withoutRoute, atRoutes = 1, 2
	counts := make([]byte, len(g.policies))
	for i, p := range g.policies {
		if count(p, nil) {
			counts[i] |= withoutRoute
		}
		if len(g.covered[i]) > 0 && count(p, g.covered[i][0]) {
			counts[i] |= atRoutes
		}
	}
	built, known := g.built[string(counts)]
	if !known {
		selected := make([][]*Limit, len(g.routes)+1) // by slot
		for i, p := range g.policies {
			if counts[i]&withoutRoute != 0 {
				selected[0] = append(selected[0], p)
			}
			if counts[i]&atRoutes != 0 {
				for _, r := range g.covered[i] {
					selected[r.Slot()] = append(selected[r.Slot()], p)
				}
			}
		}
		built = g.build(selected)
		g.built[string(counts)] = built
	}
	if built.tooMany != nil {
		return &built.policyGroup, new(*built.tooMany)
	}
	return &built.policyGroup, nil
}

// build makes the sets of these policies, by slot. Routes with the same policies share a set.
func (g *grouper) build(selected [][]*Limit) (built builtGroup) {
	sets := map[string]*policySet{}
	var id []byte
	for slot, policies := range selected {
		id = id[:0]
		for _, p := range policies {
			id = binary.AppendUvarint(id, uint64(p.index))
		}
		set := sets[string(id)]
		if set == nil {
			set = newPolicySet(policies)
			sets[string(id)] = set
			if built.tooMany == nil && mostAtOnce(policies) >= MaxCharges { // the layer's policy counts too
				built.tooMany = g.tooMany(slot, policies)
			}
		}
		built.routes = append(built.routes, set)
	}
	built.managing = built.routes[0].managing()
	return built
}

func (g *grouper) tooMany(slot int, policies []*Limit) *TooManyPoliciesError {
	err := new(TooManyPoliciesError)
	if slot > 0 {
		err.Route = g.routes[slot-1].Name
	}
	for _, p := range policies {
		err.Policies = append(err.Policies, p.Name)
	}
	return err
}

func newPolicySet(policies []*Limit) *policySet {
	set := new(policySet)
	for _, p := range policies {
		if p.Shadow {
			set.shadow = append(set.shadow, p)
			continue
		}
		set.enforced = append(set.enforced, p)
		if p.readsChoice() {
			set.byChoice = append(set.byChoice, p)
		}
	}
	slices.SortStableFunc(set.enforced, func(a, b *Limit) int { return chargeOrder(a.Rule) - chargeOrder(b.Rule) })
	return set
}
