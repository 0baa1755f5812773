package route_test

import (
	"strings"
	"testing"

	"sluice/authapi/policy/route"
)

func TestEndsInCompletions_InEveryReading(t *testing.T) {
	t.Parallel()
	heads := []string{"/", "/v1/chat/", "/v1//chat//", "/v1/chat%2F", "/v1/chat%5c", "/v1;a/", strings.Repeat("/long", 300) + "/"}
	tails := []string{"", "/", "//", "%2f", ";a=b", ".", "%20", ".json", "%3Fa", "%23a"}
	names := map[string]bool{
		"completions": true, "COMPLETIONS": true, "%63ompletions": true, "%2563ompletions": true, "completion%C5%BF": true,
		"completion": false, "autocompletions": false, "completions2": false, "completions/chatcmpl-1": false, "models": false,
	}
	for name, want := range names {
		for _, head := range heads {
			for _, tail := range tails {
				if path := head + name + tail; route.EndsInCompletions([]byte(path)) != want {
					t.Errorf("%s: got %v, want %v", path[max(len(path)-60, 0):], !want, want)
				}
			}
		}
	}
}
