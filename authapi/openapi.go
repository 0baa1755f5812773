package authapi

import (
	"sluice/authapi/edge"
	"sluice/authapi/web"
	"sluice/authapi/web/openapi"
)

// openAPIHandler returns the handler of GET /openapi.json.
func openAPIHandler() func(*edge.Call) error {
	document := openapi.Document()
	etag := web.ETagOf(document)
	return func(c *edge.Call) error {
		c.WriteTagged(document, etag, "public, max-age=300")
		return nil
	}
}
