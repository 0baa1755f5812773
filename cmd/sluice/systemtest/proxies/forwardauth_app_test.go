package proxies

import (
	"bufio"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
	"time"

	"sluice/cmd/sluice/systemtest/internal/harness"
)

// manySeen are the numbers of requests by kind, counted anew.
func manySeen(a *harness.App) map[string]int {
	a.Mu.Lock()
	defer a.Mu.Unlock()
	out := maps.Clone(a.Reached)
	clear(a.Reached)
	return out
}

// complaintsOf tells what arrived that never may, and forgets it.
func complaintsOf(a *harness.App) []string {
	a.Mu.Lock()
	defer a.Mu.Unlock()
	out := slices.Clone(a.Wrong)
	a.Wrong = nil
	return out
}

// sendRaw writes a request as it is from an address, and gives the status of the answer, 0 for none.
func sendRaw(address, from, raw string) (int, error) {
	dialer := &net.Dialer{Timeout: 5 * time.Second, LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}
	conn, err := dialer.Dial("tcp", address)
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(5 * time.Second)); err != nil {
		return 0, err
	}
	go io.WriteString(conn, raw) // the other end may close before it has all
	res, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return 0, nil
	}
	defer res.Body.Close()
	_, err = io.Copy(io.Discard, res.Body)
	return res.StatusCode, err
}
