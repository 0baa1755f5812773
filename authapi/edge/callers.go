package edge

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"net/http"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"sluice/authapi/credential"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/authapi/replica"
	"sluice/authapi/traffic/callers"
	"sluice/authapi/web/header"
	"sluice/limiter/quota"
	"sluice/limiter/quota/balance"
)

// This part tells the table of callers who has sent a request, and how the request has ended.

// fingerprintOf returns the number by which the table of callers knows the credential with this hash.
func fingerprintOf(hash *[sha256.Size]byte) uint64 { return binary.LittleEndian.Uint64(hash[:]) }

// countCaller notes how a call has ended.
func (c *Call) countCaller(status int, now time.Time) {
	if status >= http.StatusBadRequest && !c.response.proxied() {
		c.countRefusal(status, now)
	} else if c.Credential != nil {
		describe := func() (uint32, callers.Terms) { return subjectOf(c.Credential), c.presentTerms() }
		c.edge.callers.Admit(customerOf(c.Credential), c.checkResults.fingerprint, now, describe)
	}
}

// customerOf returns a [callers.Caller.Customer]. The account's number is a keyed hash, so nobody can choose a name that shares
// another account's entry.
func customerOf(cred *credential.Entry) uint32 {
	account, name := cred.Payer.Customer()
	if t := cred.Principal.Foreign; t != nil && t.Seller == "" {
		account = uint32(cred.Payer.OrganizationTenant().Customer) // all users of another issuer's organization are one customer
	}
	if name != "" {
		account ^= uint32(xxhash.Sum64String(name))
	}
	return max(account, 1)
}

// subjectOf returns a [callers.Caller.Subject]. A key and its tokens are different subjects, because a client sends both. So are a
// user's tokens for different organizations, because their terms differ.
func subjectOf(cred *credential.Entry) uint32 {
	hash := xxhash.Sum64String(whoIs(cred.Principal).Subject)
	if !cred.IsKey() {
		hash += xxhash.Sum64String(cred.Payer.Organization())
	}
	return max(uint32(hash), 1)
}

// countRefusal is countCaller for an error from Sluice itself. A forged credential costs at most one more hash.
func (c *Call) countRefusal(status int, now time.Time) {
	if !c.isRefusal(status) {
		return
	}
	caller := c.refusedCaller()
	if caller.Customer == 0 {
		return
	}
	table, cause := c.edge.callers, c.cause(status)
	limit, exhausted := c.decision.Exhausted()
	permitted := c.Credential != nil && c.checkResults.denial == nil
	switch k := c.checkResults.failedKey; {
	case k != nil && k.Why == replica.WhyExpired && cause == callers.Unauthorized:
		table.End(caller, cause, now, c.expiredAsAgreed)
	case exhausted && permitted && c.checkResults.limited(status) && cause != callers.NoRoute:
		caller.Subject = subjectOf(c.Credential)
		table.End(caller, cause, now, func(admitted callers.Terms) bool { return c.spentAsAgreed(admitted, limit) })
	default:
		table.Refuse(caller.Customer, cause, now)
	}
}

// refusedCaller returns who has sent a refused request, without the subject. The customer is 0 if it is not known.
func (c *Call) refusedCaller() callers.Caller {
	caller := callers.Caller{Fingerprint: c.checkResults.fingerprint}
	// Until the limiter has started, all accounts have the number 0.
	if c.Credential != nil && c.Credential.Payer.OrganizationTenant().Customer != 0 {
		caller.Customer = customerOf(c.Credential)
		return caller
	}
	caller.Customer = c.edge.callers.Customer(caller.Fingerprint)
	if caller.Customer != 0 || c.checkResults.failedKey != nil {
		return caller
	}
	if raw := c.likelyCredential(); len(raw) > 0 {
		hash := sha256.Sum256(raw)
		caller.Fingerprint = fingerprintOf(&hash)
		caller.Customer = c.edge.callers.Customer(caller.Fingerprint)
	}
	return caller
}

// isRefusal reports whether an error means that Sluice has not let the caller pass.
func (c *Call) isRefusal(status int) bool {
	switch {
	case status == http.StatusServiceUnavailable:
		return c.checkResults.fingerprint != 0 // a node that reads no credentials is unready, and the status says that
	case status >= http.StatusInternalServerError: // an upstream or a handler has failed after the admission
		return false
	case status == http.StatusMisdirectedRequest, c.checkResults.tokenExpired: // healthy clients try another node, or renew their tokens
		return false
	case c.record.clientGone, c.body.state == bodyAwaited, c.record.unreadable:
		return false
	}
	ignored := c.Credential == nil && c.to.needsNoCredential()
	return !ignored
}

// cause names a refusal. A used-up limit hides other refusals behind a 429, so the status alone would name the wrong one.
func (c *Call) cause(status int) callers.Outcome {
	limited := status == http.StatusTooManyRequests
	switch {
	case status == http.StatusServiceUnavailable:
		return callers.Unavailable
	case c.to.kind == KindUnrouted, c.checkResults.deniedRoute():
		return callers.NoRoute
	case c.Credential != nil:
		if limited && c.checkResults.denial == nil {
			return callers.Limited
		}
	case limited, status == http.StatusUnauthorized:
		return callers.Unauthorized
	}
	return callers.Refused
}

var basicOnly, _ = route.NewPlaces([]string{"basic"}) // the list is valid

// likelyCredential returns what is most likely the caller's credential, or nil. The settings that named its place may be gone, so it
// looks at all headers and parameters. The result only selects an entry of the table, and never admits a request.
func (c *Call) likelyCredential() []byte {
	if c.to.kind == kindOnBehalf { // the headers are those of the service
		return nil
	}
	own := func(value []byte) bool {
		return len(value) >= credential.ImportedKeyMin && c.edge.cfg.Credentials.MeantForSluice(value)
	}
	basic, _ := basicOnly.Find(c.Header, nil, false, &c.buf.decoded) // a repeated header has no value
	if own(basic.Value) {
		return basic.Value
	}
	other := basic.Value // an imported key, or a token of another issuer
	for _, line := range c.Header.Lines() {
		value := line.Value[bytes.LastIndexByte(line.Value, ' ')+1:] // without a scheme
		if own(value) {
			return value
		}
		plausible := line.Kind == header.XAPIKey || line.Kind == header.Authorization || looksLikeToken(value)
		if plausible && len(other) == 0 {
			other = value
		}
	}
	query := c.described.queryOr(&c.HTTP.Request)
	for len(query) > 0 {
		var pair []byte
		pair, query, _ = bytes.Cut(query, []byte("&"))
		if _, value, _ := bytes.Cut(pair, []byte("=")); own(value) {
			return value
		}
	}
	if len(other) == 0 && c.to.need.Route != nil {
		return c.Browser().AccessCookie()
	}
	return other
}

// CallerTable returns the table of this node's callers.
func (e *Edge) CallerTable() *callers.Table { return e.callers }

// Callers counts the customers who were admitted lately, and those of them whom this node refuses now.
func (e *Edge) Callers() callers.Counts { return e.callers.Count(e.cfg.Clock()) }

// This part decides whether a caller's end was agreed: a key's own expiry, or a quota or balance that the customer has spent. If the
// state cannot be read, the end counts as a refusal.

// balanceWindow is how long a higher price or a withdrawal counts as the cause of an empty balance. For a quota, that is its window.
const balanceWindow = 24 * time.Hour

// presentTerms returns the terms of the call's valid credential.
func (c *Call) presentTerms() callers.Terms {
	terms := callers.Terms{At: c.Now.UnixMilli(), Expires: cmp.Or(c.Principal.ExpiresAt, credential.Never)}
	var quotas [callers.MaxQuotas]policy.QuotaLimit
	c.decision.ListQuotas(quotas[:], c.Settings, &c.Credential.Payer, terms.At)
	for i, q := range quotas {
		terms.Quotas[i] = callers.Term{ID: q.ID, Window: q.Window, Value: q.Limit}
	}
	if kind, price := c.decision.ListPrice(); kind != 0 {
		terms.Prices[0] = callers.Price{Term: callers.Term{ID: kind, Value: -price}, At: terms.At}
	}
	return terms
}

// expiredAsAgreed reports whether the call's key has reached its own expiry, and nobody has brought that forward.
func (c *Call) expiredAsAgreed(admitted callers.Terms) bool {
	if c.Now.UnixMilli() < admitted.Expires {
		return false
	}
	// A parent's expiry may have changed before the table knew the key. A key inherits terms only from a parent of the same customer.
	key, err := c.edge.cfg.State.Key(c.checkResults.failedKeyID())
	if err != nil || key == nil {
		return false
	}
	return key.Makers == nil || key.Makers.ExpiresAt != key.ExpiresAt || key.Inherits != 0
}

// spentAsAgreed reports whether the customer has spent a quota or a balance, and no change has made it run out sooner.
func (c *Call) spentAsAgreed(admitted callers.Terms, limit policy.Exhausted) bool {
	if admitted.Worsened(c.presentTerms(), limit.Quota, cmp.Or(limit.Window, balanceWindow)) {
		return false
	}
	return limit.Balance.IsZero() || c.edge.balanceRanOut(limit.Balance, admitted.At)
}

// balanceRanOut reports whether a balance has had credits, and the last ones were not taken back.
func (e *Edge) balanceRanOut(id quota.ID, lastAdmission int64) bool {
	r, err := quota.Read[quota.Record](e.cfg.State, quota.RecordKey(id))
	if err != nil || r.Balance == nil || r.Balance.Account.Granted == 0 {
		return false
	}
	// A revoked grant gets its entry only after all nodes have returned their allowances.
	if slices.ContainsFunc(r.Balance.Account.Grants, func(g balance.Grant) bool { return g.Revoked }) {
		return false
	}
	// Each grant that a withdrawal has emptied gets a later entry.
	entries, err := r.Balance.Entries(e.cfg.State, 0, balance.MaxGrants+1)
	for _, entry := range entries {
		if entry.Kind != quota.EntryUsedUp {
			return entry.Kind != quota.EntryWithdrawn || lastAdmission-entry.At > balanceWindow.Milliseconds()
		}
	}
	return err == nil
}
