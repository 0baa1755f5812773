package upgrade

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"syscall"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
	"sluice/raftfsm/fsmtest"
)

// errDiverged means that two nodes had different contents at the same entry of the log.
var errDiverged = errors.New("the nodes have diverged")

// wantSameContents waits until each node has shown the same data as node1.
func wantSameContents(c harness.Control, when string) {
	c.T.Helper()
	for node := 2; node <= len(c.URLs); node++ {
		if err := waitCompared(c, node); err != nil {
			c.T.Fatalf("%s: %v", when, err)
		}
	}
}

// waitCompared repeats compareContents until it has a result, which is nil or errDiverged.
func waitCompared(c harness.Control, node int) (result error) {
	c.T.Helper()
	harness.Eventually(c.T, 3*harness.ReadyWithin, fmt.Sprintf("node%d is compared with node1", node), func() error {
		result = compareContents(c, node)
		if errors.Is(result, errDiverged) {
			return nil
		}
		return result
	})
	return result
}

// compareContents compares a node's sections with those of node1, because the content hash leaves some out.
//
// Each reading is of a later entry, and the section quotas changes whenever a node with balances renews its lease. So a difference
// counts only if node1 has not changed between a reading before the other node's and one after it.
func compareContents(c harness.Control, node int) error {
	var readings [3]harness.Contents
	for i, from := range [...]int{1, node, 1} {
		// A command would take so long to start on a busy machine that a renewal came between any two readings.
		res, err := harness.Send(c.AdminURL(c.T, from), harness.Request{Path: "/v1/contents", Header: map[string]string{"Sluice-Operator": "1"}})
		if err != nil || res.Status != http.StatusOK {
			return errors.Join(err, fmt.Errorf("the contents of node%d: %v", from, res))
		}
		if err := json.Unmarshal(res.Body, &readings[i]); err != nil {
			return err
		}
	}
	same := func(a, b harness.Contents) bool {
		return a.ContentHash == b.ContentHash && slices.Equal(a.Sections, b.Sections)
	}
	before, got, after := readings[0], readings[1], readings[2]
	switch {
	case same(got, before), same(got, after):
		return nil
	case same(before, after):
		return fmt.Errorf("%w: node%d has %v, and node1 has %v from entry %d on", errDiverged, node, got, after, before.Index)
	}
	return fmt.Errorf("node1 has changed between the entries %d and %d", before.Index, after.Index)
}

// A difference from before the upgrade is found without a command, and before the level rises.
func TestUpgrade_FindsDifferentContents_Long(t *testing.T) {
	longtest.Skip(t)
	before := previousBinary(t)
	t.Parallel()
	c := harness.Control{Cluster: harness.StartCluster(t, harness.Options{Binary: before, Variables: cured}), T: t}
	a := c.RegisterSeller(t, 2)
	key := a.NewKey(t, c.URLs[1], 0, "triggers:read")
	harness.Must(t, c.URLs[1], harness.Request{Method: "DELETE", Path: "/api/v1/api-keys/" + key.ID, Token: a.Token, Address: a.Address}, http.StatusNoContent)
	revoked := harness.Request{Path: "/api/v1/auth/verify?anonymous=deny", Key: key.Secret, Address: a.Address}
	c.End(syscall.SIGTERM, 2)
	fsmtest.ForgetRevocation(c.T, filepath.Join(c.Dir, "node2"), key.ID)
	c.StartProgram(t, before, 2)
	c.WaitReadyz(t, 2, harness.ReadyWithin)
	harness.Must(t, c.URLs[1], revoked, http.StatusOK)
	if err := waitCompared(c, 2); err == nil {
		t.Error("the comparison of the other tests misses the difference")
	}

	c.Restart(2, 1, 3)
	harness.Eventually(t, 3*harness.ReadyWithin, "the status names node2, and the level has not risen", func() error {
		stdout, stderr, err := c.Command(t, 1, "cluster", "status")
		levelKept := showsPreviousLevel(t, stdout, "upgrade: the level rises")
		if err == nil || !levelKept || !regexp.MustCompile(harness.NamesNode2).MatchString(stdout) {
			return fmt.Errorf("%v: %s%s", err, stdout, stderr)
		}
		return nil
	})
	harness.Must(t, c.URLs[1], revoked, http.StatusServiceUnavailable)
	harness.Must(t, c.URLs[0], revoked, http.StatusUnauthorized)
	harness.Register(t, c.URLs[2])
}
