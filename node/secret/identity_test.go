package secret

import "testing"

func TestIdentityURI(t *testing.T) {
	t.Parallel()
	for _, id := range []PeerIdentity{
		{newNodeID(), "blue"}, {newNodeID(), "a/b c?d#e%f"}, {newNodeID(), "ünï"},
	} {
		if got, ok := parseIdentityURI(IdentityURI(id)); !ok || got != id {
			t.Errorf("%+v comes back as %+v, %t", id, got, ok)
		}
	}
}
