package netfault

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"sluice/cmd/sluice/sluicetest"
	"sluice/limiter/base/longtest"
)

const (
	// restoredUsers make a backup of about 6 MB, so that each phase of its restore can be seen.
	restoredUsers = 10_000
	// settlesWithin bounds the time from the end of a fault until all nodes are ready and equal.
	settlesWithin = time.Minute
)

// restoreRun is a cluster that restores one backup again and again.
type restoreRun struct {
	*cluster
	all     []int // the nodes
	rng     *rand.Rand
	id      string // of the cluster
	backup  string // its path
	oldKey  string // the backup has it, and each round revokes it
	leading int    // the node that restores in this round
}

// restorePhase is a step of a restore, as the files and metrics of the restoring node show it.
type restorePhase struct {
	name string
	// watch is called before the restore. Its result reports whether the phase has begun.
	watch func(r *restoreRun, node int) func() bool
}

// newFile watches for a file that is not there yet.
func newFile(pattern string) func(*restoreRun, int) func() bool {
	return func(r *restoreRun, node int) func() bool {
		before, _ := filepath.Glob(filepath.Join(r.disk(node), pattern))
		return func() bool {
			now, _ := filepath.Glob(filepath.Join(r.disk(node), pattern))
			return slices.ContainsFunc(now, func(path string) bool { return !slices.Contains(before, path) })
		}
	}
}

func restorePhases() []restorePhase {
	return []restorePhase{
		{"upload", newFile("restore/backup-*")},
		{"merge", newFile("restore/merged-*")},
		{"parts", func(r *restoreRun, node int) func() bool {
			merging, parts, first := newFile("restore/merged-*")(r, node), float64(1+r.rng.IntN(30)), 0.0
			return func() bool {
				if first == 0 && !merging() {
					return false
				}
				last, err := metric(node, "sluice_raft_last_index")
				if first == 0 {
					first = last
				}
				return err == nil && last >= first+parts
			}
		}},
		{"switch", newFile("state/db-*")},
		{"snapshot", newFile("raft/snapshots/*")},
	}
}

// restoreFault harms some nodes, or the command. It returns what undoes that.
type restoreFault struct {
	name   string
	inject func(t *testing.T, r *restoreRun, victims []int, command *exec.Cmd) (heal func())
}

func restoreFaults() []restoreFault {
	return []restoreFault{
		{"kill", func(t *testing.T, r *restoreRun, victims []int, _ *exec.Cmd) func() {
			if !slices.Contains(victims, r.leading) {
				victims = append(victims, r.leading)
			}
			how := []string{"kill", "power cut"}[r.rng.IntN(2)]
			t.Logf("a %s ends the nodes %v", how, victims)
			return r.end(t, victims, syscall.SIGKILL, how)
		}},
		{"stop", func(t *testing.T, r *restoreRun, victims []int, _ *exec.Cmd) func() {
			return r.end(t, victims, syscall.SIGTERM, "stop")
		}},
		{"pause", func(t *testing.T, r *restoreRun, victims []int, _ *exec.Cmd) func() {
			for _, node := range victims {
				if err := sluicetest.Pause(r.running[node].cmd.Process.Pid); err != nil {
					t.Fatal(err)
				}
			}
			return func() {
				for _, node := range victims {
					r.signal(t, node, syscall.SIGCONT)
				}
			}
		}},
		{"partition", func(t *testing.T, r *restoreRun, victims []int, _ *exec.Cmd) func() {
			var cut, rest []string
			for _, node := range r.all {
				if slices.Contains(victims, node) {
					cut = append(cut, nodeAddress(node))
				} else {
					rest = append(rest, nodeAddress(node))
				}
			}
			for _, node := range r.all {
				from := map[bool][]string{true: rest, false: cut}[slices.Contains(victims, node)]
				firewall(t, node, "-A", "INPUT", "-s", strings.Join(from, ","), "-j", "DROP")
			}
			return func() { mend(t) }
		}},
		{"interrupt", func(_ *testing.T, _ *restoreRun, _ []int, command *exec.Cmd) func() {
			_ = command.Process.Signal(syscall.SIGINT) // it may have ended
			return nil
		}},
	}
}

// Each kind of fault hits each phase of a restore. The seed chooses the victims, and how long the fault lasts.
func TestRestore_AllOrNothing_Long(t *testing.T) {
	longtest.Skip(t)
	needCluster(t)
	for _, size := range []int{3, 5} {
		t.Run(fmt.Sprint(size, " nodes"), func(t *testing.T) {
			r := startRestoreRun(t, size)
			for _, phase := range restorePhases() {
				for _, fault := range restoreFaults() {
					if !t.Run(fault.name+" in "+phase.name, func(t *testing.T) { r.round(t, phase, fault) }) {
						t.Fatalf("with -seed %d", *campaignSeed)
					}
				}
			}
		})
	}
}

func startRestoreRun(t *testing.T, size int) *restoreRun {
	r := &restoreRun{cluster: prepareCluster(t, sluice, "strict", false), rng: rand.New(rand.NewPCG(*campaignSeed, uint64(size)))}
	further := ""
	for node := nodes + 1; node <= size; node++ {
		further += fmt.Sprintf(`, "%s:7100"`, nodeAddress(node))
	}
	t.Cleanup(func() { mend(t) })
	for node := 1; node <= size; node++ {
		r.all = append(r.all, node)
		edits := strings.NewReplacer(`:7100"]`, `:7100"`+further+"]", nodeAddress(node)+":7102", "0.0.0.0:7102")
		write(t, r.path(node, "toml"), []byte(edits.Replace(nodeConfig(node, "strict"))))
		r.start(t, node)
		t.Cleanup(func() { r.stop(t, node) })
	}
	r.settle(t)
	var status struct {
		ID string `json:"cluster_id"`
	}
	r.mustDecode(t, 1, &status, "cluster", "status")
	r.id, r.backup = status.ID, filepath.Join(r.dir, "backup")
	r.oldKey = r.must(t, 1, "key", "create", "old")
	var lines bytes.Buffer
	for i := range restoredUsers {
		fmt.Fprintf(&lines, `{"type":"user","username":"person%d","email":"person%[1]d@example.com"}`+"\n", i)
	}
	write(t, filepath.Join(r.dir, "lines"), lines.Bytes())
	r.must(t, 1, "import", filepath.Join(r.dir, "lines"))
	r.must(t, 1, "backup", r.backup)
	r.must(t, 1, "key", "revoke", r.oldKey)
	return r
}

func (r *restoreRun) command(node int, args ...string) *exec.Cmd {
	return onMachine(node, slices.Concat([]string{r.program}, args, []string{"--admin", "127.0.0.1:7102"})...)
}

func (r *restoreRun) run(node int, args ...string) (string, error) {
	var stderr bytes.Buffer
	cmd := r.command(node, args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%q at node%d: %w: %s%s", args, node, err, out, &stderr)
	}
	return strings.TrimSpace(string(out)), err
}

func (r *restoreRun) must(t *testing.T, node int, args ...string) string {
	t.Helper()
	out, err := r.run(node, args...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// mustDecode reads a command's JSON. The status also prints that if it fails for a warning.
func (r *restoreRun) mustDecode(t *testing.T, node int, into any, args ...string) {
	t.Helper()
	out, failure := r.run(node, append(args, "--output", "json")...)
	if err := json.Unmarshal([]byte(out), into); err != nil {
		t.Fatalf("%q: %v, %v", args, failure, err)
	}
}

// end sends a signal to nodes, and returns what starts them again.
func (r *restoreRun) end(t *testing.T, victims []int, signal syscall.Signal, how string) (heal func()) {
	for _, node := range victims {
		r.signal(t, node, signal)
	}
	return func() {
		for _, node := range victims {
			r.restart(t, node, how)
		}
	}
}

// restart starts a node that has got its signal.
func (r *restoreRun) restart(t *testing.T, node int, how string) {
	select {
	case <-r.running[node].done:
	case <-time.After(settlesWithin):
		t.Fatalf("node%d does not end", node)
	}
	if ended := r.running[node].cmd.ProcessState; how == "stop" && !ended.Success() {
		t.Errorf("node%d has stopped with %v, want the code 0", node, ended)
	}
	if how == "power cut" {
		r.bootIDs[node] = r.path(node, unique("boot"))
		write(t, r.bootIDs[node], fmt.Appendf(nil, "%08x-0000-4000-8000-%012x\n", rand.Uint32(), rand.Uint64()>>16))
	}
	r.start(t, node)
}

// settle waits until all nodes are ready and have the same contents, and returns the leader.
func (r *restoreRun) settle(t *testing.T) (leader int) {
	t.Helper()
	eventually(t, settlesWithin, "all nodes are ready and equal", func() error {
		var hashes []string
		for _, node := range r.all {
			if err := expect(http.StatusOK)(readiness(node)); err != nil {
				return fmt.Errorf("node%d: %w", node, err)
			}
			out, err := r.run(node, "cluster", "contents")
			_, hash, found := strings.Cut(out, "content hash")
			if !found {
				return fmt.Errorf("node%d shows no content hash: %w", node, err)
			}
			hashes = append(hashes, hash)
		}
		leader = 1 + slices.IndexFunc(r.all, leads)
		if leader == 0 || len(slices.Compact(slices.Clone(hashes))) > 1 {
			return fmt.Errorf("the leader is node%d, and the nodes have %q", leader, hashes)
		}
		return nil
	})
	return leader
}

// accepts reports whether a node takes a key for valid, whatever is left of the key's limit. known is false if it cannot tell.
func accepts(ctx context.Context, node int, key string) (valid, known bool) {
	res, err := sendWithin(ctx, node, request{path: "/api/v1/auth/verify?anonymous=deny", key: key, address: newAddress()})
	// An invalid key gets a 429 too if its address's limit refuses, as it does after a power cut. So only the key's own limit counts.
	var refusal struct {
		Policies []string `json:"violated-policies"`
	}
	limited := res.status == http.StatusTooManyRequests && json.Unmarshal(res.body, &refusal) == nil && slices.Contains(refusal.Policies, "api_key")
	valid = err == nil && (res.status == http.StatusOK || limited)
	return valid, valid || res.status == http.StatusUnauthorized
}

func (r *restoreRun) wantKey(t *testing.T, name, key string, want bool) {
	t.Helper()
	for _, node := range r.all {
		eventually(t, settlesWithin, "a node decides", func() error {
			valid, known := accepts(t.Context(), node, key)
			if !known {
				return fmt.Errorf("node%d does not", node)
			}
			if valid != want {
				t.Errorf("node%d takes the %s key for valid: %t, want %t", node, name, valid, want)
			}
			return nil
		})
	}
}

// watchOldKey sends the revoked key to all nodes until stop is called. stop returns a node that has accepted it, or 0.
func (r *restoreRun) watchOldKey(t *testing.T) (stop func() int) {
	ctx, cancel := context.WithCancel(t.Context())
	var watchers sync.WaitGroup
	var accepted atomic.Int64
	for _, node := range r.all {
		watchers.Go(func() {
			for tick := time.Tick(50 * time.Millisecond); ctx.Err() == nil; <-tick {
				if valid, _ := accepts(ctx, node, r.oldKey); valid {
					accepted.Store(int64(node))
				}
			}
		})
	}
	return func() int {
		cancel()
		watchers.Wait()
		return int(accepted.Load())
	}
}

func (r *restoreRun) restoreEvents(t *testing.T, node int) int {
	t.Helper()
	return strings.Count(r.must(t, node, "audit", "--event", "cluster.restored", "--limit", "1000"), "cluster.restored")
}

// victims returns the leader, all others, or a minority with or without the leader. The leader alone is the most likely.
func (r *restoreRun) victims(leader int) []int {
	followers := slices.DeleteFunc(slices.Clone(r.all), func(node int) bool { return node == leader })
	r.rng.Shuffle(len(followers), func(i, j int) { followers[i], followers[j] = followers[j], followers[i] })
	minority := followers[:len(r.all)/2]
	return [][]int{{leader}, {leader}, {leader}, followers, minority, append([]int{leader}, minority[1:]...)}[r.rng.IntN(6)]
}

func (r *restoreRun) round(t *testing.T, phase restorePhase, fault restoreFault) {
	leader := r.settle(t)
	r.leading = leader
	newKey, events := r.must(t, leader, "key", "create", unique("new")), r.restoreEvents(t, leader)
	r.wantKey(t, "revoked", r.oldKey, false)
	victims, lasts := r.victims(leader), time.Second+time.Duration(r.rng.Int64N(int64(3*time.Second)))
	stopWatching, begun := r.watchOldKey(t), phase.watch(r, leader)
	defer stopWatching()

	var words bytes.Buffer
	restore := r.command(leader, "restore", r.backup, "--force", "--yes-replace", r.id, "--timeout", "1m")
	restore.Stdout, restore.Stderr = &words, &words
	if err := restore.Start(); err != nil {
		t.Fatal(err)
	}
	for end := time.Now().Add(settlesWithin); !begun(); <-time.After(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("the phase has not begun, and the command has ended with %v: %s", restore.Wait(), &words)
		}
	}
	t.Logf("node%d leads, and the victims are %v for %v", leader, victims, lasts.Round(time.Millisecond))
	if heal := fault.inject(t, r, victims, restore); heal != nil {
		<-time.After(lasts)
		heal()
	}
	failure := restore.Wait()

	leader = r.settle(t)
	added := r.restoreEvents(t, leader) - events
	restored := added == 1
	said, _, _ := strings.Cut(words.String(), "\n")
	t.Logf("restored: %t; the command has ended with %v: %s", restored, failure, said)
	r.wantKey(t, "revoked", r.oldKey, restored)
	r.wantKey(t, "new", newKey, !restored)
	if node := stopWatching(); node != 0 && !restored {
		t.Errorf("node%d has accepted the revoked key from a backup that was never committed", node)
	}
	denies, doubts := strings.Contains(words.String(), "nothing was changed"), strings.Contains(words.String(), "sluice audit --event")
	if added > 1 || (failure == nil && !restored) || (denies && restored) || (failure != nil && denies == doubts) {
		t.Errorf("the audit log has %d new restores, and the command has ended with %v: %s", added, failure, &words)
	}
	if restored {
		r.must(t, leader, "key", "revoke", r.oldKey)
	}
}
