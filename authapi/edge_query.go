package authapi

import (
	"net/http"
	"slices"

	"sluice/authapi/web"
)

// anyQuery is the route.query of an endpoint that ignores parameters that it does not know.
var anyQuery = []string{"*"}

// pageQuery are the parameters of every list.
var pageQuery = []string{"limit", "cursor"}

// query is the value of a query parameter, decoded; "" where it is missing.
func (c *call) query(name string) string { return string(c.ctx.QueryArgs().Peek(name)) }

// maxQueryErrors bounds the mistakes that one answer lists.
const maxQueryErrors = 20

// idFilters are filters of lists that hold an id.
var idFilters = []string{"organization_id", "created_by", "actor", "subject"}

// checkQuery refuses query parameters that the route does not take, those that are there twice, and ids that are empty. A filter with
// a typing error, or with a variable that a script did not set, would otherwise select everything.
func (c *call) checkQuery() error {
	if len(c.ctx.URI().QueryString()) == 0 || slices.Equal(c.route.query, anyQuery) {
		return nil
	}
	var wrong []FieldError
	seen := map[string]int{}
	for key, value := range c.ctx.QueryArgs().All() {
		name := string(key)
		if name == "" && len(value) == 0 {
			continue // "?a=b&"
		}
		seen[name]++
		switch known := slices.Contains(c.route.query, name); {
		case !known && seen[name] == 1:
			wrong = append(wrong, FieldError{Field: name, Detail: "is not known"})
		case known && seen[name] == 2 && name == "redirect_uri":
			return web.InvalidRedirectURI()
		case known && seen[name] == 2:
			wrong = append(wrong, FieldError{Field: name, Detail: "is there twice"})
		case known && seen[name] == 1 && len(value) == 0 && slices.Contains(idFilters, name):
			wrong = append(wrong, FieldError{Field: name, Detail: "is empty: leave the parameter out to select all"})
		}
		if len(wrong) == maxQueryErrors {
			break
		}
	}
	return web.InvalidFields(wrong)
}

// cursors names the list that c asks for: the endpoint, whose list it is, and the filters.
func (c *call) cursors() web.Cursors {
	of := c.params[0]
	if of == "" {
		if of = c.query("organization_id"); of == "" {
			of = c.principal.OrganizationID
		}
	}
	return web.NewCursors(c.edge.state.Level(), c.route.pattern, of, c.route.query, c.query)
}

// pageArgs reads ?limit= and ?cursor=. The cursor is what writePage was given as next, "" for the first page.
func (c *call) pageArgs() (limit int, after string, err error) { return c.cursors().Read(c.query) }

// page is the shape of every list.
type page struct {
	Data       any     `json:"data"`
	NextCursor *string `json:"next_cursor"`
}

// writePage answers with one page. data is a slice that is not nil; next, the last id of the page, comes back through
// pageArgs; "" if the list ends here.
func (c *call) writePage(data any, next string) error {
	return c.writeJSON(http.StatusOK, page{Data: data, NextCursor: c.cursors().Cursor(next)})
}
