package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"sluice/node"
)

type clusterCommand struct {
	Status           clusterStatusCommand   `cmd:"" help:"Show the nodes, the leader and any problems."`
	Add              clusterAddCommand      `cmd:"" help:"Print what a new node's configuration needs to join."`
	Remove           clusterRemoveCommand   `cmd:"" help:"Remove a node permanently. A running node first hands over its shares."`
	Promote          clusterPromoteCommand  `cmd:"" help:"Make a non-voting node a voter."`
	Demote           clusterDemoteCommand   `cmd:"" help:"Make a node a non-voter. It still validates credentials and enforces limits."`
	Recover          clusterRecoverCommand  `cmd:"" help:"Rebuild the cluster from one stopped node if the majority is permanently lost."`
	TransferLeader   clusterTransferCommand `cmd:"" name:"transfer-leader" help:"Hand the leadership to another node."`
	Contents         clusterContentsCommand `cmd:"" help:"Count the cluster's records, and print a hash to compare with a backup's."`
	RotateSigningKey clusterRotateCommand   `cmd:"" help:"Create a key that starts signing tokens in 90 seconds. Existing tokens stay valid until they expire."`
	Keyring          keyringCommand         `cmd:"" help:"Manage the keys that encrypt packets between nodes."`
}

type clusterStatusCommand struct {
	adminFlags
}

// Run prints the status. It fails if something is wrong, so that a script need not read the text.
func (c *clusterStatusCommand) Run(ctx context.Context, env environment) error {
	status, err := fetch[node.ClusterStatus](ctx, &c.adminFlags, env, getRequest("/v1/cluster", 10*time.Second))
	if err != nil {
		return err
	}
	if err := c.print(env, status, func(w io.Writer) error { return writeClusterStatus(w, status) }); err != nil {
		return err
	}
	wrong := len(status.Problems)
	for _, n := range status.Nodes {
		wrong += len(n.Problems)
	}
	if wrong > 0 {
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

func writeClusterStatus(w io.Writer, s node.ClusterStatus) error {
	fmt.Fprintf(w, "cluster %s (%s), term %d, committed up to %d, as seen by %s\n", s.Cluster, orDash(s.ClusterID), s.Term, s.CommitIndex, s.AnsweredBy)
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
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\n", n.ID, orDash(n.Name), n.Role, yesNo(n.Alive), lag, yesNo(n.InRoster), settings, orDash(n.PeerAddress), orDash(n.Version))
	}
	if err := table.Flush(); err != nil {
		return err
	}
	for _, l := range s.Leaves {
		if time.Since(l.LeftAt) < leftLately {
			fmt.Fprintf(w, "%s (%s) has left; %s (%s) has its share in windows that were open\n", orDash(l.Name), l.Node, orDash(l.HeirName), l.Heir)
		}
	}
	if s.Secrets != nil {
		writeSealing(w, s.Secrets)
	}
	for _, p := range s.Problems {
		fmt.Fprintf(w, "! %s\n", p)
	}
	for _, n := range s.Nodes {
		for _, p := range n.Problems {
			fmt.Fprintf(w, "! %s (%s): %s\n", n.ID, orDash(n.Name), p)
		}
	}
	for _, idle := range s.IdleShares {
		fmt.Fprintf(w, "! until %s, nodes that are gone hold %d %% of %s\n", idle.Until.Format(time.RFC3339), idle.Percent, strings.Join(idle.Limits, ", "))
	}
	for _, a := range s.Advice {
		fmt.Fprintf(w, "> %s\n", a)
	}
	return nil
}

func orDash(text string) string {
	if text == "" {
		return "-"
	}
	return text
}

func yesNo(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}

type clusterAddCommand struct {
	NonVoter bool `help:"Add a node that validates credentials and enforces limits, but does not vote."`
	adminFlags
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
func (c *clusterAddCommand) Run(ctx context.Context, env environment) error {
	status, err := fetch[node.ClusterStatus](ctx, &c.adminFlags, env, getRequest("/v1/cluster", 10*time.Second))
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
		return errors.New("no node answers that a new one could ask")
	}
	return c.print(env, advice, func(w io.Writer) error {
		then := "It votes once it has caught up."
		if c.NonVoter {
			then = "It serves once it has caught up, without a vote."
		}
		fmt.Fprintf(w, "# In the new node's configuration, in place of initial_members, with the same two secrets as everywhere and an\n")
		fmt.Fprintf(w, "# empty data_dir; then start it. %s\n", then)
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
			fmt.Fprintf(w, "[peer]\ntls_cert = %q\ntls_key = %q\ntls_ca = %q\n", peerCertFile, peerKeyFile, caCertFile)
		}
		return nil
	})
}

type clusterRemoveCommand struct {
	Node  string `arg:"" help:"The node's id, or its name if that is unique."`
	Force bool   `help:"Remove the node even if the others lose their majority, or if it does not hand over its shares."`
	adminFlags
}

// Run waits until the node is gone.
func (c *clusterRemoveCommand) Run(ctx context.Context, env environment) error {
	req := postRequest("/v1/cluster/remove", node.RemoveNode{Node: c.Node, Force: c.Force}, 3*time.Minute)
	return printAnswer(ctx, &c.adminFlags, env, req, func(w io.Writer, removed node.RemovedNode) error {
		if removed.Heir == "" {
			_, err := fmt.Fprintf(w, "%s is removed; its share comes back in windows that begin from now on\n", removed.Node)
			return err
		}
		_, err := fmt.Fprintf(w, "%s has left; %s has its share\n", removed.Node, removed.Heir)
		return err
	})
}

type clusterTransferCommand struct {
	Node string `arg:"" optional:"" help:"Id or name of the new leader (default: the most up-to-date of the other nodes)."`
	adminFlags
}

// Run waits until the new leader is seen.
func (c *clusterTransferCommand) Run(ctx context.Context, env environment) error {
	req := postRequest("/v1/cluster/transfer-leader", node.TransferLeader{Node: c.Node}, 30*time.Second)
	return printAnswer(ctx, &c.adminFlags, env, req, func(w io.Writer, moved node.TransferredLeader) error {
		_, err := fmt.Fprintf(w, "%s leads\n", moved.Leader)
		return err
	})
}
