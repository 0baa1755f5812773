package issuer

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// inBothPlaces runs test with three nodes, once for an entry in the live settings, and once for one in the nodes' own files.
func inBothPlaces(t *testing.T, test func(*fleet)) {
	t.Parallel()
	t.Run("live", func(t *testing.T) { inFleet(t, 3, nil, test) })
	t.Run("node.toml", func(t *testing.T) { inFleet(t, 3, func(f *fleet) { f.ownFiles = true }, test) })
}

func TestPeers_ANewNodeGetsTheYoungestSet(t *testing.T) {
	inBothPlaces(t, func(f *fleet) {
		for _, ids := range []string{"b", ""} {
			f.fail(sound)
			f.members[0].block(answers500)
			f.members[0].set(func() { f.members[0].cutOff = true })
			f.publish(strings.Fields(ids)...)
			f.wait(2 * f.interval)
			f.fail(hangs)
			for _, n := range f.members {
				n.restart()
			}
			n := f.add(sound)
			if !n.registry.Exchange().Pending() {
				f.t.Error("a new node does not wait for keys")
			}
			f.wait(followPause)
			n.want("while the issuer hangs", ids)
			if c := n.registry.Counts()[0]; !strings.HasPrefix(c.From, "node") || n.registry.Exchange().Pending() {
				f.t.Errorf("got %+v, want a peer's set, and no further wait", c)
			}
			f.wait(10 * time.Minute)
			f.members[0].want("in a general outage", "a")
		}
	})
}

func TestPeers_ABadAnswerStaysAtItsNode(t *testing.T) {
	inBothPlaces(t, func(f *fleet) {
		odd := f.members[0]
		f.set(func() { odd.answer = keySetOf("") })
		f.wait(3 * f.interval)
		for _, n := range f.members {
			if n.asked != 0 {
				f.t.Errorf("%s, which can fetch, has asked its peers %d times", n.name, n.asked)
			}
		}
		f.fail(answers500)
		f.wait(3 * f.interval)

		// The first answer after an outage may still be part of it.
		f.members[1].block(answers500)
		f.members[2].block(answers500)
		f.fail(sound)
		f.wait(maxRetryPause)
		f.fail(answers500)
		f.wait(3 * f.interval)
		odd.want("after an empty set", "")
		f.members[1].want("after another node's empty set", "a")
		f.members[2].want("after another node's empty set", "a")
	})
}

func TestPeers_TokensCauseNoQuestions(t *testing.T) {
	t.Parallel()
	inFleet(t, 3, nil, func(f *fleet) {
		f.fail(answers500)
		defer f.flood(100 * time.Millisecond)()
		f.wait(20 * time.Second)
		f.set(func() {
			if got := f.members[0].asked; got > 21 {
				f.t.Errorf("%d questions to the peers in 20 seconds, want one a second", got)
			}
		})
	})
}

func TestPeers_ChangesOfTheAddress(t *testing.T) {
	inBothPlaces(t, func(f *fleet) {
		f.fail(answers500)
		for _, path := range []string{"/keys", "/other"} {
			f.apply(f.entry(path))
			f.wait(5 * time.Second)
			f.wantAll("at an address that has not answered", "")
		}
		f.apply(f.entry(""))
		f.wantAll("after a rollback", "a")

		// The first address was hijacked, and one node misses the move.
		f.members[2].stop()
		f.fail(sound)
		f.publish("b")
		f.apply(f.entry("/keys"))
		f.wantAll("at the new address", "b")
		f.fail(answers500)
		f.apply(f.entry(""))
		f.members[2].start()
		for _, n := range f.members[:2] {
			n.restart()
			f.wait(time.Minute)
			n.want("after a rollback to an address whose successor has answered", "")
		}
	})
}

func TestPeers_RemovedKeysDoNotReturn(t *testing.T) {
	t.Parallel()
	for name, between := range map[string]func(*fleet){
		"removed": func(f *fleet) { f.apply(nil) },
		"pasted":  func(f *fleet) { f.apply(f.pasted()) },
		"longer ago than the history reaches": func(f *fleet) {
			f.apply(nil)
			for range keptHistory {
				f.apply(f.entry(""))
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBothPlaces(t, func(f *fleet) {
				f.fail(answers500)
				away := f.members[2]
				away.stop()
				between(f)
				f.apply(f.entry(""))
				away.start()
				f.add(sound)
				f.wait(5 * time.Second)
				f.wantAll("after the entry has come back", "")
				for _, n := range f.members {
					n.restart()
					f.wantAll("after a restart", "")
				}
				for _, n := range f.members[1:] {
					n.block(answers500)
				}
				f.fail(sound)
				f.wait(time.Minute)
				f.wantAll("once one node can fetch", "a")
			})
		})
	}
}

func TestPeers_KeysOutlastManyChangesOfTheSettings(t *testing.T) {
	t.Parallel()
	inFleet(t, 1, nil, func(f *fleet) {
		f.fail(answers500)
		for range 2 * keptHistory {
			f.apply(f.entry(""))
		}
		f.members[0].restart()
		f.add(sound)
		f.wantAll("in a long outage", "a")
	})
}

func TestPeers_OneWrongFileTakesNoKeysFromOthers(t *testing.T) {
	t.Parallel()
	inFleet(t, 3, func(f *fleet) { f.ownFiles = true }, func(f *fleet) {
		f.fail(answers500)
		for _, list := range [][]Settings{nil, f.entry("")} {
			f.versions = append(f.versions, list)
			f.members[0].restart()
		}
		f.add(sound)
		f.wait(10 * time.Minute)
		for _, n := range f.members[1:] {
			n.want("after one node has run without the entry", "a")
		}
	})
}

// writeAsBefore replaces a node's file by one of release 0.14.0.
func (n *node) writeAsBefore(at time.Time, ids ...string) string {
	n.t.Helper()
	n.stop()
	n.dir = n.t.TempDir()
	file := filepath.Join(n.dir, digest(fleetIssuer+"\n")+".json")
	if err := os.WriteFile(file, []byte(keySetOf("", ids...)), 0o600); err != nil {
		n.t.Fatal(err)
	}
	if err := os.Chtimes(file, at, at); err != nil {
		n.t.Fatal(err)
	}
	return file
}

func TestPeers_FilesOverrideNothing(t *testing.T) {
	t.Parallel()
	for _, offset := range []time.Duration{-time.Hour, time.Hour} {
		inFleet(t, 3, nil, func(f *fleet) {
			f.fail(answers500)
			f.wait(2 * f.interval)
			odd := f.members[0]
			file := odd.writeAsBefore(time.Now().Add(offset), "d")
			odd.start()
			odd.restart()
			if _, err := os.Stat(file); err == nil {
				f.t.Error("the file of the earlier release is still there")
			}
			f.add(sound)
			f.wait(2 * time.Hour)
			odd.want("from its file", "d")
			for _, n := range f.members[1:] {
				n.want("beside a node with another file", "a")
			}
			odd.block(answers500)
			f.fail(sound)
			f.wait(2*f.interval + time.Minute)
			f.wantAll("once the others can fetch", "a")
		})
	}
}

func TestKeys_AFailedSaveLeavesNoWithdrawnKey(t *testing.T) {
	t.Parallel()
	inFleet(t, 1, nil, func(f *fleet) {
		n := f.members[0]
		if err := os.Mkdir(filepath.Join(n.dir, digest(fleetIssuer)+recordSuffix+".new"), 0o700); err != nil {
			f.t.Fatal(err)
		}
		for _, step := range []struct{ published, want string }{{"a", "a"}, {"b", ""}} {
			f.fail(sound)
			f.set(func() { f.published = []string{step.published} })
			f.wait(f.interval)
			f.fail(answers500)
			n.restart()
			n.want("after the key "+step.published+" could not be saved", step.want)
		}
	})
}

func TestPeers_OffersAreCheckedLikeFetchedSets(t *testing.T) {
	t.Parallel()
	for name, bad := range map[string]Offer{
		"not a key set":    {Document: []byte("<html>")},
		"too long":         {Document: []byte(keySetOf("", "d") + strings.Repeat(" ", maxAnswer))},
		"from the future":  {Document: []byte(keySetOf("", "d")), Age: -time.Second},
		"with private key": {Document: []byte(strings.Replace(keySetOf("", "d", "b"), `"kty"`, `"d":"AA","kty"`, 1))},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := &fleet{t: t, outage: answers500}
			n := &node{fleet: f}
			n.registry = New(Config{transport: n, Peers: func(context.Context, Want) ([]Offer, bool) {
				return []Offer{bad, {Document: []byte(keySetOf("", "b")), Age: time.Hour}}, true
			}})
			defer n.stop()
			n.registry.Configure(f.entry(""))
			n.registry.Exchange().Start()
			f.wait(time.Second)
			n.want("after an offer that is "+name, "b")
		})
	}
}

// FuzzRecord starts a node on any file.
func FuzzRecord(f *testing.F) {
	f.Add([]byte(`{"source":"` + digest(fleetIssuer+"\n") + `","document":"eyJrZXlzIjpbXX0=","received":"2000-01-01T00:00:00Z"}`))
	f.Add([]byte(`{"source":"` + digest(fleetIssuer+"\n") + `","received":"9999-01-01T00:00:00Z","version":99}`))
	f.Add([]byte(`{"document":1`))
	f.Fuzz(func(t *testing.T, data []byte) {
		inFleet(t, 1, nil, func(f *fleet) {
			n := f.members[0]
			n.stop()
			if err := os.WriteFile(filepath.Join(n.dir, digest(fleetIssuer)+recordSuffix), data, 0o600); err != nil {
				f.t.Fatal(err)
			}
			n.start()
			n.want("after its first fetch", "a")
		})
	})
}

func TestKeys_ARefusalSaysThatTheSetMayBeOld(t *testing.T) {
	t.Parallel()
	inFleet(t, 1, nil, func(f *fleet) {
		for _, unasked := range []bool{false, true} {
			_, err := f.members[0].registry.Ask(tokenOf("b"), [32]byte{}, time.Now())
			if err == nil || strings.Contains(err.Error(), "up to 5 seconds ago") != unasked {
				f.t.Errorf("got %v, want a refusal that names the set's age: %t", err, unasked)
			}
			synctest.Wait()
		}
	})
}
