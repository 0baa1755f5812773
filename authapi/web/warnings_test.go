package web_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"sluice/authapi/web"
)

func TestWarningWriter(t *testing.T) {
	t.Parallel()
	h, long := http.Header{}, strings.Repeat("x", 1500)
	warn := web.WarningWriter(h.Add)
	for _, warning := range []string{"one\r\nline", long, long, long, "short"} {
		warn(warning)
	}
	want := []string{"one line", long, "this change has further warnings, which do not fit into the response", "short"}
	if diff := cmp.Diff(want, h.Values(web.HeaderWarning)); diff != "" {
		t.Errorf("headers (-want +got):\n%s", diff)
	}
}
