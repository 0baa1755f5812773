//go:build contract

package authapi_test

import (
	"testing"

	"sluice/authapi/apitest/contract"
	"sluice/authapi/internal/testhook"
)

func TestOpenAPI_IsValid(t *testing.T) {
	t.Parallel()
	contract.New(testhook.OpenAPI).CheckDocument(t)
}
