package adminapi

import (
	_ "embed" // for OpenAPI
	"encoding/json"
)

// GetOpenAPI returns [OpenAPI].
var GetOpenAPI = get[json.RawMessage]("/openapi.json", Open)

// OpenAPI describes the calls. `go generate ./docs/docstest` makes it from their declarations and the texts in the folder reference.
//
//go:embed openapi.json
var OpenAPI []byte
