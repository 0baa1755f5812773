package sluice

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"net/netip"
	"strconv"
	"strings"
)

const (
	codeLimited  = "rate_limit_exceeded"
	codeInternal = "internal_error"

	// longestRetry is the longest Retry-After, in seconds, that the clients of model APIs should sleep through.
	longestRetry = 60

	// maxCallBytes is the largest body that Sluice reads. A node may reset the connection of a larger call, and a request must not
	// be able to make the cluster look unavailable.
	maxCallBytes = 64 << 10
	// maxCredentialBytes is the length up to which a credential fits into a call even if every byte is escaped. A longer one may fit too.
	maxCredentialBytes = 10_000
)

// AuthOptions configure [Client.Authenticate].
type AuthOptions struct {
	// Route names one of the cluster's routes. Its rule for the request's method applies, with its cost and its policies.
	// Without it, policies that select routes count nothing.
	Route string
	// Scope has the required scopes, separated by spaces.
	Scope string
	// Cost is what a request spends from the credential's limit. The default is the route's cost, or 1.
	Cost int64
	// ClientIP returns the address for allowed networks, and for counting invalid credentials. The default is [RemoteIP]: set it
	// behind a proxy, and return the zero address if the proxy names no client.
	ClientIP func(*http.Request) netip.Addr
	// FailOpen lets ANY credential pass, without a [Caller], on [ErrUnavailable], but not on [ErrNotRepeated].
	// No other error lets a request pass.
	FailOpen bool
	// OnError is told why a request got no verdict. The default logs with log/slog.
	OnError func(*http.Request, error)
}

// LimitOptions configure [Client.Limit].
type LimitOptions struct {
	// FailOpen lets requests pass uncounted on [ErrUnavailable], but not on [ErrNotRepeated].
	// No other error lets a request pass.
	FailOpen bool
	// OnError is told why a request got no verdict. The default logs with log/slog.
	OnError func(*http.Request, error)
}

type callerKey struct{}

// Caller returns the verdict by which [Client.Authenticate] admitted a request. Without one, Valid is false.
func Caller(ctx context.Context) KeyVerdict {
	verdict, _ := ctx.Value(callerKey{}).(KeyVerdict)
	return verdict
}

// RemoteIP returns the address in r.RemoteAddr, or the zero address. It reads no header.
func RemoteIP(r *http.Request) netip.Addr {
	if peer, err := netip.ParseAddrPort(r.RemoteAddr); err == nil {
		return peer.Addr()
	}
	addr, _ := netip.ParseAddr(r.RemoteAddr) // middleware for proxies leaves the port out
	return addr
}

// Authenticate returns middleware that admits requests with a valid credential in X-API-Key or Authorization: Bearer, within the
// credential's limit. Other requests get a problem (RFC 9457): 400, 401, 402, 403, 429 or 503.
func (c *Client) Authenticate(o AuthOptions) func(http.Handler) http.Handler {
	return func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			credential, ok := readCredential(w, r)
			if !ok {
				return
			}
			check := o.check(r, credential)
			if !fitsIntoCall(check) {
				refuse(w, "invalid_credential", "the credential is too long")
				return
			}
			verdict, err := c.Verify(r.Context(), check)
			if onlyMistake(err) == "method" { // the client has chosen it
				refuse(w, "no_route", "no rule of the route has this method")
				return
			}
			if err != nil {
				if passUndecided(w, r, err, o.FailOpen, o.OnError) {
					next.ServeHTTP(w, r)
				}
				return
			}
			if verdict.RateLimit != nil {
				r = showLimit(w.Header(), r, *verdict.RateLimit, verdict.Code == codeLimited)
			}
			for _, balance := range verdict.Balances {
				showBalance(w.Header(), balance.Remaining)
			}
			if !verdict.Valid {
				writeRefusal(w, refusal{
					Code: verdict.Code, Detail: verdict.Detail, Reason: verdict.Reason, Exceeded: verdict.Exceeded, Violated: verdict.ViolatedPolicies,
				})
				return
			}
			next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), callerKey{}, verdict)))
		})
	}
}

// check returns what Sluice is asked about a request.
func (o AuthOptions) check(r *http.Request, credential string) KeyCheck {
	check := KeyCheck{Credential: credential, Scope: o.Scope, Cost: o.Cost}
	ip, configured := RemoteIP(r), o.ClientIP != nil
	if configured {
		ip = o.ClientIP(r)
	}
	if ip.IsValid() {
		check.IP = ip.WithZone("").String()
	}
	if o.Route != "" {
		check.Route, check.Method = o.Route, r.Method
		check.IPIsProxy = ip.IsValid() && isProxy(r, ip, configured)
	}
	return check
}

// fitsIntoCall reports whether a node will read a check. How long a credential may be is for the node to decide.
func fitsIntoCall(check KeyCheck) bool {
	switch fromRequest := len(check.Credential) + len(check.Method); {
	case fromRequest <= maxCredentialBytes:
		return true
	case fromRequest > maxCallBytes:
		return false
	}
	body, err := json.Marshal(check)
	return err == nil && len(body) <= maxCallBytes
}

// Limit returns middleware that admits a request if its check is allowed. Other requests get 402, 429 or 503. A request that costs
// more than the limit gets a 429 without Retry-After. An invalid check is the application's mistake, and gets a 500.
func (c *Client) Limit(check func(*http.Request) LimitCheck, o LimitOptions) func(http.Handler) http.Handler {
	return func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			asked := check(r)
			a, err := c.Check(r.Context(), asked)
			if costsTooMuch(asked, err) {
				refuse(w, codeLimited, "the request costs more than the limit admits, so waiting does not help")
				return
			}
			if err != nil {
				if passUndecided(w, r, err, o.FailOpen, o.OnError) {
					next.ServeHTTP(w, r)
				}
				return
			}
			r = showCheck(w.Header(), r, a)
			if !a.Allowed {
				refuse(w, cmp.Or(a.Code, codeLimited), cmp.Or(a.Detail, "the limit has no room for this request"))
				return
			}
			next.ServeHTTP(w, r)
		})
	}
}

// costsTooMuch reports whether Sluice has rejected a check only because its cost can never pass.
func costsTooMuch(check LimitCheck, err error) bool {
	return check.Cost != nil && *check.Cost > 0 && onlyMistake(err) == "cost"
}

// onlyMistake returns the field that Sluice has rejected, or "" unless there is exactly one.
func onlyMistake(err error) string {
	var p *Problem
	if errors.As(err, &p) && len(p.Errors) == 1 {
		return p.Errors[0].Field
	}
	return ""
}

// readCredential returns the request's credential, or refuses the request.
func readCredential(w http.ResponseWriter, r *http.Request) (string, bool) {
	key, token := r.Header.Get("X-API-Key"), ""
	if scheme, rest, _ := strings.Cut(r.Header.Get("Authorization"), " "); strings.EqualFold(scheme, "Bearer") {
		token = strings.TrimSpace(rest)
	}
	switch credential := cmp.Or(key, token); {
	case credential == "":
		refuse(w, "authentication_required", "send a credential in X-API-Key or Authorization: Bearer")
	case token != "" && token != credential:
		refuse(w, "invalid_request", "X-API-Key and Authorization hold different credentials")
	default:
		return credential, true
	}
	return "", false
}

// passUndecided reports whether a request without a verdict may pass, and otherwise refuses it. A refusal of the service's own
// key never lets a request pass, because clients can use up that key's limit.
func passUndecided(w http.ResponseWriter, r *http.Request, err error, failOpen bool, onError func(*http.Request, error)) bool {
	outage := errors.Is(err, ErrUnavailable) && !errors.Is(err, ErrNotRepeated)
	pass := failOpen && outage && r.Context().Err() == nil // a client may have chosen the deadline
	switch {
	case errors.Is(err, context.Canceled): // the client has disconnected
	case onError != nil:
		onError(r, err)
	default:
		slog.ErrorContext(r.Context(), "no verdict from Sluice", "error", err, "admitted", pass)
	}
	var p *Problem
	switch {
	case pass:
	case errors.As(err, &p) && p.Code == "invalid_input": // a retry would send the same check
		refuse(w, codeInternal, "the request cannot be checked")
	default:
		refuse(w, "cluster_unavailable", "the request cannot be checked now")
	}
	return pass
}

// refusal is the problem that the middleware responds with.
type refusal struct {
	Title    string   `json:"title"`
	Status   int      `json:"status"`
	Code     string   `json:"code"`
	Detail   string   `json:"detail"`
	Reason   string   `json:"reason,omitempty"`
	Exceeded string   `json:"exceeded,omitempty"`
	Violated []string `json:"violated-policies,omitempty"`
}

func refuse(w http.ResponseWriter, code, detail string) {
	writeRefusal(w, refusal{Code: code, Detail: detail})
}

// writeRefusal responds with p, and with the status that belongs to its code.
func writeRefusal(w http.ResponseWriter, p refusal) {
	h, status := w.Header(), http.StatusUnauthorized
	switch p.Code {
	case "invalid_request":
		status = http.StatusBadRequest
	case "authentication_required":
		h.Set("WWW-Authenticate", "Bearer")
	case "insufficient_scope":
		status = http.StatusForbidden
		h.Set("WWW-Authenticate", `Bearer error="insufficient_scope"`)
	case "forbidden", "network_not_allowed", "owner_disabled", "address_blocked", "no_route":
		status = http.StatusForbidden
	case codeLimited:
		status = http.StatusTooManyRequests
		if wait, err := strconv.Atoi(h.Get("Retry-After")); err != nil || wait > longestRetry {
			h.Set("X-Should-Retry", "false")
		}
	case "insufficient_balance":
		status = http.StatusPaymentRequired
		h.Set("X-Should-Retry", "false")
	case "balance_held", "too_many_in_flight":
		status = http.StatusTooManyRequests
		h.Set("Retry-After", "1")
	case codeInternal:
		status = http.StatusInternalServerError
	case "cluster_unavailable", "overloaded", "issuer_unavailable":
		status = http.StatusServiceUnavailable
		h.Set("Retry-After", "1")
	default:
		h.Set("WWW-Authenticate", `Bearer error="invalid_token"`)
	}
	h.Set("Content-Type", "application/problem+json")
	w.WriteHeader(status)
	p.Title, p.Status = http.StatusText(status), status
	// An error says only that the client has disconnected.
	_ = json.NewEncoder(w).Encode(p)
}
