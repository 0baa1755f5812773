package operator_test

import (
	"crypto/sha256"
	"fmt"
	"testing"
	"time"

	"sluice/authapi/apitest"
	"sluice/raftfsm/state"
)

// A thief rotates the key just before each of the operator's commands.
func TestOperator_RevokesAKeyThatIsRotatedMeanwhile(t *testing.T) {
	t.Parallel()
	for _, grace := range []time.Duration{0, time.Minute} {
		for _, all := range []bool{false, true} {
			t.Run(fmt.Sprintf("%v all=%t", grace, all), func(t *testing.T) {
				e := apitest.StartAccounts(t, nil)
				p := e.Register()
				id := e.CreateKey(p.Token, p.Org, "events:read")["id"].(string)
				left := 10
				e.Cluster.SetOnPropose(func(state.Command) (bool, error) {
					if left > 0 {
						hash := sha256.Sum256([]byte{byte(left)})
						e.Cluster.RotateLocked(id, hash[:], e.Clock.Now().Add(grace).UnixMilli())
						left--
					}
					return false, nil
				})
				var err error
				if all {
					_, err = e.Server.Operator.RevokeKeys(t.Context(), apitest.Operator, p.Org, "")
				} else {
					_, err = e.Server.Operator.RevokeKey(t.Context(), apitest.Operator, id, "")
				}
				e.Cluster.SetOnPropose(nil)
				if key, _ := e.Cluster.Key(id); err != nil || key.RevokedAt == 0 {
					t.Errorf("revoked at %d, error %v", key.RevokedAt, err)
				}
			})
		}
	}
}

func TestOperator_RevokesAKeyOfADeletedOrganization(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	id := ""
	e.PutKey(func(k *state.APIKey) { id, k.OrganizationID = k.ID, "org_gone" }, "events:read")
	if key, err := e.Server.Operator.RevokeKey(t.Context(), apitest.Operator, id, ""); err != nil || key.RevokedAt == nil {
		t.Errorf("%+v, %v", key, err)
	}
}
