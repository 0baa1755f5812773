//go:build contract

package apitest

import (
	"errors"
	"net/http"
	"os"
	"testing"

	"sluice/authapi/apitest/contract"
	"sluice/authapi/web/openapi"
)

// checker is built before the tests run, so that it delays no request.
var checker = contract.New(openapi.Document())

// holdToContract reports what the OpenAPI document does not describe of a request and its answer.
func holdToContract(t testing.TB, req *http.Request, body string, a Answer) {
	t.Helper()
	checker.Check(t, req, body, contract.Answer(a))
}

// reportCalls writes the checker's calls to a new file in the directory that CONTRACT_CALLS names, if that is set. No package gets
// every status, so the step contract of .ci/run compares the files of all packages.
func reportCalls() error {
	dir := os.Getenv("CONTRACT_CALLS")
	if dir == "" {
		return nil
	}
	f, err := os.CreateTemp(dir, "")
	if err != nil {
		return err
	}
	_, err = f.WriteString(checker.Calls())
	return errors.Join(err, f.Close())
}

// CheckDocument fails the test if the OpenAPI document does not fit the schema of OpenAPI 3.1, or an example does not fit its schema.
func CheckDocument(t testing.TB) {
	t.Helper()
	contract.New(openapi.Document()).CheckDocument(t)
}
