// Package openapi contains the OpenAPI document of the public API. A test in package authapi compares it with the route table.
//
// The document is joined from the JSON files in this directory, one for each part of the API. base.json has the metadata and the common
// components. The parts are OpenAPI with these short forms:
//
//	"security": "anyCredential"                          a name from shared.security, instead of the list
//	"parameters": ["organizationID", {"name": …}]        names from shared.parameters, among the endpoint's own parameters
//	"responses": {"200": {…}, "errors": [401, 429]}      statuses from shared.errors, after the endpoint's own responses
//
// Any part may define such names in its member "shared". shared.json has those that several parts use. Every response also gets
// X-Request-Id and the six limit headers, so it lists only its other headers.
//
// The parts are not valid OpenAPI on their own. Call [Document], or run `go run ./authapi/web/openapi/print`.
package openapi

import (
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"sync"
)

//go:embed *.json
var parts embed.FS

// Document returns the document that every node serves, as compact JSON with all short forms expanded. Callers must not change it.
// Document panics if a part has a mistake.
func Document() []byte { return joined() }

// joined runs on first use, so that commands which start no server do not spend some 20 ms on it.
var joined = sync.OnceValue(func() []byte {
	b, err := join(parts)
	if err != nil {
		panic("authapi/web/openapi: " + err.Error())
	}
	return b
})

// definitions holds named JSON values by their kind, such as "parameters" or "schemas".
type definitions map[string]map[string]json.RawMessage

// join merges the parts into one document and expands their short forms. It is an error if two parts define the same name, or if no
// part defines a name that is used.
func join(parts fs.FS) ([]byte, error) {
	names, err := fs.Glob(parts, "*.json")
	if err != nil {
		return nil, err
	}
	all := merged{top: map[string]json.RawMessage{}, paths: map[string]object{}, components: definitions{}, shared: definitions{}}
	for _, name := range names {
		text, err := fs.ReadFile(parts, name)
		if err != nil {
			return nil, err
		}
		if err := all.add(text); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
	}
	if err := all.expand(); err != nil {
		return nil, err
	}
	doc := map[string]any{"paths": all.paths, "components": all.components}
	for name, value := range all.top {
		doc[name] = value
	}
	return json.Marshal(doc)
}

// merged holds the contents of all parts.
type merged struct {
	top        map[string]json.RawMessage // the other members of the document, such as "info"
	paths      map[string]object
	components definitions
	shared     definitions // what the short forms refer to; not part of the document
}

// add merges one part into m.
func (m merged) add(text []byte) error {
	var top map[string]json.RawMessage
	if err := json.Unmarshal(text, &top); err != nil {
		return err
	}
	var part struct {
		Paths              map[string]object
		Components, Shared definitions
	}
	if err := json.Unmarshal(text, &part); err != nil {
		return err
	}
	delete(top, "paths")
	delete(top, "components")
	delete(top, "shared")
	return errors.Join(addNew(m.top, top), addNew(m.paths, part.Paths), m.components.add(part.Components), m.shared.add(part.Shared))
}

func (d definitions) add(from definitions) error {
	for kind, values := range from {
		if d[kind] == nil {
			d[kind] = map[string]json.RawMessage{}
		}
		if err := addNew(d[kind], values); err != nil {
			return err
		}
	}
	return nil
}

func addNew[V any](to, from map[string]V) error {
	for name, value := range from {
		if _, ok := to[name]; ok {
			return fmt.Errorf("%q is defined in two parts", name)
		}
		to[name] = value
	}
	return nil
}
