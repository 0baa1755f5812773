package authapi_test

import (
	"strings"
	"testing"
)

// TestOpenAPI_IsDescribed holds the document to what a reference needs. TestOpenAPI_IsValid checks the examples against their schemas.
func TestOpenAPI_IsDescribed(t *testing.T) {
	t.Parallel()
	described := func(path string, v any) {
		if text, _ := v.(object)["description"].(string); text == "" {
			t.Errorf("%s has no description", path)
		}
	}
	eachObject("", openAPIDocument(), func(path string, o object) {
		properties, _ := o["properties"].(object)
		for name, property := range properties {
			described(path+"/"+name, property)
		}
		if name, ok := o["name"].(string); ok && o["in"] != nil {
			described(path+"/"+name, o)
		}
		if text, _ := o["description"].(string); o["operationId"] != nil && (o["summary"] == nil || !strings.Contains(text, "\n\nWho may call it: ")) {
			t.Errorf(`%s needs a summary, and a description whose last paragraph begins with "Who may call it: "`, path)
		}
		content, _ := o["content"].(object)
		for mediaType, body := range content {
			if body.(object)["example"] == nil && (strings.HasSuffix(path, "/requestBody") || strings.Contains(path, "/responses/2")) {
				t.Errorf("%s has no example in %s", path, mediaType)
			}
		}
	})
}
