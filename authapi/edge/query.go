package edge

import (
	"net/http"
	"slices"

	"github.com/valyala/fasthttp"

	"sluice/authapi/web"
)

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
		if of = c.Query("organization_id"); of == "" {
			of = c.Principal.OrganizationID
		}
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
