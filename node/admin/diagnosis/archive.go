package diagnosis

import (
	"archive/zip"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"sluice/node/base/logging"
	"sluice/node/cluster/peer"
)

const summaryFile = "summary.json"

// Summary says what an archive lacks. Fields may be added.
type Summary struct {
	CreatedAt  time.Time `json:"created_at"`
	AnsweredBy string    `json:"answered_by"` // node id
	Nodes      []Node    `json:"nodes"`       // by name
}

// Node is one member in a Summary.
type Node struct {
	ID       string   `json:"id"`
	Name     string   `json:"name"` // of its folder: the node's name, or its id if the name is not unique
	Answered bool     `json:"answered"`
	Problems []string `json:"problems"` // why the node, or some of its files, are missing
}

// WriteArchive asks all members and writes a ZIP archive: a [Summary], and a folder for each node that has answered. The nodes
// profile their processors for the time cpu, if it is above 0. The only errors are those of w.
func (c *Collector) WriteArchive(ctx context.Context, w io.Writer, cpu time.Duration) error {
	now := c.clock().UTC().Truncate(time.Second)
	replies := peer.AskAllWithin(ctx, 2*peer.ServerTimeout, c.client, c.members.Members(), pathDiagnosis, request{CPU: cpu}, maxReply, c.serve)
	summary, files := arrange(replies, c.members.NodeNames())
	summary.CreatedAt = now
	text, err := json.MarshalIndent(summary, "", "  ")
	if err != nil {
		return err
	}
	archive := zip.NewWriter(w)
	for _, f := range slices.Insert(files, 0, file{Name: summaryFile, Data: append(text, '\n')}) {
		header := &zip.FileHeader{Name: f.Name, Method: zip.Deflate, Modified: now}
		header.SetMode(0o600)
		entry, err := archive.CreateHeader(header)
		if err != nil {
			return err
		}
		if _, err := entry.Write(f.Data); err != nil {
			return err
		}
	}
	return archive.Close()
}

// arrange gives each file its path in the archive.
func arrange(replies []peer.Reply[[]file], names map[string]string) (s Summary, files []file) {
	s.AnsweredBy = replies[0].Node
	uses := map[string]int{"": 1, summaryFile: 1}
	for _, r := range replies {
		uses[plain(names[r.Node])]++
	}
	for _, r := range replies {
		node := Node{ID: r.Node, Name: plain(names[r.Node]), Answered: r.Err == nil, Problems: []string{}}
		if uses[node.Name] > 1 {
			node.Name = plain(r.Node)
		}
		if r.Err != nil {
			node.Problems = append(node.Problems, "did not answer: "+logging.Clip(peer.RootCause(r.Err).Error(), 200))
		}
		for _, f := range r.Value {
			if f.Error != "" {
				node.Problems = append(node.Problems, f.Name+" is missing: "+f.Error)
			} else {
				files = append(files, file{Name: node.Name + "/" + plain(f.Name), Data: f.Data})
			}
		}
		s.Nodes = append(s.Nodes, node)
	}
	slices.SortFunc(s.Nodes, func(a, b Node) int { return cmp.Compare(a.Name, b.Name) })
	return s, files
}

// plain turns a name into one element of a path, which cannot lead out of the folder in which the archive is unpacked.
func plain(name string) string {
	return strings.Trim(strings.Map(func(r rune) rune {
		if strings.ContainsRune("abcdefghijklmnopqrstuvwxyz0123456789.-", r) {
			return r
		}
		return '_'
	}, strings.ToLower(name)), ".")
}

// ReadSummary returns the summary of an archive. It fails if the archive was cut short.
func ReadSummary(data []byte) (s Summary, err error) {
	archive, err := zip.NewReader(bytes.NewReader(data), int64(len(data)))
	if err != nil {
		return s, fmt.Errorf("read the archive: %w", err)
	}
	f, err := archive.Open(summaryFile)
	if err != nil {
		return s, fmt.Errorf("read the archive: %w", err)
	}
	err = json.NewDecoder(io.LimitReader(f, maxReply)).Decode(&s)
	return s, errors.Join(err, f.Close())
}
