package netfault

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"sluice/cmd/sluice/systemtest/checker"
)

// scaleUp starts a new node and waits for its /readyz, which is all that an autoscaler knows of a cluster.
func (c *campaign) scaleUp() {
	c.join()
	m := c.members[len(c.members)-1]
	eventually(c.t, patience, m.name+" is ready", func() error {
		c.wantNoCrash()
		return expect(http.StatusOK)(send(m.machine, request{path: "/readyz"}))
	})
	c.load.noteRepair(m.name, time.Now(), checker.Joining)
}

// scaleDown stops a node with SIGTERM, and discards its machine. It takes m if m has the wanted leave_on_stop, and otherwise the
// oldest node that has it. A node with that setting must leave without a command, and the checker allows no loss for it.
func (c *campaign) scaleDown(m *member, leavesOnStop bool) {
	if m.leavesOnStop != leavesOnStop {
		// If no older node has this setting, addNode has given it to the newest.
		m = c.members[slices.IndexFunc(c.members, func(m *member) bool { return m.leavesOnStop == leavesOnStop })]
	}
	c.logf("the autoscaler stops %s", m.name)
	c.terminate(m)
	eventually(c.t, patience, m.name+" has stopped", func() error {
		if c.runs(m) {
			return errors.New("it runs")
		}
		return nil
	})
	if !leavesOnStop {
		c.loseMachine(m)
		return
	}
	c.await(m.name+" has left", func() error {
		if s := c.status(c.healthy()[0]); !s.votes(s.at) || s.roles[m.name] != "" {
			return fmt.Errorf("%s says:\n%s%v", s.at.name, s.text, s.err)
		}
		return nil
	})
	c.dropNode(m)
}
