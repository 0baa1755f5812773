package issuer

import (
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/limiter/base/longtest"
)

var histories = flag.Int("histories", 40, "how many histories TestHistories_Long runs")

func TestHistories(t *testing.T) { runHistories(t, 0, 2) }

func TestHistories_Long(t *testing.T) {
	longtest.Skip(t)
	runHistories(t, 2, *histories)
}

// runHistories takes three to five nodes through random events, and checks the promises about keys each second.
func runHistories(t *testing.T, first, count int) {
	t.Parallel()
	for seed := first; seed < first+count; seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(uint64(seed), 0))
			inFleet(t, 3+random.IntN(3), func(f *fleet) {
				f.interval = []time.Duration{10 * time.Second, time.Minute}[random.IntN(2)]
				f.ownFiles, f.stamps = seed%2 == 1, seed%4 < 2
			}, func(f *fleet) {
				h := &history{fleet: f, random: random, seen: map[*node]*observed{}, keys: []string{"a"}, changed: time.Now()}
				defer func() {
					if f.t.Failed() {
						f.t.Logf("refresh_interval %s, in node.toml: %t\n%s", f.interval, f.ownFiles, strings.Join(h.events, "\n"))
					}
				}()
				if random.IntN(3) > 0 {
					defer f.flood(4 * time.Second)()
				}
				for i := 0; i < 40 && !f.t.Failed(); i++ {
					h.step()
				}
			})
		})
	}
}

// history is one run, with what its checks remember.
type history struct {
	*fleet
	random    *rand.Rand
	events    []string
	keys      []string  // all that were ever published
	changed   time.Time // the latest event
	withdrawn map[string]time.Time
	removed   time.Time // when the entry was last removed, or its keys pasted
	seen      map[*node]*observed
}

// observed is what the checks know about one node.
type observed struct {
	serial  int       // of the newest set that it has had
	removed time.Time // the latest removal that it must know of
	reaches time.Time // since when it has reached the issuer under the same settings; zero if it does not
}

// answer is what the made-up issuer writes beside the keys.
type answer struct {
	Serial int
	Made   int64
}

// holds returns the set in force at a running node, or nil.
func (n *node) holds() *record {
	if e := n.registry.now.Load().find(fleetIssuer); e != nil {
		return e.keys.held.Load()
	}
	return nil
}

func (h *history) answerIn(set *record) (a answer) {
	if err := json.Unmarshal(set.Document, &a); err != nil {
		h.t.Fatal(err)
	}
	if a.Made == 0 {
		a.Made = set.Fetched.UnixNano()
	}
	return a
}

func (h *history) note(format string, args ...any) {
	h.events = append(h.events, time.Now().Format("15:04:05 ")+fmt.Sprintf(format, args...))
	h.changed = time.Now()
}

func (h *history) current() []Settings { return h.versions[len(h.versions)-1] }

func (h *history) connected() []*node {
	return slices.DeleteFunc(slices.Clone(h.members), func(n *node) bool { return n.registry == nil || n.cutOff })
}

func (h *history) step() {
	n, anyFault := h.members[h.random.IntN(len(h.members))], fault(1+h.random.IntN(3))
	switch event := h.random.IntN(20); event {
	case 0, 1, 2:
		h.rotate()
	case 3, 4:
		h.note("the issuer has the fault %d", anyFault)
		h.fail(anyFault)
	case 5, 6:
		h.note("the issuer works")
		h.fail(sound)
	case 7, 8, 9:
		how := []fault{sound, anyFault, anyFault}[h.random.IntN(3)]
		h.note("%s has the fault %d", n.name, how)
		h.set(func() { n.blocked, n.delay = how, time.Duration(h.random.IntN(3))*time.Second })
	case 10, 11:
		h.bringBack(n)
	case 12:
		h.sendAway(n)
	case 13, 14:
		h.replace(n, anyFault)
	case 15, 16:
		h.change(h.entry([]string{"", "/keys", "/other", "/down"}[h.random.IntN(4)]))
	case 17:
		h.change(h.versions[max(0, len(h.versions)-2-h.random.IntN(2))])
	default:
		before := h.current()
		h.sendAway(n)
		h.change([][]Settings{nil, h.pasted()}[h.random.IntN(2)])
		h.pass(3 * time.Second)
		h.change(before)
		h.pass(time.Duration(h.random.IntN(5)) * time.Second)
		h.bringBack(n)
	}
	h.pass([]time.Duration{time.Second, 3 * time.Second, h.interval, 2*h.interval + time.Minute}[h.random.IntN(4)])
}

// rotate publishes a new key beside the newest, in place of all, or no key.
func (h *history) rotate() {
	h.keys = append(h.keys, fmt.Sprint("key", len(h.keys)))
	next := append(slices.Clone(h.published), h.keys[len(h.keys)-1])
	next = next[max(0, len(next)-h.random.IntN(3)):]
	if h.withdrawn == nil {
		h.withdrawn = map[string]time.Time{}
	}
	for _, id := range h.published {
		if !slices.Contains(next, id) {
			h.withdrawn[id] = time.Now()
		}
	}
	h.note("the issuer publishes %v", next)
	h.publish(next...)
}

// sendAway stops a node or cuts it off, if a majority remains.
func (h *history) sendAway(n *node) {
	switch {
	case 2*(len(h.connected())-1) <= len(h.members):
	case h.random.IntN(2) == 0:
		h.note("%s stops", n.name)
		n.stop()
	default:
		h.note("%s is cut off", n.name)
		h.set(func() { n.cutOff = true })
	}
}

func (h *history) bringBack(n *node) {
	h.of(n).reaches = time.Time{}
	if n.registry == nil || !n.cutOff {
		h.note("%s starts", n.name)
		n.restart()
		return
	}
	h.note("%s is connected again", n.name)
	h.set(func() { n.cutOff = false })
	n.catchUp()
}

func (h *history) change(list []Settings) {
	h.note("the settings become %s", describe(list))
	if !isFetched(list) {
		h.removed = time.Now()
	}
	for _, n := range h.connected() {
		h.of(n).reaches = time.Time{}
		if !isFetched(list) && n.holds() != nil {
			h.of(n).removed = time.Now()
		}
	}
	h.apply(list)
}

func describe(list []Settings) string {
	if len(list) == 0 {
		return "empty"
	}
	return fmt.Sprintf("jwks_url = %q, pasted: %t", list[0].JWKSURL, list[0].JWKS != "")
}

// replace adds a node that cannot fetch, checks its set, and removes the node old.
func (h *history) replace(old *node, blocked fault) {
	var youngest *record
	for _, peer := range h.connected() {
		set := peer.holds()
		if set != nil && set.Fetched.After(h.removed) && (youngest == nil || set.Fetched.After(youngest.Fetched)) {
			youngest = set
		}
	}
	n := h.add(blocked)
	h.note("%s joins with the fault %d", n.name, blocked)
	h.pass(5 * time.Second)
	if got := n.holds(); youngest != nil && (got == nil || h.answerIn(got).Serial < h.answerIn(youngest).Serial) {
		h.t.Errorf("after five seconds, the new node has %+v, want %s", got, youngest.Document)
	}
	h.note("%s leaves", old.name)
	old.stop()
	h.set(func() { h.members = slices.DeleteFunc(h.members, func(m *node) bool { return m == old }) })
}

func (h *history) of(n *node) *observed {
	if h.seen[n] == nil {
		h.seen[n] = new(observed)
	}
	return h.seen[n]
}

func (h *history) pass(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end) && !h.t.Failed(); {
		h.wait(time.Second)
		for _, n := range h.members {
			if n.registry != nil {
				h.checkNothingReturns(n)
				h.checkOwnFetches(n)
			}
		}
	}
	h.checkAgreement()
}

// canFetch reports whether a running node gets answers from the issuer.
func (n *node) canFetch() bool {
	list := n.versions[n.version]
	return n.blocked == sound && n.outage == sound && isFetched(list) && !strings.HasSuffix(list[0].JWKSURL, "/down")
}

// checkNothingReturns relies on the issuer never publishing a withdrawn key again. So an older set is one with a withdrawn key.
func (h *history) checkNothingReturns(n *node) {
	set, seen := n.holds(), h.of(n)
	if set == nil {
		return
	}
	a := h.answerIn(set)
	if a.Serial < seen.serial && set.from != FromIssuer {
		h.t.Errorf("%s has had the set %d, and takes %s from %s", n.name, seen.serial, set.Document, set.from)
	}
	seen.serial = a.Serial
	if !h.ownFiles && !n.cutOff {
		seen.removed = h.removed
	}
	if !seen.removed.IsZero() && a.Made < seen.removed.UnixNano() {
		h.t.Errorf("%s has %s from %s, which was fetched before the entry was removed", n.name, set.Document, set.from)
	}
}

// checkOwnFetches checks that a node that reaches the issuer refuses a withdrawn key after its next fetch, as it does without peers.
func (h *history) checkOwnFetches(n *node) {
	seen := h.of(n)
	switch {
	case !n.canFetch():
		seen.reaches = time.Time{}
		return
	case n.registry.now.Load().find(fleetIssuer).keys.fetches.failing.Load():
		seen.reaches = time.Time{}
		return
	case seen.reaches.IsZero():
		seen.reaches = time.Now().Add(2 * fetchTimeout) // a request that hangs may still be under way
	}
	due := time.Now().Add(-h.interval - 4*time.Second) // two answers, each delayed by up to two seconds
	for _, k := range *n.registry.now.Load().find(fleetIssuer).keys.keys.Load() {
		if at, gone := h.withdrawn[k.id]; gone && at.Before(due) && seen.reaches.Before(due) {
			h.t.Errorf("%s reaches the issuer, and still has %s, which was withdrawn %s ago", n.name, k.id, time.Since(at))
		}
	}
}

func (h *history) checkAgreement() {
	if time.Since(h.changed) < 2*h.interval+time.Minute || !slices.ContainsFunc(h.connected(), (*node).canFetch) {
		return
	}
	for _, n := range h.connected() {
		if got := n.accepts(h.keys...); !slices.Equal(got, h.published) {
			h.t.Errorf("%s accepts %v, although a node can fetch %v", n.name, got, h.published)
		}
	}
}
