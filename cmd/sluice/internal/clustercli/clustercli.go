// Package clustercli contains the commands that show and change a running cluster: cluster, secret, debug and console.
//
// A command that shows a status fails if the status has a problem, so that a script need not read the text.
package clustercli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"sluice/authapi/operator"
	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/backupcli"
	"sluice/cmd/sluice/internal/nodecli"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
	"sluice/node/base/netname"
)

// Command is `sluice cluster`.
type Command struct {
	Status           clusterStatusCommand      `cmd:"" help:"Show the nodes, the leader and any problems."`
	Ready            clusterReadyCommand       `cmd:"" help:"Fail unless this node is ready for traffic. Use it as a container's health check."`
	Figures          clusterFiguresCommand     `cmd:"" help:"Show the requests, refusals and latency of the last hour or week."`
	Grow             nodecli.GrowCommand       `cmd:"" help:"Turn a single node into a cluster: change its file, and write a directory for each new node."`
	Add              clusterAddCommand         `cmd:"" help:"Print what a new node's configuration needs to join."`
	Remove           clusterRemoveCommand      `cmd:"" help:"Remove a node permanently. A running node first hands over its shares."`
	Promote          clusterPromoteCommand     `cmd:"" help:"Make a non-voting node a voter."`
	Demote           clusterDemoteCommand      `cmd:"" help:"Make a node a non-voter. It still validates credentials and enforces limits."`
	Recover          nodecli.RecoverCommand    `cmd:"" help:"Rebuild the cluster from one stopped node if the majority is permanently lost."`
	TransferLeader   clusterTransferCommand    `cmd:"" name:"transfer-leader" help:"Transfer leadership to another node."`
	Contents         backupcli.ContentsCommand `cmd:"" help:"Count the cluster's records, and print a hash to compare with a backup's."`
	RotateSigningKey clusterRotateCommand      `cmd:"" help:"Create a key that starts signing tokens in 90 seconds. Existing tokens stay valid until they expire."`
	Keyring          keyringCommand            `cmd:"" help:"Manage the keys that encrypt packets between nodes."`
}

type clusterStatusCommand struct {
	adminclient.Flags
}

// Run prints the status. It fails if something is wrong, so that a script need not read the text.
func (c *clusterStatusCommand) Run(ctx context.Context, env shell.Env) error {
	req := adminclient.NewRequest(adminapi.GetCluster, nil, 10*time.Second)
	status, err := adminclient.FetchAndPrint(ctx, &c.Flags, env, req, writeClusterStatus)
	if err != nil {
		return err
	}
	if wrong := len(status.Causes); wrong > 0 {
		return wrongThings(wrong)
	}
	return nil
}

func wrongThings(n int) error {
	if n == 1 {
		return errors.New("1 thing is wrong")
	}
	return fmt.Errorf("%d things are wrong", n)
}

// leftLately is for how long people are told of a node that left. Its share counts for longer in long windows.
const leftLately = time.Hour

func writeClusterStatus(w io.Writer, s adminapi.ClusterStatus) error {
	fmt.Fprintf(w, "cluster %s (%s), term %d, committed up to %d, as seen by %s\n", s.Cluster, shell.OrDash(s.ClusterID), s.Term, s.CommitIndex, s.AnsweredBy)
	leader := "nobody leads"
	for _, n := range s.Nodes {
		if n.ID == s.Leader {
			leader = cmp.Or(n.Name, n.ID) + " leads"
		}
	}
	fmt.Fprintf(w, "%s; %d of %d voters answer, %d more may fail\n", leader, s.VotersAnswering, s.Voters, s.MayFail)
	table := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	fmt.Fprintln(table, "NODE\tNAME\tROLE\tALIVE\tLAG\tSHARES\tSETTINGS\tPEER\tVERSION")
	for _, n := range s.Nodes {
		lag, settings := "-", "-"
		if n.Lag != nil {
			lag = strconv.FormatUint(*n.Lag, 10)
		}
		if n.SettingsVersion != nil {
			settings = strconv.FormatUint(*n.SettingsVersion, 10)
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\n", n.ID, shell.OrDash(n.Name), n.Role, shell.YesNo(n.Alive), lag, shell.YesNo(n.InRoster), settings, shell.OrDash(n.PeerAddress), shell.OrDash(n.Version))
	}
	if err := table.Flush(); err != nil {
		return err
	}
	writeLeaves(w, s.Leaves)
	writeLevel(w, s)
	writeAllowances(w, s)
	if c := s.Callers; c != nil && c.Ended > 0 {
		fmt.Fprintf(w, "callers: %d passing, %d refused, %d at an agreed end (an expired key, or a spent quota or balance)\n",
			c.Recent-c.Refused, c.Refused, c.Ended)
	}
	if s.Secrets != nil {
		writeSealing(w, s.Secrets)
	}
	for _, d := range s.Domains {
		fmt.Fprintln(w, nodecli.DomainLine(d))
	}
	for _, cause := range s.Causes {
		fmt.Fprintf(w, "! %s\n", cause)
	}
	for _, warning := range s.Warnings {
		fmt.Fprintf(w, "warning: %s\n", warning)
	}
	for _, a := range s.Advice {
		fmt.Fprintf(w, "> %s\n", a)
	}
	return nil
}

// writeLeaves writes one line about the nodes that have left lately, if there are any.
func writeLeaves(w io.Writer, leaves []adminapi.LeaveEntry) {
	leaves = slices.DeleteFunc(slices.Clone(leaves), func(l adminapi.LeaveEntry) bool { return time.Since(l.LeftAt) >= leftLately })
	if len(leaves) == 0 {
		return
	}
	l := slices.MaxFunc(leaves, func(a, b adminapi.LeaveEntry) int { return a.LeftAt.Compare(b.LeftAt) })
	fmt.Fprintf(w, "%s (%s) has left; %s (%s) has its share in windows that were open", shell.OrDash(l.Name), l.Node, shell.OrDash(l.HeirName), l.Heir)
	if len(leaves) > 1 {
		fmt.Fprintf(w, "; in all, %d nodes have left in the last hour", len(leaves))
	}
	fmt.Fprintln(w)
}

// writeLevel says during an upgrade until when nodes can go back to the previous version. Otherwise it writes nothing.
func writeLevel(w io.Writer, s adminapi.ClusterStatus) {
	var next uint64
	var old, silent, awaited []string
	upgraded := func(n adminapi.NodeStatus) bool { return n.Level != nil && *n.Level > s.Level }
	for _, n := range s.Nodes {
		sameVersion := func(other adminapi.NodeStatus) bool { return upgraded(other) && other.Version == n.Version }
		switch {
		case upgraded(n):
			next = min(cmp.Or(next, *n.Level), *n.Level)
		case !n.Alive && n.Version != "" && slices.ContainsFunc(s.Nodes, sameVersion):
			silent = append(silent, cmp.Or(n.Name, n.ID)) // it may have gone back to the old version since
		default:
			old = append(old, cmp.Or(n.Name, n.ID))
		}
	}
	if old != nil {
		awaited = append(awaited, "the new version also runs on "+strings.Join(old, ", "))
	}
	if silent != nil {
		awaited = append(awaited, "the cluster hears from "+strings.Join(silent, ", ")+" again, still with the new version")
	}
	when := "in about ten minutes"
	switch {
	case next == 0:
		return
	case len(awaited) > 0:
		when = "ten minutes after " + strings.Join(awaited, ", and after ")
	case s.LevelRisesAt != nil:
		when = "at " + s.LevelRisesAt.Format(time.RFC3339)
	}
	fmt.Fprintf(w, "upgrade: the level rises from %d to %d %s; after that, no node can go back\n", s.Level, next, when)
}

// writeAllowances says of how many quotas each node holds units, and what was lost lately, a line for each cause.
// It writes nothing if no quota is in use.
func writeAllowances(w io.Writer, s adminapi.ClusterStatus) {
	var held []string
	for _, n := range s.Nodes {
		if n.Allowances > 0 {
			held = append(held, fmt.Sprintf("%d on %s", n.Allowances, cmp.Or(n.Name, n.ID)))
		}
	}
	if len(held) > 0 {
		fmt.Fprintf(w, "allowances of quotas: %s\n", strings.Join(held, ", "))
	}
	var causes []string
	for i, newest := range s.LostAllowances {
		if newest.Prepaid != nil { // each sum must be given back, so each gets a line
			fmt.Fprintf(w, "note: %s\n", newest.Detail)
			continue
		}
		if slices.Contains(causes, newest.Cause) {
			continue
		}
		causes = append(causes, newest.Cause)
		var earlier []string
		for _, lost := range s.LostAllowances[i+1:] {
			if lost.Cause == newest.Cause && lost.Prepaid == nil {
				earlier = append(earlier, cmp.Or(lost.Name, lost.Node))
			}
		}
		text := newest.Detail
		if len(earlier) > 0 {
			text += ". The same happened earlier to " + strings.Join(earlier, ", ")
		}
		fmt.Fprintf(w, "note: %s\n", text)
	}
}

type clusterAddCommand struct {
	NonVoter bool `help:"Add a node that validates credentials and enforces limits, but does not vote."`
	adminclient.Flags
}

// joinAdvice is what a new node's configuration needs.
type joinAdvice struct {
	Cluster string   `json:"cluster"`
	Join    []string `json:"join"`
	Voter   bool     `json:"voter"`
	// Certificates reports whether the node needs its own certificate.
	Certificates bool `json:"certificates"`
}

// Run prints a piece of configuration: a node joins by itself, once it is started with it.
func (c *clusterAddCommand) Run(ctx context.Context, env shell.Env) error {
	req := adminclient.NewRequest(adminapi.GetCluster, nil, 10*time.Second)
	status, err := adminclient.Fetch(ctx, &c.Flags, env, req)
	if err != nil {
		return err
	}
	advice := joinAdvice{Cluster: status.Cluster, Join: []string{}, Voter: !c.NonVoter, Certificates: status.Certificates}
	for _, n := range status.Nodes {
		if n.Alive && n.PeerAddress != "" {
			advice.Join = append(advice.Join, n.PeerAddress)
		}
	}
	if len(advice.Join) == 0 {
		return errors.New("no node responds, so a new node has none to join through")
	}
	if host, _, _ := net.SplitHostPort(advice.Join[0]); len(status.Nodes) == 1 && netname.Loopback(host) {
		fmt.Fprintf(shell.Escaping(env.Stderr), "sluice: no other machine can reach this node at %s: "+
			"to turn a single node into a cluster, run `sluice cluster grow`\n", advice.Join[0])
	}
	return c.Print(env, advice, func(w io.Writer) error {
		then := "It votes once it has caught up."
		if c.NonVoter {
			then = "It serves once it has caught up, without a vote."
		}
		fmt.Fprintln(w, "# Copy a node's node.toml and the two secrets to the new node, so that it admits the same requests. Change its name and")
		fmt.Fprintln(w, "# its addresses, and write these lines instead of cluster and initial_members. Then start it with an empty data_dir.")
		fmt.Fprintf(w, "# %s\n", then)
		quoted := make([]string, len(advice.Join))
		for i, address := range advice.Join {
			quoted[i] = strconv.Quote(address)
		}
		fmt.Fprintf(w, "cluster = %q\njoin = [%s]\n", advice.Cluster, strings.Join(quoted, ", "))
		if c.NonVoter {
			fmt.Fprint(w, "membership.voter = false\n")
		}
		if advice.Certificates {
			fmt.Fprintf(w, "\n# The nodes of this cluster have certificates. In the table [peer], with the same authorities as on the other nodes; where the\n")
			fmt.Fprintf(w, "# authority's key is, make the others: sluice cert new node --cluster %s --node-id ID\n", advice.Cluster)
			fmt.Fprintf(w, "# (sluice cert id --config FILE prints the new node's ID)\n")
			fmt.Fprintf(w, "[peer]\ntls_cert = %q\ntls_key = %q\ntls_ca = %q\n", nodecli.PeerCertFile, nodecli.PeerKeyFile, nodecli.CACertFile)
		}
		return nil
	})
}

type clusterRemoveCommand struct {
	Node  string `arg:"" help:"The node's id, or its name if that is unique."`
	Force bool   `help:"Remove the node even if the others lose their majority, or if it does not hand over its shares."`
	adminclient.Flags
}

// Run waits until the node is gone.
func (c *clusterRemoveCommand) Run(ctx context.Context, env shell.Env) error {
	req := adminclient.NewRequest(adminapi.RemoveMember, adminapi.RemoveNode{Node: c.Node, Force: c.Force}, 3*time.Minute)
	return adminclient.PrintAnswer(ctx, &c.Flags, env, req, func(w io.Writer, removed adminapi.RemovedNode) error {
		text := fmt.Sprintf("%s has left; %s has its share\n", removed.Node, removed.Heir)
		if removed.Heir == "" {
			text = removed.Node + " is removed; its share of each rate comes back in windows that begin from now on\n"
		}
		for _, lost := range removed.LostShares {
			text += "! " + lost.LossText() + "\n"
		}
		if len(removed.LostShares) > 0 {
			text += "> `sluice limits restore` gives that back now, and says by how much limits can then be exceeded\n"
		}
		quotas := removed.LostAllowances
		if removed.Prepaid != nil {
			text += "! " + removed.Prepaid.Detail + "\n"
			quotas -= removed.Prepaid.Balances
		}
		if quotas > 0 {
			text += fmt.Sprintf("its allowances of quotas (%d) count as spent until their windows end; the rest of each quota stays available\n", quotas)
		}
		_, err := io.WriteString(w, text)
		return err
	})
}

type clusterTransferCommand struct {
	Node string `arg:"" optional:"" help:"Id or name of the new leader (default: the most up-to-date of the other nodes)."`
	adminclient.Flags
}

// Run waits until the new leader is seen.
func (c *clusterTransferCommand) Run(ctx context.Context, env shell.Env) error {
	req := adminclient.NewRequest(adminapi.MoveLeader, adminapi.TransferLeader{Node: c.Node}, 30*time.Second)
	return adminclient.PrintAnswer(ctx, &c.Flags, env, req, func(w io.Writer, moved adminapi.TransferredLeader) error {
		_, err := fmt.Fprintf(w, "%s leads\n", moved.Leader)
		return err
	})
}

type clusterRotateCommand struct {
	adminclient.Flags
}

// Run replaces the signing key.
func (c *clusterRotateCommand) Run(ctx context.Context, env shell.Env) error {
	req := adminclient.NewRequest(adminapi.RotateSigningKey, struct{}{}, adminclient.DefaultTimeout)
	return adminclient.PrintAnswer(ctx, &c.Flags, env, req, func(w io.Writer, key operator.RotatedKey) error {
		_, err := fmt.Fprintf(w, "%s (%s) signs from %s; tokens signed with the previous key stay valid until they expire\n", key.ID, key.Algorithm, key.SignsFrom)
		return err
	})
}
