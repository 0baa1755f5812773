//go:build contract

package authapi_test

import (
	"testing"

	"sluice/authapi/apitest/contract"
	"sluice/authapi/openapi"
)

func TestOpenAPI_IsValid(t *testing.T) {
	t.Parallel()
	contract.New(openapi.Document()).CheckDocument(t)
}
