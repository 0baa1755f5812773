package backupcli

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"sluice/authapi/operator"
	"sluice/authapi/operator/importfile"
	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/limiter/base/durable"
	"sluice/node/adminapi"
	"sluice/raftfsm/base/textfile"
)

// transferTimeout is how long an import or export may take unless --timeout says otherwise.
const transferTimeout = time.Hour

const (
	// importChunk is how many bytes of lines go into one call at most, importLines how many lines.
	importChunk = 8 << 20
	importLines = operator.ImportPiece
	// importShown is how many mistakes are printed.
	importShown = 1000
)

// ExportCommand is `sluice export`.
type ExportCommand struct {
	File string `arg:"" optional:"" default:"-" help:"Output file (default: -, standard output). An existing file is not replaced."`
	adminclient.Flags
}

// Run writes users, organizations, members, owners and keys, a line each. The file gets its final name once it is complete.
func (c *ExportCommand) Run(ctx context.Context, env shell.Env) (err error) {
	client, ctx, cancel, err := c.Begin(ctx, env, transferTimeout)
	if err != nil {
		return err
	}
	defer cancel()
	if c.File != "-" {
		if _, err := os.Lstat(c.File); err == nil {
			return shell.Usagef("%s exists", c.File)
		}
	}
	answer, err := client.Download(ctx, adminapi.Export, nil)
	if err != nil {
		return err
	}
	defer answer.Close()
	p := shell.NewProgress(env, "export", 0, shell.ByteCount)
	defer p.End()
	from := io.TeeReader(answer, p)
	if c.File == "-" {
		_, err = io.Copy(shell.Escaping(env.Stdout), from)
		return err
	}
	file, err := os.CreateTemp(filepath.Dir(c.File), "."+filepath.Base(c.File)+".*.tmp") // 0600: names and addresses of people
	if err != nil {
		return err
	}
	err = durable.Replace(c.File, file, func() error {
		_, err := io.Copy(file, from)
		return err
	})
	if err != nil {
		return fmt.Errorf("export: %w", err)
	}
	return nil
}

// ImportCommand is `sluice import`.
type ImportCommand struct {
	File   string `arg:"" help:"File of JSON lines, with users before the keys they own; - for standard input."`
	DryRun bool   `help:"Change nothing. Report what would be added and which lines are invalid."`
	adminclient.Flags
}

// Run sends the lines in pieces, one call after another, so that a key finds an owner from an earlier line. If a call fails,
// earlier lines stay imported, and importing the same file again continues from there.
func (c *ImportCommand) Run(ctx context.Context, env shell.Env) error {
	client, ctx, cancel, err := c.Begin(ctx, env, transferTimeout)
	if err != nil {
		return err
	}
	defer cancel()
	from, size, err := shell.OpenInput(env, c.File)
	if err != nil {
		return err
	}
	defer from.Close()
	lines := bufio.NewReaderSize(from, 1<<20)
	head, _ := lines.Peek(importfile.HeadSize) // an error of reading comes again with the first line
	if problem := importfile.Problem(head); problem != "" {
		return shell.Usagef("%s: %s", c.File, problem)
	}
	p := shell.NewProgress(env, "import", size, shell.ByteCount)
	hashed := &keyHasher{lines: lines, progress: p}
	var total operator.ImportReport
	if c.DryRun { // in one call, because the node remembers nothing of an earlier one
		total, err = adminclient.Upload(ctx, client, adminapi.Import, url.Values{"dry_run": {"true"}}, "application/x-ndjson", hashed)
	} else if total, err = sendLines(ctx, client, bufio.NewReaderSize(hashed, lines.Size())); err != nil {
		err = fmt.Errorf("after %d lines: %w: the same file can be imported again, and the import continues where it stopped", total.Lines, err)
	}
	p.End()
	if err != nil {
		return fmt.Errorf("import: %w", err)
	}
	if err := c.Print(env, total, func(w io.Writer) error { return writeImport(w, total, c.DryRun, p.Elapsed()) }); err != nil {
		return err
	}
	if n := hashed.short.Load(); n > 0 {
		shell.Warn(env, fmt.Sprintf("keys that are too short for 128 random bits: %d. A thief could find them from their hashes in a backup: "+
			"replace their secrets with `sluice key rotate KEY --grace 7d`", n))
	}
	if total.Lines == 0 {
		fmt.Fprintln(env.Stderr, "! the input is empty, so nothing was imported: check the command that wrote it")
	}
	if total.Failed > 0 {
		return fmt.Errorf("%d of %d lines were not imported", total.Failed, total.Lines)
	}
	return nil
}

// keyHasher reads the lines of an import, with hashes in place of keys.
type keyHasher struct {
	lines    *bufio.Reader
	progress *shell.Progress
	rest     []byte       // of the current line
	err      error        // that follows it
	short    atomic.Int64 // counts the short keys; the HTTP client reads in its own goroutine
}

// Read implements io.Reader.
func (h *keyHasher) Read(p []byte) (n int, err error) {
	for n < len(p) && (n == 0 || h.lines.Buffered() > 0) {
		if len(h.rest) == 0 {
			if h.err != nil {
				return n, h.err
			}
			h.rest, h.err = h.readLine()
			if hasShortKey(h.rest) {
				h.short.Add(1)
			}
			h.rest = operator.HashImportKey(h.rest)
		}
		copied := copy(p[n:], h.rest)
		n, h.rest = n+copied, h.rest[copied:]
	}
	return n, nil
}

// readLine returns the next line. A line that exceeds the buffer may have a key that cannot be hashed, so it becomes a filler, which the
// node refuses for its length.
func (h *keyHasher) readLine() (line []byte, err error) {
	for long := false; ; long = true {
		line, err = h.lines.ReadSlice('\n')
		h.progress.Add(int64(len(line)))
		switch {
		case errors.Is(err, bufio.ErrBufferFull):
		case long:
			return append(bytes.Repeat([]byte("x"), h.lines.Size()/2), '\n'), err
		default:
			return line, err
		}
	}
}

// hasShortKey reports whether a line adds a key that cannot have 128 random bits, even if all its characters are random.
func hasShortKey(line []byte) bool {
	var l struct {
		Key       string `json:"key"`
		RevokedAt string `json:"revoked_at"`
	}
	if !bytes.Contains(line, []byte(`"key"`)) {
		return false
	}
	err := json.Unmarshal(bytes.TrimPrefix(line, []byte(textfile.Mark)), &l)
	if err != nil || l.Key == "" || l.RevokedAt != "" {
		return false
	}
	enough := 20 // of the 94 printable characters
	if strings.Trim(l.Key, "0123456789abcdefABCDEF") == "" {
		enough = 32
	}
	return len(l.Key) < enough
}

func writeImport(w io.Writer, r operator.ImportReport, dryRun bool, took time.Duration) error {
	for _, e := range r.Errors {
		fmt.Fprintf(w, "line %d: %s: %s\n", e.Line, e.Code, e.Detail)
	}
	if more := r.Failed - len(r.Errors); more > 0 {
		fmt.Fprintf(w, "and %d more\n", more)
	}
	for _, n := range r.Names {
		fmt.Fprintf(w, "line %d: %s has the user name %s\n", n.Line, n.Email, n.Username)
	}
	added, updated := "added", "updated"
	if dryRun {
		added, updated = "would be added", "would be updated"
	}
	_, err := fmt.Fprintf(w, "%d lines: %d users and %d keys %s, %d exist, %d not taken; %.0f lines a second\n",
		r.Lines, r.Users, r.Keys, added, r.Exist, r.Failed, float64(r.Lines)/max(took.Seconds(), 1e-3))
	if r.Owners+r.Organizations+r.Spent > 0 {
		fmt.Fprintf(w, "%d owners, the terms of %d organizations and the counts of %d quotas %s\n", r.Owners, r.Organizations, r.Spent, added)
	}
	if r.Returned > 0 {
		fmt.Fprintf(w, "%d organizations and memberships %s\n", r.Returned, added)
	}
	if r.Updated > 0 {
		fmt.Fprintf(w, "%d existing records %s: their lines remove access, set a first password, or contain a newer key from a backup\n", r.Updated, updated)
	}
	if r.LeftOut > 0 {
		fmt.Fprintf(w, "%d lines of an export were left out: organizations, members and revoked keys are not imported\n", r.LeftOut)
	}
	if r.Unhashed > 0 {
		fmt.Fprintf(w, "%d keys were left out: an export has no hashes of keys; add \"sha256\" to their lines to import them\n", r.Unhashed)
	}
	return err
}

// sendLines adds up what the calls say.
func sendLines(ctx context.Context, client *adminclient.Client, lines *bufio.Reader) (total operator.ImportReport, err error) {
	total.Errors, total.Names = []operator.ImportError{}, []operator.GeneratedName{}
	var chunk, reminders bytes.Buffer
	refused := map[operator.RefusedOwner]bool{}
	first, count := 1, 0
	flush := func() error {
		if count == 0 {
			return nil
		}
		chunk.Write(reminders.Bytes()) // at the end, so that the other lines keep their numbers
		query := url.Values{"first_line": {strconv.Itoa(first)}}
		report, err := adminclient.Upload(ctx, client, adminapi.Import, query, "application/x-ndjson", bytes.NewReader(chunk.Bytes()))
		if err != nil {
			return err
		}
		total.Lines += report.Lines
		total.Users += report.Users
		total.Keys += report.Keys
		total.Owners += report.Owners
		total.Organizations += report.Organizations
		total.Spent += report.Spent
		total.Returned += report.Returned
		total.LeftOut += report.LeftOut
		total.Unhashed += report.Unhashed
		total.Names = append(total.Names, report.Names...)
		total.Updated += report.Updated
		total.Exist += report.Exist
		total.Failed += report.Failed
		total.Errors = append(total.Errors, report.Errors[:min(len(report.Errors), importShown-len(total.Errors))]...)
		for _, who := range report.RefusedOwners {
			if !refused[who] {
				refused[who] = true
				total.RefusedOwners = append(total.RefusedOwners, who)
			}
		}
		first, count = first+count, 0
		chunk.Reset()
		reminders.Reset()
		return nil
	}
	for {
		line, err := lines.ReadBytes('\n')
		if err != nil && !errors.Is(err, io.EOF) {
			return total, err
		}
		if chunk.Len()+reminders.Len()+len(line) > importChunk || count == importLines {
			if err := flush(); err != nil {
				return total, err
			}
		}
		if len(line) > 0 {
			chunk.Write(line)
			reminders.Write(reminderFor(line, refused))
			count++
		}
		if err != nil {
			return total, flush()
		}
	}
}

// reminderFor returns a line of type refused_owner if a line names one of these owners, or nil. The node remembers nothing of an earlier call.
func reminderFor(line []byte, refused map[operator.RefusedOwner]bool) []byte {
	if len(refused) == 0 {
		return nil
	}
	var l struct {
		Type string `json:"type"`
		operator.RefusedOwner
	}
	if json.Unmarshal(bytes.TrimPrefix(line, []byte(textfile.Mark)), &l) != nil || !refused[l.RefusedOwner] {
		return nil
	}
	l.Type = "refused_owner"
	text, _ := json.Marshal(l)           // it has only strings
	return append([]byte("\n"), text...) // a file's last line may lack its end
}
