//go:build !contract

package authapi_test

import (
	"net/http"
	"testing"
)

// holdToContract does nothing without the tag contract: the validator takes longer to compile than all of Sluice. CI runs the tests with it.
func holdToContract(testing.TB, *http.Request, string, answer) {}

func uncalledOperations() []string { return nil }
