package proxies

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"sluice/authapi/apitest/authtest"
	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// rawStatuses sends bytes and lists the statuses of what comes back until nothing has come for a while, "-" for none.
func rawStatuses(address, raw string) (string, error) {
	conn, err := net.Dial("tcp", address)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	go io.WriteString(conn, raw) // the other end may close before it has all
	var list []string
	for r := bufio.NewReader(conn); ; {
		if err := conn.SetReadDeadline(time.Now().Add(2 * time.Second)); err != nil {
			return "", err
		}
		res, err := http.ReadResponse(r, nil)
		if err != nil {
			break
		}
		_, err = io.Copy(io.Discard, res.Body)
		// Caddy's 400 has no length, and ends with a reset if Caddy has not read the whole request.
		endsWithReset := res.StatusCode == http.StatusBadRequest && res.ContentLength < 0 && errors.Is(err, syscall.ECONNRESET)
		if err != nil && !endsWithReset {
			return "", fmt.Errorf("body of a %d: %w", res.StatusCode, err)
		}
		list = append(list, fmt.Sprint(res.StatusCode))
	}
	if list == nil {
		return "-", nil
	}
	return strings.Join(list, " "), nil
}

// TestSmuggling_Nginx_Long sends the corpus through nginx: each request is refused by one of the two, or means the same to both. While
// it goes on and afterwards, others' requests over the same connections between nginx and the nodes get their own answers.
func TestSmuggling_Nginx_Long(t *testing.T) {
	longtest.Skip(t)
	program := harness.NeedProgram(t, "nginx")
	corpus, err := authtest.ReadSmuggling(filepath.Join(harness.Repository, "authapi", "gateway", "testdata", "smuggling", "corpus.txt"))
	if err != nil {
		t.Fatal(err)
	}
	c := harness.StartCluster(t, harness.Options{Variables: []string{"SLUICE_LIMITS__ANONYMOUS__LIMIT=1000000", "SLUICE_HTTP__READ_TIMEOUT=1s", "SLUICE_ROUTES_DEFAULT=allow"}})
	url := harness.StartProxy(t, c, "nginx.conf", func(dir, config string) *exec.Cmd {
		return exec.Command(program, "-p", dir, "-c", config, "-e", filepath.Join(dir, "error.log"), "-g", "daemon off;")
	})
	// canary asks for what nobody else asks for.
	canary := func(n int) error {
		id := fmt.Sprintf("canary-%d", n)
		res, err := harness.Send(url, harness.Request{Path: "/api/v1/triggers/" + id, Header: map[string]string{"X-Request-Id": id}})
		switch {
		case err != nil:
			return err
		case res.Status != http.StatusOK || res.Header.Get("X-Request-Id") != id || !strings.Contains(string(res.Body), `"path": "/api/v1/triggers/`+id+`"`):
			return fmt.Errorf("%s got %v, id %q", id, res, res.Header.Get("X-Request-Id"))
		}
		return nil
	}
	canaries := make(chan error, 1)
	stop := make(chan struct{})
	asked := 0
	go func() {
		for {
			select {
			case <-stop:
				canaries <- nil
				return
			default:
			}
			asked++
			if err := canary(asked); err != nil {
				canaries <- err
				return
			}
		}
	}()
	address := strings.TrimPrefix(url, "http://")
	var all sync.WaitGroup
	slots := make(chan struct{}, 16)
	for _, smuggled := range corpus {
		slots <- struct{}{}
		all.Go(func() {
			defer func() { <-slots }()
			// The corpus needs a check that admits a visitor, so it must name a path.
			got, err := rawStatuses(address, strings.Replace(smuggled.Raw, "/api/v1/auth/verify HTTP", "/api/v1/auth/verify/envoy/a HTTP", 1))
			switch {
			case err != nil:
				t.Errorf("%s: %v", smuggled.Name, err)
			case got == smuggled.Want || got == smuggled.Proxied:
			case authtest.Refused(got) && len(strings.Fields(got)) <= len(strings.Fields(smuggled.Want)):
			default:
				t.Errorf("%s: %s through nginx, and %s alone, to %.300q", smuggled.Name, got, smuggled.Want, smuggled.Raw)
			}
		})
	}
	all.Wait()
	close(stop)
	err = <-canaries
	for n := range 50 {
		err = errors.Join(err, canary(1_000_000+n))
	}
	if err != nil {
		t.Errorf("a canary: %v", err)
	}
	t.Logf("%d cases, %d canaries meanwhile", len(corpus), asked)
}
