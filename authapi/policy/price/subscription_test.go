package price

import (
	"encoding/json"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
)

const acknowledgement = `{"jsonrpc":"2.0","method":"` + acknowledged + `","params":{"notifications":{"toolsListChanged":true}}}`

// confirms scans an event stream byte by byte.
func confirms(stream string) bool {
	b := NewBody(http.Header{"Content-Type": {"text/event-stream"}}, nil, nil)
	b.AwaitAcknowledgement(new(atomic.Bool))
	for i := range len(stream) {
		b.Scan([]byte{stream[i]})
	}
	b.Close()
	return Subscribed(&Answer{Body: b})
}

func TestSubscribed(t *testing.T) {
	t.Parallel()
	quoted, _ := json.Marshal(acknowledgement)
	for name, tt := range map[string]struct {
		stream string
		want   bool
	}{
		"plain":                 {"data: " + acknowledgement + "\n\n", true},
		"named, with CRLF":      {"event: message\r\ndata:" + acknowledgement + "\r\n\r\n", true},
		"after empty events":    {": hello\n\nid: 1\ndata: \n\ndata: " + acknowledgement + "\n\n", true},
		"in several lines":      {"data: " + strings.ReplaceAll(acknowledgement, ",", ",\ndata: ") + "\n\n", true},
		"with escaped slashes":  {"data: " + strings.ReplaceAll(acknowledgement, "/", `\/`) + "\n\n", true},
		"with a long filter":    {`data: {"params":{"a":["` + strings.Repeat(`}\"`, 100_000) + `"]},"method":"` + acknowledged + "\"}\n\n", true},
		"unfinished":            {"data: " + acknowledgement + "\n", false},
		"second":                {"data: {}\n\ndata: " + acknowledgement + "\n\n", false},
		"in a comment":          {": " + acknowledgement + "\n\n", false},
		"in a string":           {`data: {"text":` + string(quoted) + "}\n\n", false},
		"nested":                {`data: {"metadata":` + acknowledgement + "}\n\n", false},
		"in an array":           {"data: [" + acknowledgement + "]\n\n", false},
		"after text":            {"data: You said " + acknowledgement + "\n\n", false},
		"before text":           {"data: " + acknowledgement + " is JSON\n\n", false},
		"under another name":    {`data: {"Method":"` + acknowledged + "\"}\n\n", false},
		"with a longer method":  {`data: {"method":"` + acknowledged + "2\"}\n\n", false},
		"with a list of method": {`data: {"method":["` + acknowledged + "\"]}\n\n", false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if got := confirms(tt.stream); got != tt.want {
				t.Errorf("got %t, want %t", got, tt.want)
			}
		})
	}
}

// FuzzSubscribed compares the outline with encoding/json, for events that are JSON.
func FuzzSubscribed(f *testing.F) {
	for _, data := range []string{acknowledgement, `{"a":` + acknowledgement + `}`, `{"a":"\\","method":"` + acknowledged + `"}`, `{"a":["]"],"method":1}`} {
		f.Add(data)
	}
	f.Fuzz(func(t *testing.T, data string) {
		got := confirms("data: " + data + "\n\n")
		var members map[string]any
		if len(data) >= maxOutline || strings.ContainsAny(data, "\r\n") || json.Unmarshal([]byte(data), &members) != nil {
			return
		}
		if want := members["method"] == acknowledged; got != want {
			t.Errorf("%q confirms a subscription: %t, want %t", data, got, want)
		}
	})
}
