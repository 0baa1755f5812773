package organization

import (
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"strings"

	"sluice/authapi/edge"
	"sluice/authapi/web"
	"sluice/authapi/web/header"
	"sluice/raftfsm/state"
)

// maxETags bounds the entity tags of one request.
const maxETags = 16

// IfMatch returns the entity tags of the header If-Match with their quotes, or "*" alone. It returns nil if there is no such header.
// A weak tag keeps its "W/", so it equals no tag of Sluice (RFC 9110, section 13.1.1).
func IfMatch(c *edge.Call) (tags []string, err error) {
	for _, line := range c.Header.Values(header.IfMatch) {
		for tag := range strings.SplitSeq(string(line), ",") {
			tags = append(tags, strings.TrimSpace(tag))
		}
	}
	malformed := func(tag string) bool {
		return tag == "" || tag == "*" && len(tags) > 1 || strings.ContainsFunc(tag, func(r rune) bool { return r <= ' ' || r > '~' })
	}
	if len(tags) > maxETags || slices.ContainsFunc(tags, malformed) {
		return nil, web.NewProblem(http.StatusBadRequest, "invalid_request", "If-Match must be * or up to 16 values of ETag, with their quotes")
	}
	return tags, nil
}

// ReadMetadataPatch reads the JSON value of a field "metadata_patch". wrong is its first mistake, or "".
func ReadMetadataPatch(raw json.RawMessage) (patch *state.MetadataPatch, wrong string) {
	var given map[string]*string
	if json.Unmarshal(raw, &given) != nil || given == nil {
		return nil, "must be an object whose values are strings, or null to remove a pair"
	}
	patch = new(state.MetadataPatch)
	removed := map[string]*string{}
	for name, value := range given {
		if value == nil {
			removed[name] = new(string)
			delete(given, name)
		}
	}
	if _, wrong = checkMetadata(removed); wrong != "" {
		return nil, wrong
	}
	patch.Remove = slices.Sorted(maps.Keys(removed))
	patch.Set, wrong = checkMetadata(given)
	return patch, wrong
}
