package cli_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"sluice/cmd/sluice/internal/clitest"
	"sluice/node/nodetest"
)

func TestLimitsExplain_SaysThatAdvancesHoldARate(t *testing.T) {
	t.Parallel()
	const held = "running requests hold the last units"
	n := startWarnedNode(t)
	// The stream's header arrives at once, and its cost only when the test allows it.
	finish := make(chan struct{})
	n.upstream = clitest.Listener(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		w.(http.Flusher).Flush()
		select {
		case <-finish:
			w.Write([]byte("data: {\"n\":7000}\n\n"))
		case <-t.Context().Done():
		}
	})
	n.apply("", "[[limits.policies]]\nname = 'tokens'\nby = ['key']\nroutes = ['app']\nlimit = 8000\nwindow = '30m'\ncost_fields = ['n']\nhold = 5000\ncost_default = 5000\nmethods = ['POST']\n")
	key, _ := n.run("key create web")
	req, _ := http.NewRequestWithContext(t.Context(), "POST", nodetest.PublicURL(n.member)+"/app", nil)
	req.Header.Set("X-API-Key", key)
	stream, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Body.Close()
	said, _ := n.run("limits explain " + key)
	n.says("while the stream runs", said, held, true)

	close(finish)
	if _, err := io.Copy(io.Discard, stream.Body); err != nil {
		t.Fatal(err)
	}
	nodetest.WaitFor(t, "the true cost", func() error {
		if said, _ := n.run("limits explain " + key); strings.Contains(said, held) || !strings.Contains(said, "with a hold of 5000") {
			return fmt.Errorf("got %s", said)
		}
		return nil
	})
}
