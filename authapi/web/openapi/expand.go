package openapi

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// standardHeaders names the headers of every response. base.json describes them in components.headers.
var standardHeaders = []string{
	"X-Request-Id",
	"X-RateLimit-Limit", "X-RateLimit-Remaining", "X-RateLimit-Reset", "X-RateLimit-Window", "RateLimit-Policy", "RateLimit",
}

// expand replaces the short forms that the package comment lists.
func (m merged) expand() (err error) {
	for path, calls := range m.paths {
		headers := standardHeaders
		if path == "/livez" || path == "/readyz" {
			headers = []string{"X-Request-Id"} // probes are never limited
		}
		for i, call := range calls {
			if calls[i].value, err = m.expandCall(call.value, headers); err != nil {
				return fmt.Errorf("%s %s: %w", strings.ToUpper(call.name), path, err)
			}
		}
	}
	responses := m.components["responses"]
	for name, response := range responses {
		if responses[name], err = addHeaders(response, standardHeaders); err != nil {
			return fmt.Errorf("components.responses.%s: %w", name, err)
		}
	}
	return nil
}

func (m merged) expandCall(text json.RawMessage, headers []string) (_ json.RawMessage, err error) {
	var call object
	if err := call.UnmarshalJSON(text); err != nil {
		return nil, err
	}
	for i, field := range call {
		switch field.name {
		case "security":
			call[i].value, err = m.resolve("security", field.value)
		case "parameters":
			call[i].value, err = m.expandParameters(field.value)
		case "responses":
			call[i].value, err = m.expandResponses(field.value, headers)
		case "errors":
			err = errors.New(`move this list into "responses"`)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", field.name, err)
		}
	}
	return call.MarshalJSON()
}

func (m merged) expandParameters(text json.RawMessage) (_ json.RawMessage, err error) {
	var parameters []json.RawMessage
	if err := json.Unmarshal(text, &parameters); err != nil {
		return nil, err
	}
	for i, parameter := range parameters {
		if parameters[i], err = m.resolve("parameters", parameter); err != nil {
			return nil, err
		}
	}
	return json.Marshal(parameters)
}

func (m merged) expandResponses(text json.RawMessage, headers []string) (_ json.RawMessage, err error) {
	var responses map[string]json.RawMessage
	if err := json.Unmarshal(text, &responses); err != nil {
		return nil, err
	}
	var statuses []json.Number
	if list, ok := responses["errors"]; ok {
		if err := json.Unmarshal(list, &statuses); err != nil {
			return nil, fmt.Errorf("errors: %w", err)
		}
		delete(responses, "errors")
	}
	for status, response := range responses {
		if responses[status], err = addHeaders(response, headers); err != nil {
			return nil, fmt.Errorf("%s: %w", status, err)
		}
	}
	for _, number := range statuses {
		status := number.String()
		if _, ok := responses[status]; ok {
			return nil, fmt.Errorf("%s is listed twice", status)
		}
		if responses[status], err = m.lookUp("errors", status); err != nil {
			return nil, err
		}
	}
	return json.Marshal(responses)
}

// resolve returns the shared definition that value names. If value is not a string, resolve returns it unchanged.
func (m merged) resolve(kind string, value json.RawMessage) (json.RawMessage, error) {
	if value[0] != '"' {
		return value, nil
	}
	var name string
	if err := json.Unmarshal(value, &name); err != nil {
		return nil, err
	}
	return m.lookUp(kind, name)
}

func (m merged) lookUp(kind, name string) (json.RawMessage, error) {
	value, ok := m.shared[kind][name]
	if !ok {
		return nil, fmt.Errorf("%q is not in shared.%s, which has %v", name, kind, slices.Sorted(maps.Keys(m.shared[kind])))
	}
	return value, nil
}

// response has the members of an OpenAPI response that the parts use.
type response struct {
	Ref         string          `json:"$ref,omitempty"`
	Description string          `json:"description"`
	Headers     object          `json:"headers"`
	Content     json.RawMessage `json:"content,omitempty"`
}

// addHeaders puts the named headers before the response's own headers.
func addHeaders(text json.RawMessage, names []string) (json.RawMessage, error) {
	var r response
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields() // such a member would be missing from the document
	if err := decoder.Decode(&r); err != nil {
		return nil, err
	}
	if r.Ref != "" {
		return text, nil // the component that it refers to gets the headers
	}
	var added object
	for _, name := range names {
		if slices.ContainsFunc(r.Headers, func(own member) bool { return own.name == name }) {
			return nil, fmt.Errorf("remove the header %s, because every response gets it", name)
		}
		added = append(added, member{name, fmt.Appendf(nil, `{"$ref":"#/components/headers/%s"}`, name)})
	}
	r.Headers = append(added, r.Headers...)
	return json.Marshal(r)
}
