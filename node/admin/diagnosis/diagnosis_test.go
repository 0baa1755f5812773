package diagnosis

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"

	"sluice/node/cluster/peer"
)

func TestCollect_BrokenSourcesSpareTheOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stuck := make(chan error)
		defer close(stuck)
		got := Sources{
			"a": func(context.Context, io.Writer) error { return <-stuck },
			"b": func(context.Context, io.Writer) error { panic("broken") },
			"c": func(context.Context, io.Writer) error { return errors.New("get https://u:p@example.com/?key=1") },
			"d": func(_ context.Context, w io.Writer) error {
				_, err := io.WriteString(w, `"acme_live_`+strings.Repeat("a", 38)+`" slsec_a-b eyJhbGciOiJ9.e30.c2ln AGE-SECRET-KEY-1AB go_live_bytes`)
				return err
			},
		}.collect(t.Context())
		want := []file{
			{Name: "a", Error: "not finished in time"}, {Name: "b", Error: "broken"}, {Name: "c", Error: "get https://(masked)example.com/?(masked)"},
			{Name: "d", Data: []byte(`"acme_live_(masked)" slsec_(masked) eyJ(masked) AGE-SECRET-KEY-(masked) go_live_bytes`)},
		}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

func TestArrange_EveryNodeHasItsOwnFolder(t *testing.T) {
	names := map[string]string{"nod_1": "twin", "nod_2": "Twin", "nod_3": "", "nod_4": "..", "nod_5": "../up"}
	replies := []peer.Reply[[]file]{{Node: "nod_0", Err: peer.ErrNotSent}}
	for id := range names {
		replies = append(replies, peer.Reply[[]file]{Node: id, Value: []file{{Name: "../../log"}, {Name: "cpu", Error: "in use"}}})
	}
	s, files := arrange(replies, names)
	seen := map[string]bool{}
	for _, f := range files {
		if seen[f.Name] = true; !fs.ValidPath(f.Name) || strings.Count(f.Name, "/") != 1 {
			t.Errorf("the path %q", f.Name)
		}
	}
	if len(seen) != len(names) {
		t.Errorf("got %v", seen)
	}
	for _, n := range s.Nodes {
		if len(n.Problems) != 1 || n.Answered == (n.ID == "nod_0") {
			t.Errorf("got %+v", n)
		}
	}
}
