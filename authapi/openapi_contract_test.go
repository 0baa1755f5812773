//go:build contract

package authapi_test

import (
	"testing"

	"github.com/pb33f/libopenapi"
	validator "github.com/pb33f/libopenapi-validator"

	"sluice/authapi/internal/testhook"
)

// TestOpenAPI_IsValid holds the document against the schema of OpenAPI 3.1 itself.
func TestOpenAPI_IsValid(t *testing.T) {
	t.Parallel()
	document, err := libopenapi.NewDocument(testhook.OpenAPI)
	if err != nil {
		t.Fatal(err)
	}
	v, errs := validator.NewValidator(document)
	if len(errs) > 0 {
		t.Fatal(errs)
	}
	if ok, errs := v.ValidateDocument(); !ok {
		for _, e := range errs {
			t.Errorf("%s: %s", e.Message, e.Reason)
			for _, s := range e.SchemaValidationErrors {
				t.Errorf("  %s: %s", s.FieldPath, s.Reason)
			}
		}
	}
}
