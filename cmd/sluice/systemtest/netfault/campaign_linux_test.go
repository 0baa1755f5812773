package netfault

import (
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"sluice/cmd/sluice/sluicetest"
	"sluice/cmd/sluice/systemtest/checker"
	"sluice/limiter/base/longtest"
)

var (
	campaignSeed     = flag.Uint64("seed", 1, "the campaign's seed, which decides the faults and their times")
	campaignDuration = flag.Duration("duration", 5*time.Minute, "for how long the campaign begins new faults")
	campaignFaults   = flag.Int("faults", len(deck()), "the campaign goes on until it has made this many faults; the default covers every kind")
	campaignKinds    = flag.String("only", "", "make only these kinds of faults, by their names in deck, with commas between them")
	onFailure        = flag.String("on-failure", "refuse", "the setting on_failure of the campaign's nodes: refuse or serve")
)

func serves() bool { return *onFailure == "serve" }

// patience bounds each wait of the campaign. It is generous, because only the checker judges times.
const patience = 2 * time.Minute

// member is one node, from its first start until its removal. A new node on the same machine has a new name.
type member struct {
	name         string
	machine      int
	leavesOnStop bool // it has leave_on_stop
	// These describe what the campaign has done to the node since the last clean status.
	down     bool // it was killed or told to stop, and not started again
	paused   bool
	cutOff   bool
	starved  bool // its disk was full, which may end the process
	lost     bool // its disk is gone
	joining  bool
	leaving  bool
	removing bool // the operator has tried to remove it
}

// rebuiltMark is appended to the name of a node that starts with an empty disk and its predecessor's configuration. The checker must
// tell the two apart.
const rebuiltMark = "+"

// configuredName returns the name by which the cluster knows the node.
func (m *member) configuredName() string { return strings.TrimRight(m.name, rebuiltMark) }

// campaign is a cluster under load, with the operator who looks after it. Only the test's goroutine uses it.
type campaign struct {
	*cluster
	t       *testing.T
	relay   *relay
	load    *load
	members []*member
	named   int      // how many nodes there have been
	leader  string   // at the last clean status
	undo    []func() // of full and slow disks, and of held connections
	held    int      // how often the relay has held a connection
	faults  map[string]int
	made    int       // the sum of faults
	checked time.Time // when the checker last ran
	// recovered is the node that a needless recovery has made, or nil. It is not among the members.
	recovered *member
}

// TestCampaign_Long makes overlapping faults under a mixed load, and finds no broken promise. README.md describes it.
func TestCampaign_Long(t *testing.T) {
	longtest.Skip(t)
	for _, v := range runCampaign(t, sluice) {
		t.Error(v)
	}
}

// runCampaign returns the first violations that the checker finds. The test fails if the cluster does not recover.
func runCampaign(t *testing.T, program string) []checker.Violation {
	faults := newSchedule(*campaignSeed, chosenKinds(t))
	c := startCampaign(t, program)
	begun := time.Now()
	defer func() {
		c.logf("%q, seed %d, %v, %d faults: %v", *onFailure, *campaignSeed, time.Since(begun).Round(time.Second), c.made, c.faults)
		c.logf("%s", c.load.summary())
		c.logf("%s", probeSummary(c.load.snapshot()))
		c.logf("%s", keptSummary(c.load.snapshot()))
	}()
	if *campaignDuration >= 10*time.Minute { // it takes two of them
		c.restartAfterOutage()
	}
	for time.Since(begun) < *campaignDuration || c.made < *campaignFaults {
		c.suffer(faults.next())
		c.heal()
		if found := c.recover(); len(found) > 0 {
			return found
		}
		c.readBack()
		if found := c.check(); len(found) > 0 {
			return found
		}
		c.wantWholeLimit()
		c.wantNoHiddenLoss()
	}
	c.load.stop()
	c.await("all slots have come back", c.load.useAllSlots)
	c.await("all balances are spent to the last unit", c.load.spendRests)
	c.await("a client has reached the limit of a token bucket", c.load.useWholeBurst)
	// The last report and listings must owe everything.
	owed := time.Now().Add(holdsAnywhere)
	reportAll := func() error {
		until, err := c.load.report(c.members[0])
		if err == nil && until.Before(owed) {
			err = fmt.Errorf("it is complete until %v", until)
		}
		return err
	}
	c.await("a usage report has no gap", reportAll)
	c.readBack()
	c.await("the last usage report has no gap", reportAll) // that of readBack may have one, if a node is slow
	found := c.check()
	c.wantEqualContents()
	if c.faults[lateElections] > 0 && c.held == 0 {
		t.Error("this run proves nothing: the relay has held no connection")
	}
	if *campaignKinds == "" && *campaignFaults >= len(deck()) { // a few kinds cannot put every promise to the test
		for _, missing := range c.load.snapshot().Unproven() {
			t.Errorf("this run proves nothing: %s", missing)
		}
	}
	return found
}

// chosenKinds returns the kinds of faults that -only names, or all.
func chosenKinds(t *testing.T) []*faultKind {
	if *campaignKinds == "" {
		return deck()
	}
	names := strings.Split(*campaignKinds, ",")
	kinds := slices.DeleteFunc(deck(), func(k *faultKind) bool { return !slices.Contains(names, k.name) })
	if len(kinds) != len(names) {
		t.Fatalf("-only has %d names, but only %d of them are in deck", len(names), len(kinds))
	}
	if slices.Contains(names, growth) != slices.Contains(names, shrinking) {
		t.Fatalf("-only needs both %s and %s, or neither", growth, shrinking)
	}
	return kinds
}

func startCampaign(t *testing.T, program string) *campaign {
	relay := needRelay(t)
	relay.divert(t, false)
	dir, err := os.MkdirTemp("", "sluice-campaign-")
	if err != nil {
		t.Fatal(err)
	}
	c := &campaign{cluster: &cluster{dir: dir, program: program}, t: t, relay: relay, load: newLoad(t), faults: map[string]int{}}
	c.logf("seed %d; the nodes' files are in %s", *campaignSeed, dir)
	t.Cleanup(c.keepEvidence) // after the disks are unmounted
	c.makeSecrets(t)
	startBalancer(t, filepath.Join(dir, "haproxy"), balancerConfig(t))
	// These nodes serve plain HTTP, for the other balancer.
	startBalancer(t, filepath.Join(dir, "haproxy-tcp"), tcpBalancerConfig(t, machines, "no-send-proxy-v2 no-check-ssl"))
	for machine := 1; machine <= machines; machine++ {
		c.mountDisk(t, machine)
		c.disks[machine] = new(sluicetest.Disk)
	}
	t.Cleanup(func() {
		c.load.stop()
		for _, m := range c.members {
			c.end(m)
		}
		c.stopRecovered()
		mend(t)
	})
	for range nodes {
		c.addNode("")
	}
	c.recover() // the history is empty
	c.load.start(rand.New(rand.NewPCG(*campaignSeed, 2)))
	c.wantWholeLimit()
	return c
}

// keepEvidence leaves the history beside the nodes' logs if the test has failed, and otherwise removes the directory.
func (c *campaign) keepEvidence() {
	var self, children syscall.Rusage
	syscall.Getrusage(syscall.RUSAGE_SELF, &self)
	syscall.Getrusage(syscall.RUSAGE_CHILDREN, &children)
	spent := func(u *syscall.Rusage) time.Duration {
		return time.Duration(u.Utime.Nano() + u.Stime.Nano()).Round(time.Second)
	}
	c.logf("processor time so far: %v in the test, %v in nodes and commands", spent(&self), spent(&children))
	if !c.t.Failed() {
		os.RemoveAll(c.dir)
		return
	}
	history, err := json.Marshal(c.load.snapshot())
	if err != nil {
		c.t.Fatal(err)
	}
	write(c.t, filepath.Join(c.dir, "history.json"), history)
	for _, m := range c.members {
		c.t.Logf("the log of %s ends with:\n%s", m.name, c.logTail(m))
	}
	c.t.Logf("history.json and the logs of each machine stay in %s; -seed %d repeats the faults", c.dir, *campaignSeed)
}

func (c *campaign) logTail(m *member) string {
	log, _ := os.ReadFile(c.path(m.machine, "log"))
	lines := slices.Collect(strings.Lines(string(log)))
	return strings.Join(lines[max(len(lines)-15, 0):], "")
}

func (c *campaign) logf(format string, args ...any) {
	c.t.Helper()
	c.t.Logf("%s %s", time.Now().UTC().Format("15:04:05.000"), fmt.Sprintf(format, args...))
}

// await is like eventually, but asks only once a second, because each command starts a process.
func (c *campaign) await(what string, check func() error) {
	c.t.Helper()
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	eventually(c.t, patience, what, func() error {
		err := check()
		if err != nil {
			<-tick.C
		}
		return err
	})
}

// freeMachine returns the first machine without a node.
func (c *campaign) freeMachine() int {
	for machine := 1; ; machine++ {
		uses := func(m *member) bool { return m != nil && m.machine == machine }
		if !slices.ContainsFunc(c.members, uses) && !uses(c.recovered) {
			return machine
		}
	}
}

func (c *campaign) emptyDisk(dir string) {
	files, _ := filepath.Glob(filepath.Join(dir, "*"))
	for _, file := range files {
		if err := os.RemoveAll(file); err != nil {
			c.t.Fatal(err)
		}
	}
}

// addNode starts a new node with an empty disk on a free machine. It joins with these settings; "" makes it an initial member.
func (c *campaign) addNode(joinSettings string) {
	machine := c.freeMachine()
	c.emptyDisk(c.disk(machine))
	c.named++
	m := &member{name: fmt.Sprint("n", c.named), machine: machine}
	// About half of the nodes have leave_on_stop.
	staying := slices.DeleteFunc(slices.Clone(c.members), func(m *member) bool { return m.leavesOnStop })
	m.leavesOnStop = 2*len(staying) > len(c.members)
	config := nodeConfig(machine, "strict")
	replace := func(old, new string) {
		if !strings.Contains(config, old) {
			c.t.Fatalf("nodeTemplate lacks %q", old)
		}
		config = strings.Replace(config, old, new, 1)
	}
	replace(fmt.Sprintf(`name = "node%d"`, machine), fmt.Sprintf("name = %q", m.name))
	replace(nodeAddress(machine)+":7102", "127.0.0.1:7102") // commands run on the node's machine
	replace("[limits]\n", "[limits]\nallowance = 0.1\n")    // nodes also draw ahead of small quotas
	replace("[auth]\n", "[auth]\ntoken_ttl = \"24h\"\n")
	replace(fmt.Sprintf("lease = %q\n", lease), "") // the promises about slow disks are for the default
	replace("on_isolation = \"strict\"\n", "")
	replace("[http]\n", fmt.Sprintf("on_failure = %q\nleave_on_stop = %v\n[http]\n", *onFailure, m.leavesOnStop))
	if joinSettings != "" {
		replace("cluster = \"netfault\"\n", joinSettings)
		replace("initial_members =", "# initial_members =")
	}
	config += "[membership]\nstabilization_time = \"2s\"\n"
	write(c.t, c.path(machine, "toml"), []byte(config+storageTable+limitTables()+balanceTable+c.load.slotTables()+c.load.probeTables()))
	c.startNew(m, joinSettings != "")
}

// startNew starts a node for the first time, with the configuration on its machine. joins is false for an initial member.
func (c *campaign) startNew(m *member, joins bool) {
	m.joining = true
	c.load.record(func(h *checker.History) {
		h.Members = append(h.Members, checker.Member{Name: m.name, From: time.Now()})
	})
	if joins {
		c.load.noteFault(m.name, checker.Joining)
	}
	c.members = append(c.members, m)
	c.load.serveAt(c.members)
	c.logf("%s starts on machine %d", m.name, m.machine)
	c.start(c.t, m.machine)
}

// dropNode ends a node that is no longer a member, and frees its machine.
func (c *campaign) dropNode(m *member) {
	c.end(m)
	c.load.noteRemoval(m.name)
	c.members = slices.DeleteFunc(c.members, func(other *member) bool { return other == m })
	c.load.serveAt(c.members)
}

func (c *campaign) runs(m *member) bool {
	select {
	case <-c.running[m.machine].done:
		return false
	default:
		return true
	}
}

// end kills a node if it runs.
func (c *campaign) end(m *member) {
	c.load.noteFault(m.name, checker.Down)
	m.down, m.paused = true, false
	c.running[m.machine].cmd.Process.Kill()
	<-c.running[m.machine].done
}

// terminate tells a node to stop, and does not wait.
func (c *campaign) terminate(m *member) {
	c.load.noteFault(m.name, checker.Down)
	if m.leavesOnStop && len(c.members) > nodes {
		c.load.noteFault(m.name, checker.Leaving)
	}
	m.down = true
	c.running[m.machine].cmd.Process.Signal(syscall.SIGTERM)
}

func (c *campaign) restart(m *member) {
	c.logf("%s starts again", m.name)
	m.down = false
	c.start(c.t, m.machine)
	c.load.noteStart(target{m.name, m.machine}, c.running[m.machine])
}

// readBack lists the acknowledged writes at every node, and reads the usage and the balances at one.
func (c *campaign) readBack() {
	for _, m := range c.members {
		c.await(m.name+" lists the organizations", func() error { return c.load.list(m) })
	}
	c.await("a node reports the usage", func() error {
		_, err := c.load.report(c.members[c.made%len(c.members)])
		return err
	})
	c.await("a node shows the balances", func() error { return c.load.readStatements(c.load.target(c.made)) })
}

func (c *campaign) check() []checker.Violation {
	since := c.checked
	c.checked = time.Now()
	return c.load.snapshot().Check(since)
}

// wantWholeLimit holds the clean status to its word: no share is missing, so a new client gets all of a day's rate.
func (c *campaign) wantWholeLimit() {
	c.await("a new client gets its whole limit, as the clean status says", c.load.useWholeDay)
	if serves() {
		c.await("new clients have used up their limits", c.load.exhaustLimits)
	}
}
