package edge

import (
	"cmp"
	"net/http"
	"slices"

	"github.com/valyala/fasthttp"

	"sluice/authapi/credential"
	"sluice/authapi/web"
)

// Auth is who may call a route at all.
type Auth uint8

const (
	// AuthNone admits anyone. A valid credential decides whose limit is spent. An invalid one is ignored.
	AuthNone Auth = 0
	// AuthAny requires a JWT or a key that has the route's scope.
	AuthAny Auth = 1
	// AuthJWT requires a signed-in user.
	AuthJWT Auth = 2
	// AuthKey requires a key that has the route's scope.
	AuthKey Auth = 3
	// AuthRule requires what the rule of a configured route says. If a credential is sent, it must be valid.
	AuthRule Auth = 4
)

// Layer is which limits a route's requests spend from. Every route has to name one. Without a valid credential, a request
// spends from the anonymous limit and its policies, unless its layer says otherwise.
type Layer uint8

const (
	// LayerAll is every limit that selects the request. It is for what can be sold.
	LayerAll Layer = 5
	// LayerManaging is for calls about keys, tokens, sessions, accounts, organizations and usage. They work while every quota
	// is used up; see [policy.Decision.GatherManaging]. Without a valid credential, only short policies count them too.
	LayerManaging Layer = 6
	// LayerRegistration counts a request by address, even with a valid credential. The address spends from the policy for
	// registrations. For a seller's own key, it is LayerManaging.
	LayerRegistration Layer = 9
	// LayerService is the caller's own limit alone. It is for calls about somebody else's credential, which pays the policies.
	// Sellers and introspectors spend none of their basic limit; see [policy.Decision.GatherService].
	LayerService Layer = 7
	// LayerDocuments is the limit for public documents. It counts by address and ignores credentials.
	LayerDocuments Layer = 1
	// LayerNone means no limit and no limit headers.
	LayerNone Layer = 2
	// LayerSignIn is LayerRegistration for sign-ins. The address spends from the policy for sign-ins.
	LayerSignIn Layer = 3
	// LayerRenewal is LayerManaging with a valid credential. Otherwise the policy for sign-ins counts by the refresh token's session.
	// With an invalid token the request counts as anonymous.
	LayerRenewal Layer = 4
	// LayerReports is for requests that nothing may refuse unread. Credentials and the query are ignored. The handler calls
	// [Call.OpenReport], which spends from the limit for documents.
	LayerReports Layer = 8
)

// Endpoint is one row of the API: what a method on a path does and needs.
//
// A pattern is a path whose segments are literals or "{name}"; a last segment "*" takes the rest of the path, which may
// be empty. Literals win over names. A route for GET serves HEAD too.
type Endpoint struct {
	Method  string // "ANY" for all
	Pattern string
	Handle  Handler
	Auth    Auth
	Scope   string // what a key needs; "" for nothing. A JWT's role is looked at by the handler.
	Layer   Layer
	// Creates marks a call that adds a lasting record; see [policy.Payer.SpendCreating]. It needs a credential.
	Creates bool
	// Query are the names of the query parameters that the route takes. Others are refused, unless it is AnyQuery.
	Query []string
	// verify marks the forward-auth checks, whose cost and needs come from the request that they describe.
	verify dialect
	// OAuth marks an OAuth endpoint. Its problems are application/json, and also have `error` and `error_description`.
	OAuth bool
	// Visited marks a URL that people open in a browser. A browser gets its problems as pages. Parameters that are not in Query
	// are ignored, because mail and analytics tools add them to links.
	Visited bool
	// Lean marks a handler that does not use RequestID, ClientIP or Param. That saves their allocations.
	Lean bool
	// Foreign also admits tokens of other issuers that have Scope.
	Foreign bool
	// Customers also admits tokens of other issuers that name a seller's owner.
	Customers bool
	// ConsoleRead counts a call of the console like a GET, so that it works when the user's limit is used up.
	ConsoleRead bool
	// EndsSession also admits a genuine token of a session that is not a valid credential; see authenticate.go.
	EndsSession bool
	// Revokes marks a call of LayerManaging that takes access away; see [policy.Decision.GatherRevoking].
	Revokes bool
	// FindsSession marks a call that tells a page whether anybody is signed in; see [Call.fromSignedOutPage].
	FindsSession bool
	// Waives names the requirements that a session may still lack here.
	Waives credential.Requirement
	// Yields lets a gateway route that covers the path go first, so that a new endpoint takes no path from an application.
	// That does not hold on Config.APIHosts, or below [route.OwnPrefixes]. List other paths in [route.YieldingPaths].
	Yields bool
	// Claims reports whether the first parameter of a GET route is a configured name. If it is not, a route with Yields may have the path.
	Claims func(name string) bool
	// EndsInText lets the last segment have escapes that other paths must not have, such as %2F. It excludes Yields, and is set for all
	// methods of a pattern. The handler decodes the segment.
	EndsInText bool
	// AnyHost serves the route also on hosts that are not among Config.APIHosts.
	AnyHost bool
	// stats count the route's requests; nil: they are counted elsewhere.
	stats *routeCounts
}

// AnyQuery is the Route.Query of an endpoint that ignores parameters that it does not know.
var AnyQuery = []string{"*"}

// PageQuery are the parameters of every list.
var PageQuery = []string{"limit", "cursor"}

// Query returns the decoded value of a query parameter, or "" if it is missing.
func (c *Call) Query(name string) string { return string(c.HTTP.QueryArgs().Peek(name)) }

// checkQuery applies [web.CheckQuery], unless the route takes any query.
func (r *Endpoint) checkQuery(uri *fasthttp.URI) error {
	if len(uri.QueryString()) == 0 || slices.Equal(r.Query, AnyQuery) {
		return nil
	}
	if !r.Visited {
		return web.CheckQuery(uri.QueryArgs(), r.Query)
	}
	var known fasthttp.Args
	for name, value := range uri.QueryArgs().All() {
		if slices.Contains(r.Query, string(name)) {
			known.AddBytesKV(name, value)
		}
	}
	return web.CheckQuery(&known, r.Query)
}

// cursors names the list that c asks for: the endpoint, whose list it is, and the filters.
func (c *Call) cursors() web.Cursors {
	of := c.Param(0)
	if of == "" {
		of = cmp.Or(c.Query("organization_id"), c.Principal.OrganizationID)
	}
	return web.NewCursors(c.to.route.Pattern, of, c.to.route.Query, c.Query)
}

// PageArgs reads ?limit= and ?cursor=. The cursor is what WritePage was given as next, "" for the first page.
func (c *Call) PageArgs() (limit int, after string, err error) { return c.cursors().Read(c.Query) }

// page is the shape of every list.
type page struct {
	Data       any     `json:"data"`
	NextCursor *string `json:"next_cursor"`
}

// WritePage responds with one page. data must be a non-nil slice. next is the page's last id, or "" if the list ends here.
// PageArgs returns it in the request for the next page.
func (c *Call) WritePage(data any, next string) error {
	return c.WriteJSON(http.StatusOK, page{Data: data, NextCursor: c.cursors().Cursor(next)})
}
