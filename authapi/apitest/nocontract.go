//go:build !contract

package apitest

import (
	"net/http"
	"testing"
)

// holdToContract does nothing without the tag contract: the validator takes longer to compile than all of Sluice.
func holdToContract(testing.TB, *http.Request, string, Answer) {}

func reportCalls() error { return nil }

// CheckDocument skips the test without the tag contract.
func CheckDocument(t testing.TB) {
	t.Helper()
	t.Skip("needs a validator that takes minutes to compile: run it with go test -tags contract")
}
