package status

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"sluice/authapi/issuer"
	"sluice/node/adminapi"
)

func TestIssuerWarnings_SayWhatEachNodeHas(t *testing.T) {
	v := survey{ClusterStatus: &adminapi.ClusterStatus{}, seen: map[string]observed{}}
	for _, k := range []struct {
		node string
		issuerKeys
	}{
		{"a", issuerKeys{Keys: 2, From: issuer.FromIssuer, AgeSeconds: 200}},
		{"b", issuerKeys{Keys: 1, From: "nod_a", AgeSeconds: 5, Failing: true}},
		{"c", issuerKeys{Keys: 1, From: issuer.FromDisk, AgeSeconds: -1}},
		{"d", issuerKeys{From: "nod_gone", AgeSeconds: 7}},
		{"e", issuerKeys{AgeSeconds: -1}},
		{"f", issuerKeys{Keys: 3, AgeSeconds: -1}},
	} {
		k.Issuer = "down"
		v.Nodes = append(v.Nodes, adminapi.NodeStatus{ID: "nod_" + k.node, Name: k.node})
		v.seen["nod_"+k.node] = observed{found: findings{Issuers: []issuerKeys{k.issuerKeys, {Issuer: "sound", Keys: 1}}}}
	}
	want := []string{"keys of the issuer down: a has 2 keys from the issuer, fetched 3m20s ago; b has 1 key from a, fetched 5s ago; " +
		"c has 1 key from its disk, fetched at an unknown time; " +
		"d has no keys, and refuses all of the issuer's JWTs (an empty set from a former member, fetched 7s ago); " +
		"e has no keys, and refuses all of the issuer's JWTs; f has 3 keys from the setting jwks"}
	if diff := cmp.Diff(want, v.issuerWarnings()); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}
