package membership

import (
	"testing"

	"sluice/node/cluster/peer"
	"sluice/node/cluster/problem"
	"sluice/node/datadir"
)

func TestCanElect(t *testing.T) {
	t.Parallel()
	members := []datadir.Member{{ID: "self", Voter: true}, {ID: "a", Voter: true}, {ID: "b", Voter: true}, {ID: "standby"}}
	for name, c := range map[string]struct {
		second peer.Hello
		want   bool
	}{
		"another voter":         {peer.Hello{NodeID: "b", Formed: "ours"}, true},
		"the same voter again":  {peer.Hello{NodeID: "a", Formed: "ours"}, false},
		"a non-voter":           {peer.Hello{NodeID: "standby", Formed: "ours"}, false},
		"another cluster":       {peer.Hello{NodeID: "b", Formed: "theirs"}, false},
		"a full disk":           {peer.Hello{NodeID: "b", Formed: "ours", Storage: peer.SpaceCritical}, false},
		"a node that starts up": {peer.Hello{NodeID: "b", Formed: "ours", Problems: problem.List{{Code: problem.Unconfirmed}}}, false},
	} {
		answers := []peer.Answer{{Hello: peer.Hello{NodeID: "a", Formed: "ours"}}, {Hello: c.second}}
		if got := canElect("ours", members, answers); got != c.want {
			t.Errorf("one voter and %s: got %v, want %v", name, got, c.want)
		}
	}
}
