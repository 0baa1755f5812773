package transfer

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"sluice/raftfsm/state"
)

// importRun applies the lines of one call while they are read: the cluster works on some commands as the next is being filled.
// Commands under way do not depend on each other, so their order does not matter: a key waits for the users of lines before it.
type importRun struct {
	*Importer
	ctx    context.Context // ends with the call, or with the first command that failed; nothing is proposed afterwards
	cancel context.CancelCauseFunc
	slots  chan struct{} // an element for each command under way
	wg     sync.WaitGroup

	// Only the reading goroutine uses these.
	next  []importedRow // users, or keys that no user came before: of the command being filled
	size  int           // of next
	users bool          // there were users
	held  []importedRow // keys that wait for them
	// selling are sellers and owners. They wait for all users, and later keys wait for them: no key may work without its owner's terms.
	selling []importedRow
	backup  []importedRow // the lines of a backup

	mu     sync.Mutex
	report *ImportReport
	review *review
	// early are keys whose owner was not there. It may be a user of a later line.
	early []importedRow
	// again are users whose name was taken. They are retried under a new name.
	again []importedRow
	// existing are the lines for reimport.
	existing []importedRow
	// claims change only until the last user is settled. Keys read them afterwards.
	claims *nameClaims
}

// importTimeout is how long a command of an import waits for the cluster.
const importTimeout = time.Minute

// applyImport is Import without dryRun.
func (m *Importer) applyImport(ctx context.Context, r io.Reader, firstLine int, report *ImportReport, keys *review) error {
	if err := m.CatchUpOnLocked(); err != nil {
		return err
	}
	run := &importRun{Importer: m, slots: make(chan struct{}, importsAtOnce), report: report, review: keys, claims: m.newNameClaims(m.State.UserByName)}
	run.ctx, run.cancel = context.WithCancelCause(ctx)
	defer run.cancel(nil)
	err := m.readImport(r, firstLine, run.take)
	if err == nil {
		run.send()
	}
	run.wg.Wait()
	// No user is renamed before the claim is stored, so a call that fails in between leaves no key to a namesake.
	run.storeClaims()
	for len(run.again) > 0 && run.ctx.Err() == nil {
		again := run.again
		run.again = nil
		for i := range again {
			run.add(again[i])
		}
		run.send()
		run.wg.Wait()
	}
	if err == nil && run.ctx.Err() == nil {
		err = cmp.Or(m.importBackup(ctx, run.backup, report), run.claims.noteBackup(run.backup))
		run.storeClaims()
	}
	owners := newOwnerImport(m, report)
	if err == nil && run.ctx.Err() == nil {
		err = owners.apply(ctx, run.selling)
	}
	if err != nil {
		return err
	}
	run.held, run.early = append(run.early, run.held...), nil
	if run.ctx.Err() == nil && slices.ContainsFunc(run.held, namesOwner) { // another node may have imported the users
		if err := m.Cluster.CatchUpToWrite(); err != nil {
			return err
		}
	}
	var withheld []importedRow
	for _, line := range run.held {
		switch refused, err := owners.withholds(line.row.Key); {
		case err != nil:
			run.cancel(err)
		case refused:
			withheld = append(withheld, line)
		default:
			run.add(line)
		}
	}
	run.send()
	run.wg.Wait()
	for i := range withheld {
		report.count(&withheld[i], rowRefusedOwner)
	}
	for i := range run.early { // for the second time, or there were no users
		report.count(&run.early[i], state.RowNoOwner)
	}
	if err := context.Cause(run.ctx); err != nil || len(run.existing) == 0 {
		return err
	}
	if err := m.Cluster.CatchUpToWrite(); err != nil {
		return err
	}
	return m.newReimport(report, false).apply(ctx, run.existing)
}

// storeClaims stores what the lines so far have claimed, unless the run has failed.
func (r *importRun) storeClaims() {
	if r.ctx.Err() != nil {
		return
	}
	if err := r.claims.store(r.ctx); err != nil {
		r.cancel(err)
	}
}

// namesOwner reports whether a key's line may name its owner by a username. Any user's line may still contest that name.
func namesOwner(line importedRow) bool { return line.row.Owner != "" }

// take accepts a line. It blocks if the cluster is behind, and returns an error once the run has failed.
func (r *importRun) take(line importedRow, wrong string) error {
	r.mu.Lock()
	row := r.report.read(&line, wrong)
	r.claims.note(line.claim)
	if row && line.revokes() {
		r.existing = append(r.existing, line)
	}
	r.mu.Unlock()
	switch {
	case line.invalidOwner != nil:
		r.selling = append(r.selling, line)
	case !row, line.revokes():
	case line.backup != nil:
		r.backup = append(r.backup, line)
	case line.selling != nil:
		r.selling = append(r.selling, line)
	case line.row.Key == nil:
		if !r.users { // what is in next are keys
			r.held, r.next, r.size, r.users = append(r.next, r.held...), nil, 0, true
		}
		r.add(line)
	case r.users, r.selling != nil, namesOwner(line), line.row.Key.Owner != "": // its owner's line may follow
		r.held = append(r.held, line)
	default:
		r.add(line)
	}
	return context.Cause(r.ctx)
}

// add puts a row into the next command, and sends that one if it is full.
func (r *importRun) add(line importedRow) {
	if len(r.next) == importRows || len(r.next) > 0 && r.size+line.size > importBatch {
		r.send()
	}
	r.next = append(r.next, line)
	r.size += line.size
}

// send proposes the next command. It waits for a free slot, but not for the answer.
func (r *importRun) send() {
	batch := r.next
	r.next, r.size = nil, 0
	if len(batch) == 0 || r.ctx.Err() != nil {
		return
	}
	r.slots <- struct{}{}
	r.wg.Go(func() {
		defer func() { <-r.slots }()
		batch, err := r.owned(batch)
		if err != nil {
			r.cancel(err)
			return
		}
		if len(batch) == 0 {
			return
		}
		cmd := state.ImportAccounts{Rows: make([]state.ImportRow, len(batch))}
		for i := range batch {
			cmd.Rows[i] = batch[i].row
		}
		// The report must include everything that was added, even if the caller has gone.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(r.ctx), importTimeout)
		defer cancel()
		prepared := ctx
		if slices.ContainsFunc(batch, isKeyOfDefault) {
			if prepared, err = r.WithOrganization(ctx, state.DefaultOrgID); err != nil {
				r.cancel(err)
				return
			}
		}
		result, err := r.Cluster.Propose(prepared, cmd)
		if err == nil && len(result.Rows) != len(batch) {
			err = fmt.Errorf("import: %d results for %d rows", len(result.Rows), len(batch))
		}
		if err != nil {
			r.cancel(err)
			return
		}
		if err := r.auditKeys(ctx, cmd.Rows, result.Rows); err != nil {
			r.cancel(err) // the rows are added, so they are still counted
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		for i := range batch {
			if err := r.settle(&batch[i], result.Rows[i]); err != nil {
				r.cancel(err)
				return
			}
		}
	})
}

func isKeyOfDefault(line importedRow) bool {
	return line.row.Key != nil && line.row.Key.OrganizationID == state.DefaultOrgID
}

// settle notes what became of a row, or keeps it for another try. r.mu is held.
func (r *importRun) settle(line *importedRow, code byte) error {
	if code == state.RowNoOwner {
		r.early = append(r.early, *line)
		return nil
	}
	r.claims.noteResult(line, code)
	code, again, err := r.settleUser(line, code, nil)
	switch {
	case err != nil:
		return err
	case again:
		r.again = append(r.again, *line)
	case code == state.RowExists:
		r.existing = append(r.existing, *line)
	default:
		r.report.count(line, code)
		r.review.addLine(line, code)
	}
	return nil
}

// owned returns the rows that can be proposed: keys whose owner is named by address or id get the owner's name.
func (r *importRun) owned(batch []importedRow) ([]importedRow, error) {
	rows := make([]importedRow, 0, len(batch))
	for i := range batch {
		line := &batch[i]
		if line.row.Key == nil || line.row.Key.OrganizationID != "" {
			rows = append(rows, *line)
			continue
		}
		owner, refusal, err := r.ownerOf(line)
		if err == nil && owner == nil && namesOwner(*line) {
			refusal, err = r.claims.refusal(line.row)
		}
		if err != nil {
			return nil, err
		}
		r.mu.Lock()
		switch {
		case owner != nil:
			line.row.Owner, line.row.SkipLocked = owner.Username, false // if it is locked, the line has its id
			rows = append(rows, *line)
		case refusal != 0:
			r.report.count(line, refusal)
		case !namesOwner(*line):
			r.early = append(r.early, *line)
		default:
			rows = append(rows, *line)
		}
		r.mu.Unlock()
	}
	return rows, nil
}
