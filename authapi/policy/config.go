package policy

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"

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
