package admin

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strconv"
	"time"

	"filippo.io/age"

	"sluice/authapi/web"
	"sluice/node/admin/adminhttp"
	"sluice/node/backup"
	"sluice/node/cluster/peer"
	"sluice/node/membership"
	"sluice/raftfsm/backupfile"
)

const (
	// backupStall is how long a client of a backup or a restore may take for one piece of it.
	backupStall = 30 * time.Second
)

// contents extends the write deadline, because it reads the whole state.
func (a *Server) contents(w http.ResponseWriter, r *http.Request) error {
	if err := http.NewResponseController(w).SetWriteDeadline(time.Now().Add(adminhttp.ChangeTimeout)); err != nil {
		return err
	}
	contents, err := a.cfg.Backups.Contents(r.Context())
	if err != nil {
		return err
	}
	return adminhttp.Answer(w, contents)
}

// backup streams a backup. An error after the first byte cuts the answer off, which the file's own checksum shows as well.
func (a *Server) backup(w http.ResponseWriter, r *http.Request) error {
	return a.download(w, r, "backup", "backup", func(out *patientWriter) error {
		recipients, stale, err := a.backupOptions(r)
		if err != nil {
			return err
		}
		done, err := a.cfg.Backups.BeginBackup()
		if err != nil {
			return err
		}
		defer done()
		if !stale {
			if err := a.cfg.Replica.UpToDate(r.Context()); err != nil {
				return web.NewAdminProblem(http.StatusServiceUnavailable, "cluster_unavailable",
					"the leader does not confirm that this node is up to date ("+peer.RootCause(err).Error()+"); use stale=true to back up its state anyway")
			}
		}
		a.auditDownload(r, membership.OperatorEvent("cluster.backed_up", a.cfg.Self, a.cfg.Clock(), "encrypted", strconv.FormatBool(len(recipients) > 0)))
		setDownloadHeaders(w, "application/octet-stream")
		header, err := a.cfg.Backups.WriteBackup(r.Context(), out, recipients)
		if err == nil {
			a.cfg.Log.Info("backup streamed", "component", "backup", "index", header.Index, "bytes", out.bytes, "encrypted", len(recipients) > 0)
		}
		return err
	})
}

func setDownloadHeaders(w http.ResponseWriter, contentType string) {
	w.Header().Set("Content-Type", contentType)
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("X-Content-Type-Options", "nosniff")
}

// download runs write. If write fails after the first byte, download cuts the response off. what and component are for the log.
func (a *Server) download(w http.ResponseWriter, r *http.Request, what, component string, write func(*patientWriter) error) error {
	out := &patientWriter{w: w, control: http.NewResponseController(w), ctx: r.Context()}
	err := write(out)
	switch {
	case err == nil:
	case out.begun:
		a.cfg.Log.Warn(what+" cut off", "component", component, "error", err)
		panic(http.ErrAbortHandler) // the client must not take what it has for all of it
	default:
		w.Header().Del("Content-Type")
	}
	return err
}

// backupOptions reads a backup's query. Without recipients the node's own key is used, if it has one.
func (a *Server) backupOptions(r *http.Request) (recipients []age.Recipient, stale bool, err error) {
	plain := false
	for name, values := range r.URL.Query() {
		switch name {
		case "recipient":
			for _, value := range values {
				list, err := backupfile.ParseRecipients(value)
				if err != nil {
					return nil, false, web.NewAdminProblem(http.StatusUnprocessableEntity, "invalid_input", "recipient: "+err.Error())
				}
				recipients = append(recipients, list...)
			}
		case "stale", "unencrypted":
			if len(values) != 1 || values[0] != "true" && values[0] != "false" {
				return nil, false, web.NewAdminProblem(http.StatusUnprocessableEntity, "invalid_input", name+": want true or false")
			}
			if name == "stale" {
				stale = values[0] == "true"
			} else {
				plain = values[0] == "true"
			}
		default:
			return nil, false, web.NewAdminProblem(http.StatusUnprocessableEntity, "invalid_input", name+" is unknown: the parameters are recipient, stale and unencrypted")
		}
	}
	switch {
	case plain && len(recipients) > 0:
		return nil, false, web.NewAdminProblem(http.StatusUnprocessableEntity, "invalid_input", "unencrypted and recipient exclude each other")
	case plain || len(recipients) > 0:
		return recipients, stale, nil
	}
	recipients, err = a.cfg.Node.Backup.Recipients()
	return recipients, stale, err
}

// patientWriter renews the deadline for each write, so that a long answer can outlast the listener's timeout.
type patientWriter struct {
	w       io.Writer
	control *http.ResponseController
	ctx     context.Context
	begun   bool
	bytes   int64
}

func (p *patientWriter) Write(data []byte) (int, error) {
	if err := p.ctx.Err(); err != nil {
		return 0, err
	}
	if err := p.control.SetWriteDeadline(time.Now().Add(backupStall)); err != nil {
		return 0, err
	}
	p.begun = true
	n, err := p.w.Write(data)
	p.bytes += int64(n)
	return n, err
}

// restore takes a backup, unencrypted, and brings it into the cluster. The body's type is one that a browser cannot send across
// origins without a preflight.
func (a *Server) restore(w http.ResponseWriter, r *http.Request) error {
	if err := adminhttp.RequireType(r, "application/octet-stream"); err != nil {
		return err
	}
	control := http.NewResponseController(w)
	body := &patientReader{r: http.MaxBytesReader(w, r.Body, maxRestored), control: control}
	options, err := restoreOptions(r)
	if err != nil {
		return err
	}
	received := func() error {
		// Raft may take its time from here on; the answer itself is small.
		return errors.Join(control.SetReadDeadline(time.Time{}), control.SetWriteDeadline(time.Now().Add(adminhttp.ChangeTimeout)))
	}
	warn := func(warning string) { warnEarly(w, r, warning) }
	restored, err := a.cfg.Backups.Restore(r.Context(), adminhttp.Operator(r), options, body, received, warn, progressOf(w, r))
	if err != nil {
		return err
	}
	return adminhttp.Answer(w, restored)
}

func restoreOptions(r *http.Request) (o backup.RestoreOptions, err error) {
	o.KeepLevel = keepsLevel(r)
	for name, values := range r.URL.Query() {
		switch {
		case len(values) != 1:
			return o, web.NewAdminProblem(http.StatusUnprocessableEntity, "invalid_input", name+" occurs more than once")
		case name == "replace":
			o.Replace = values[0]
		case name != "revoke_sessions" && name != "dry_run":
			return o, web.NewAdminProblem(http.StatusUnprocessableEntity, "invalid_input", name+" is unknown: the parameters are dry_run, replace and revoke_sessions")
		case values[0] != "true" && values[0] != "false":
			return o, web.NewAdminProblem(http.StatusUnprocessableEntity, "invalid_input", name+": want true or false")
		case name == "dry_run":
			o.DryRun = values[0] == "true"
		default:
			o.RevokeSessions = values[0] == "true"
		}
	}
	return o, nil
}

// patientReader renews the deadline for each read of a long body.
type patientReader struct {
	r       io.Reader
	control *http.ResponseController
}

func (p *patientReader) Read(data []byte) (int, error) {
	now := time.Now()
	// The answer's time counts from the end of the body.
	if err := errors.Join(p.control.SetReadDeadline(now.Add(backupStall)), p.control.SetWriteDeadline(now.Add(2*backupStall))); err != nil {
		return 0, err
	}
	return p.r.Read(data)
}

// maxRestored bounds an uploaded backup.
const maxRestored = 256 << 30
