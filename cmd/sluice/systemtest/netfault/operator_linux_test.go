package netfault

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"sluice/cmd/sluice/systemtest/checker"
)

// cli runs a command on a node's machine, and returns its standard output even if it fails.
func (c *campaign) cli(at *member, args ...string) (string, error) {
	cmd := onMachine(at.machine, slices.Concat([]string{c.program}, args, []string{"--config", c.path(at.machine, "toml")})...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("sluice %s at %s: %w: %s", strings.Join(args, " "), at.name, err, bytes.TrimSpace(stderr.Bytes()))
	}
	return string(out), err
}

// healthy returns the nodes at which the operator runs commands.
func (c *campaign) healthy() []*member {
	return slices.DeleteFunc(slices.Clone(c.members), func(m *member) bool { return m.down || m.paused || m.cutOff || m.leaving || !c.runs(m) })
}

// status is what `sluice cluster status` has printed.
type status struct {
	at       *member
	text     string
	roles    map[string]string // by name
	names    map[string]string // by id
	silent   []string          // ids of the nodes that are not alive
	warnings int               // lines with !
	advice   []string          // lines with >
	err      error             // of the command, which fails if something is wrong
}

func (c *campaign) status(at *member) status {
	s := status{at: at, roles: map[string]string{}, names: map[string]string{}}
	s.text, s.err = c.cli(at, "cluster", "status")
	for line := range strings.Lines(s.text) {
		switch fields := strings.Fields(line); {
		case strings.HasPrefix(line, "! "):
			s.warnings++
		case strings.HasPrefix(line, "> "):
			s.advice = append(s.advice, strings.TrimSpace(line[2:]))
		case len(fields) > 3 && slices.Contains([]string{"leader", "voter", "nonvoter"}, fields[2]):
			name := fields[1]
			if i := slices.IndexFunc(c.members, func(m *member) bool { return m.configuredName() == name }); i >= 0 {
				name = c.members[i].name
			}
			s.names[fields[0]], s.roles[name] = name, fields[2]
			if fields[3] == "no" {
				s.silent = append(s.silent, fields[0])
			}
		}
	}
	return s
}

// leader returns the name of the leader, or "".
func (s status) leader() string {
	for name, role := range s.roles {
		if role == "leader" {
			return name
		}
	}
	return ""
}

func (s status) votes(m *member) bool {
	return s.roles[m.name] == "leader" || s.roles[m.name] == "voter"
}

// clean reports whether the status finds nothing wrong, has no advice, and lists exactly these members as voters.
func (s status) clean(members []*member) bool {
	return s.err == nil && s.warnings == 0 && len(s.advice) == 0 && len(s.roles) == len(members) &&
		!slices.ContainsFunc(members, func(m *member) bool { return !s.votes(m) || m.down || m.leaving })
}

// recover follows the advice of the status until it is clean at every node. A violation ends the wait, because it may be the
// reason why the status stays as it is.
func (c *campaign) recover() (found []checker.Violation) {
	begun, turn := time.Now(), 0
	c.await("the status is clean", func() error {
		if time.Since(c.checked) > 20*time.Second {
			if found = c.check(); len(found) > 0 {
				return nil
			}
		}
		c.wantNoCrash()
		c.removeLeavers()
		askable := c.healthy()
		if len(askable) == 0 {
			c.startStopped() // no node can give advice
			return errors.New("no node runs")
		}
		for range askable {
			turn++
			s := c.status(askable[turn%len(askable)])
			if !s.clean(c.members) {
				c.startLeft(s)
				for _, advice := range s.advice {
					c.follow(s, advice)
				}
				return fmt.Errorf("%s says:\n%s%v", s.at.name, s.text, s.err)
			}
			c.leader = s.leader()
		}
		if c.recovered != nil {
			return fmt.Errorf("no status tells of %s, whose log ends with:\n%s", c.recovered.name, c.logTail(c.recovered))
		}
		return nil
	})
	if len(found) > 0 {
		return found
	}
	c.wantNoCrash()
	for _, m := range c.members {
		*m = member{name: m.name, machine: m.machine, leavesOnStop: m.leavesOnStop}
	}
	c.load.noteRecovery()
	c.logf("the status is clean after %v", time.Since(begun).Round(100*time.Millisecond))
	return nil
}

// wantNoCrash fails if a node has ended for no reason that the campaign gave it.
func (c *campaign) wantNoCrash() {
	for _, m := range c.members {
		if !c.runs(m) && !m.down && !m.leaving && !m.starved {
			c.t.Fatalf("%s has ended by itself: %v", m.name, c.running[m.machine].cmd.ProcessState)
		}
	}
}

// remedies are the words by which the operator recognizes advice, with what the operator then does. The first match counts.
var remedies = []struct {
	advice *regexp.Regexp
	do     func(c *campaign, s status, match []string)
}{
	{regexp.MustCompile("start it again; if it or its data is permanently lost, run `sluice cluster remove (\\S+)`, if possible after a new node has joined"), (*campaign).startOrReplace},
	{regexp.MustCompile("^start the nodes that do not answer"), (*campaign).startOrReplaceAll},
	{regexp.MustCompile("^start voters that do not answer"), func(c *campaign, _ status, _ []string) { c.startStopped() }},
	{regexp.MustCompile("let a third node join|add or promote one more"), func(c *campaign, _ status, _ []string) { c.joinIfEven() }},
	{regexp.MustCompile("^give the lost shares back with `sluice limits restore --yes`"), (*campaign).restoreLimits},
	{regexp.MustCompile("another node has its address.* or run `sluice cluster remove (\\S+)`"), (*campaign).removePredecessor},
	{regexp.MustCompile("Two clusters serve"), func(c *campaign, _ status, _ []string) { c.stopRecovered() }},
	// The campaign has already repaired the network and the disks.
	{advice: regexp.MustCompile("let (them|all nodes) reach|free space if it is full|its disk is too slow")},
	// A paused node may time out at the upstream, which still runs. The next request of the load shows that.
	{advice: regexp.MustCompile("^start your application")},
	// The advice is to wait.
	{advice: regexp.MustCompile("an election takes a second or two|such problems end within seconds|it should catch up|start it again once it has stopped")},
}

func (c *campaign) follow(s status, advice string) {
	for _, r := range remedies {
		if match := r.advice.FindStringSubmatch(advice); match != nil {
			if r.do != nil {
				r.do(c, s, match)
			}
			return
		}
	}
	// A node that is behind may give other advice for a moment. If the advice stays, the status never gets clean.
	c.logf("the operator cannot follow the advice %q of %s", advice, s.at.name)
}

func (c *campaign) startStopped() {
	for _, m := range c.members {
		if !c.runs(m) && !m.lost && !m.leaving {
			c.restart(m)
		}
	}
}

// startLeft ends the restart of nodes that have left the cluster at their stop. The status has no advice for them.
func (c *campaign) startLeft(s status) {
	for _, m := range c.members {
		if m.leavesOnStop && s.roles[m.name] == "" && !c.runs(m) && !m.lost && !m.leaving {
			c.restart(m)
		}
	}
}

func (c *campaign) startOrReplaceAll(s status, _ []string) {
	for _, id := range s.silent {
		c.startOrReplace(s, []string{1: id})
	}
}

func (c *campaign) startOrReplace(s status, match []string) {
	id := match[1]
	i := slices.IndexFunc(c.members, func(m *member) bool { return m.name == s.names[id] })
	switch {
	case i < 0, c.runs(c.members[i]), c.members[i].leaving: // the status is behind, or the node is starting or stopping
	case !c.members[i].lost:
		c.restart(c.members[i])
	case c.remove(s.at, c.members[i], id):
		c.joinIfEven()
	}
}

// removePredecessor removes a node whose machine was rebuilt. The campaign has counted it as lost since then.
func (c *campaign) removePredecessor(s status, match []string) {
	if _, err := c.cli(s.at, "cluster", "remove", match[1], "--timeout", "20s"); err != nil {
		c.logf("%v", err)
	}
}

// remove reports whether `sluice cluster remove` has succeeded. name is the node's name or id.
func (c *campaign) remove(at, m *member, name string) bool {
	m.removing = true
	out, err := c.cli(at, "cluster", "remove", name, "--timeout", "20s")
	if err != nil {
		c.logf("%v", err)
		return false
	}
	c.logf("removed %s: %s", m.name, strings.TrimSpace(out))
	if !strings.Contains(out, " has left") {
		c.removedWithoutHandover(m)
	}
	c.dropNode(m)
	return true
}

func (c *campaign) removedWithoutHandover(m *member) {
	if !m.lost {
		c.load.noteFault(m.name, checker.DataLost)
	}
	c.load.record(func(h *checker.History) {
		h.Removals = append(h.Removals, checker.Removal{Node: m.name, At: time.Now()})
	})
}

// removeLeavers tries to remove one node that is to leave. As the runbook says, it first waits until all new nodes vote.
func (c *campaign) removeLeavers() {
	askable := c.healthy()
	i := slices.IndexFunc(c.members, func(m *member) bool { return m.leaving || m.lost })
	if i < 0 || len(askable) == 0 {
		return
	}
	m, s := c.members[i], c.status(askable[0])
	switch {
	case !s.votes(s.at):
	case s.roles[m.name] == "" && !m.removing: // the node that was asked is behind, and does not know m yet
	case s.roles[m.name] == "": // a removal has succeeded after its command had failed
		c.logf("%s is no longer a member", m.name)
		c.removedWithoutHandover(m) // nothing has acknowledged a handover
		c.dropNode(m)
	case m.leaving && !slices.ContainsFunc(c.members, func(m *member) bool { return m.joining && !s.votes(m) }):
		c.remove(s.at, m, m.configuredName())
	}
}

// join starts a new node with the settings that `sluice cluster add` prints.
func (c *campaign) join() {
	var settings string
	c.await("a node says how to join", func() (err error) {
		for _, m := range c.healthy() {
			if settings, err = c.cli(m, "cluster", "add"); err == nil {
				return nil
			}
		}
		return fmt.Errorf("none does: %v", err)
	})
	c.addNode(settings)
}

// joinIfEven lets a node join, unless one is already on its way in or out.
func (c *campaign) joinIfEven() {
	if len(c.members)%2 == 0 && !slices.ContainsFunc(c.members, func(m *member) bool { return m.leaving }) {
		c.join()
	}
}

// restoreLimits gives lost shares back, and notes the announced excess. If the command fails, it may still have had the effect that
// it announces without --yes.
func (c *campaign) restoreLimits(s status, _ []string) {
	if serves() {
		c.t.Fatalf("with \"serve\", limits must recover without a command, but %s says:\n%s", s.at.name, s.text)
	}
	var announced checker.Restore
	for _, args := range [][]string{{}, {"--yes"}} {
		call := time.Now()
		out, err := c.cli(s.at, append([]string{"limits", "restore", "--output", "json"}, args...)...)
		if err != nil {
			c.logf("%v", err)
			if len(args) == 0 {
				return
			}
		} else if announced = (checker.Restore{}); json.Unmarshal([]byte(out), &announced) != nil {
			c.t.Fatalf("limits restore has printed %q", out)
		}
		announced.Span = checker.Span{Call: call, Return: time.Now()}
	}
	c.logf("limits restored at %s: %+v; others by %d %%; token buckets filled: %v", s.at.name, announced.Excess, announced.MaxPercent, announced.Refills)
	c.load.record(func(h *checker.History) { h.Restores = append(h.Restores, announced) })
}
