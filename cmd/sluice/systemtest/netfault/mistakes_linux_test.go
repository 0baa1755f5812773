package netfault

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"
)

// This file has the mistakes of operators. Each begins while the cluster is healthy.

// exitNeedsOperator is the exit code after which systemd does not start a node again.
const exitNeedsOperator = 78

// recoverNeedlessly kills a node, and tries to recover the cluster from it. That must be refused. Then the operator succeeds where
// no other node can be reached: on the node's own machine, or on a copy of its disk. The recovered node runs beside the healthy
// cluster until the status says to stop it. It gets no clients, so the checker excuses only the stop of the original.
func (c *campaign) recoverNeedlessly(m *member, f plannedFault) {
	c.end(m)
	c.await("the other nodes have a leader", func() error {
		if s := c.status(c.healthy()[0]); s.leader() == "" || s.leader() == m.name {
			return fmt.Errorf("%s says:\n%s%v", s.at.name, s.text, s.err)
		}
		return nil
	})
	recovered := &member{name: "the recovery of " + m.name, machine: m.machine}
	onCopy := f.choice%2 == 0
	if onCopy {
		recovered.machine = c.freeMachine()
		c.copyDisk(c.disk(m.machine), c.disk(recovered.machine))
	}
	c.logf("%s is on machine %d", recovered.name, recovered.machine)
	moved := strings.NewReplacer(
		fmt.Sprintf(`listen = "%s:8080"`, nodeAddress(m.machine)), `listen = "127.0.0.1:8080"`,
		`listen = "`+nodeAddress(m.machine), `listen = "`+nodeAddress(recovered.machine),
		fmt.Sprintf(`data_dir = "node%d"`, m.machine), fmt.Sprintf(`data_dir = "node%d"`, recovered.machine),
	)
	write(c.t, c.path(recovered.machine, "toml"), []byte(moved.Replace(c.config(m))))
	if out, err := c.cli(m, "cluster", "recover", "--yes"); err == nil || !strings.Contains(err.Error(), "has a leader") {
		c.t.Fatalf("a recovery at %s ends with %v, want a refusal because the cluster has a leader:\n%s", m.name, err, out)
	}
	if onCopy {
		c.restart(m)
	} else {
		c.loseMachine(m)
	}
	for _, other := range c.members {
		// A refused connection spares the command its wait for answers.
		firewall(c.t, other.machine, "-A", "INPUT", "-s", nodeAddress(recovered.machine), "-p", "tcp", "-j", "REJECT", "--reject-with", "tcp-reset")
	}
	if _, err := c.cli(recovered, "cluster", "recover", "--yes"); err != nil {
		c.t.Fatal(err)
	}
	mend(c.t)
	c.recovered = recovered
	c.start(c.t, recovered.machine)
}

// stopRecovered ends the cluster that a needless recovery has made.
func (c *campaign) stopRecovered() {
	if c.recovered != nil {
		c.logf("the operator stops %s", c.recovered.name)
		c.stop(c.t, c.recovered.machine)
		c.recovered = nil
	}
}

// oldDiskAge is long enough for gossip to probe each node.
const oldDiskAge = 5 * time.Second

// startWithOldDisk takes a snapshot of a running node's disk, and puts it back later. The node has forgotten votes, entries and
// spent units, so it must refuse to start. It then counts as a lost machine.
func (c *campaign) startWithOldDisk(m *member, _ plannedFault) {
	snapshot := c.t.TempDir()
	c.pause(m)
	c.copyDisk(c.disk(m.machine), snapshot)
	c.heal()
	c.load.pause(oldDiskAge)
	c.end(m)
	c.loseMachine(m)
	c.copyDisk(snapshot, c.disk(m.machine))
	c.wantRefusedStart(m, "old copy")
}

// startRemoved kills a node, removes it, and starts it again.
func (c *campaign) startRemoved(m *member, _ plannedFault) {
	c.end(m)
	c.loseMachine(m)
	c.await(m.name+" is removed", func() error {
		if !c.remove(c.healthy()[0], m, m.configuredName()) {
			c.removeLeavers() // the command may have had its effect
		}
		if slices.Contains(c.members, m) {
			return errors.New("it is a member")
		}
		return nil
	})
	c.wantRefusedStart(m, "was removed")
}

// wantRefusedStart starts a node that must end by itself for the given reason, and must accept no key before that.
func (c *campaign) wantRefusedStart(m *member, reason string) {
	c.logf("%s starts, and must end", m.name)
	c.start(c.t, m.machine)
	p := c.running[m.machine]
	defer p.cmd.Process.Kill()
	eventually(c.t, patience, m.name+" has ended", func() error {
		res, err := send(m.machine, request{method: http.MethodPost, path: "/api/v1/auth/verify?scope=limits:check", key: c.load.payer.secret, address: newAddress()})
		if err == nil && res.status == http.StatusOK {
			c.t.Fatalf("%s accepts a key, want it to end with %q", m.name, reason)
		}
		if c.runs(m) {
			return errors.New("it runs")
		}
		return nil
	})
	if code := p.cmd.ProcessState.ExitCode(); code != exitNeedsOperator || !strings.Contains(c.logTail(m), reason) {
		c.t.Fatalf("%s has ended with code %d, want %d and %q:\n%s", m.name, code, exitNeedsOperator, reason, c.logTail(m))
	}
}

// startWithEmptyDisk rebuilds a node's machine with the same configuration. The new node must join without a
// command. If m's file names no other member's address, it takes a node whose file does.
func (c *campaign) startWithEmptyDisk(m *member, _ plannedFault) {
	candidates := append([]*member{m}, c.members...)
	i := slices.IndexFunc(candidates, c.listsAnotherMember)
	if i < 0 {
		c.t.Fatal("no node's file has the address of another member")
	}
	m = candidates[i]
	c.end(m)
	c.loseMachine(m)
	c.removedWithoutHandover(m)
	c.dropNode(m)
	c.emptyDisk(c.disk(m.machine))
	c.startNew(&member{name: m.name + rebuiltMark, machine: m.machine, leavesOnStop: m.leavesOnStop}, true)
}

func (c *campaign) listsAnotherMember(m *member) bool {
	for line := range strings.Lines(c.config(m)) {
		isList := strings.HasPrefix(line, "join =") || strings.HasPrefix(line, "initial_members =")
		lists := func(other *member) bool { return other != m && strings.Contains(line, nodeAddress(other.machine)+":") }
		if isList && slices.ContainsFunc(c.members, lists) {
			return true
		}
	}
	return false
}

func (c *campaign) config(m *member) string {
	text, err := os.ReadFile(c.path(m.machine, "toml"))
	if err != nil {
		c.t.Fatal(err)
	}
	return string(text)
}

// copyDisk replaces the contents of a directory. The nodes' files are sparse, and would not fit otherwise.
func (c *campaign) copyDisk(from, to string) {
	c.emptyDisk(to)
	if err := command("cp", "-a", "--sparse=always", from+"/.", to); err != nil {
		c.t.Fatal(err)
	}
}
