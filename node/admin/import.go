package admin

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"sluice/authapi/operator"
	"sluice/authapi/web"
	"sluice/node/admin/adminhttp"
	"sluice/node/membership"
	"sluice/raftfsm"
)

const (
	// maxImportBody bounds the lines of one call; a long import is many calls.
	maxImportBody = 16 << 20
	// maxDryRunBody bounds a dry run, which is one call so that it finds the conflicts between all lines. The node holds the
	// records of the lines in memory.
	maxDryRunBody = 512 << 20
)

// maxImports bounds the calls at a time, each of which holds its lines.
const maxImports = 8

var _ operator.Export = (*raftfsm.Moment)(nil)

// export streams users, organizations, members and keys as of one moment.
func (a *Server) export(w http.ResponseWriter, r *http.Request) error {
	return a.download(w, r, "export", "admin", func(patient *patientWriter) error {
		done, err := a.cfg.Backups.BeginBackup()
		if err != nil {
			return err
		}
		defer done()
		if err := a.cfg.Replica.UpToDate(r.Context()); err != nil {
			return err
		}
		a.auditDownload(r, membership.OperatorEvent("accounts.exported", a.cfg.Self, a.cfg.Clock()))
		m, err := a.cfg.FSM.Moment()
		if err != nil {
			return err
		}
		defer m.Close()
		setDownloadHeaders(w, "application/x-ndjson")
		out := bufio.NewWriterSize(patient, 64<<10)
		return errors.Join(operator.WriteExport(out, m), out.Flush())
	})
}

// importLines imports NDJSON. The query takes dry_run, and first_line for the line numbers in mistakes.
func (a *Server) importLines(w http.ResponseWriter, r *http.Request) error {
	if err := adminhttp.RequireType(r, "application/x-ndjson"); err != nil {
		return err
	}
	if !a.importing.Take() {
		return web.NewAdminProblem(http.StatusServiceUnavailable, "overloaded", fmt.Sprintf("this node is already running %d imports", maxImports))
	}
	defer a.importing.Release()
	first, dry, err := importOptions(r)
	if err != nil {
		return err
	}
	control := http.NewResponseController(w)
	most := int64(maxImportBody)
	if dry {
		most = maxDryRunBody
	}
	body := &patientReader{r: http.MaxBytesReader(w, r.Body, most), control: control}
	ctx, cancel := context.WithTimeout(r.Context(), adminhttp.ChangeTimeout)
	defer cancel()
	if dry {
		err = a.cfg.Replica.UpToDate(ctx)
	}
	var report operator.ImportReport
	if err == nil {
		report, err = a.cfg.API.Operator.Importer(adminhttp.Operator(r)).Import(ctx, body, first, dry)
	}
	if _, ok := errors.AsType[*http.MaxBytesError](err); ok {
		err = web.NewAdminProblem(http.StatusRequestEntityTooLarge, "body_too_large", fmt.Sprintf("the lines of one request are more than %d MiB", most>>20))
	}
	if report.Users+report.Keys+report.Owners+report.Organizations+report.Returned+report.Spent > 0 && !dry {
		event := membership.OperatorEvent("accounts.imported", a.cfg.Self, a.cfg.Clock(),
			"users", strconv.Itoa(report.Users), "api_keys", strconv.Itoa(report.Keys), "owners", strconv.Itoa(report.Owners), "spent", strconv.Itoa(report.Spent))
		event.ActorID, event.IP = adminhttp.Operator(r).Name, adminhttp.Operator(r).Address
		a.cfg.Membership.Record(ctx, event)
	}
	if deadline := control.SetWriteDeadline(time.Now().Add(backupStall)); err == nil {
		err = deadline
	}
	if err != nil {
		return err
	}
	return adminhttp.Answer(w, report)
}

func importOptions(r *http.Request) (first int, dry bool, err error) {
	first = 1
	for name, values := range r.URL.Query() {
		ok := len(values) == 1
		switch {
		case !ok:
		case name == "first_line":
			first, err = strconv.Atoi(values[0])
			ok = err == nil && first > 0
		case name == "dry_run":
			dry = values[0] == "true"
			ok = dry || values[0] == "false"
		default:
			ok = false
		}
		if !ok {
			return 0, false, web.NewAdminProblem(http.StatusUnprocessableEntity, "invalid_input", name+": the parameters are first_line (from 1) and dry_run (true or false), once each")
		}
	}
	return first, dry, nil
}
