package adminhttp

import (
	"encoding/json"
	"net/http"
	"strings"

	"sluice/authapi/web"
)

// bodyKey is the context's key for the text of a JSON body.
type bodyKey struct{}

// RefuseEmpty returns a problem if the body of a [JSON] call has one of these fields, and its text is empty or blank. A script's unset
// variable makes such a text, and the decoded request cannot tell it from a field that was left out. Name each field without
// which the call changes more. null counts as left out.
func RefuseEmpty(r *http.Request, fields ...string) error {
	body, _ := r.Context().Value(bodyKey{}).([]byte)
	var given map[string]any
	if err := json.Unmarshal(body, &given); err != nil {
		return err
	}
	for _, field := range fields {
		for name, value := range given {
			text, isText := value.(string)
			if isText && strings.TrimSpace(text) == "" && strings.EqualFold(name, field) { // the decoder ignores case too
				return web.NewAdminProblem(http.StatusUnprocessableEntity, "invalid_input", field+" is empty: give a value, or leave the field out")
			}
		}
	}
	return nil
}

// withoutEmptySegments answers 404 if an id in the path is empty. http.ServeMux would redirect to the path without that segment,
// which can be another call: /owners//delete would create the owner "delete".
func withoutEmptySegments(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		path := strings.TrimLeft(r.URL.EscapedPath(), "/") // a base URL may end with a slash
		if r.Method != http.MethodGet && strings.Contains(path, "//") {
			refuse(w, web.NewAdminProblem(http.StatusNotFound, "not_found", "the path has an empty segment: an id is missing"))
			return
		}
		next.ServeHTTP(w, r)
	})
}
