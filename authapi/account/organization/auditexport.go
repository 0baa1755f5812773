package organization

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/valyala/fasthttp"

	"sluice/authapi/base/queue"
	"sluice/authapi/credential"
	"sluice/authapi/edge"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/authapi/web/header"
	"sluice/raftfsm/state"
)

const (
	typeNDJSON = "application/x-ndjson"
	// maxExports bounds the audit logs that a node writes to clients at the same time, maxExportsOf those of one tenant.
	// Each holds a page of events.
	maxExports   = 64
	maxExportsOf = 2
)

// wantsNDJSON reports whether the audit log is to be one stream of lines instead of a page.
func wantsNDJSON(c *edge.Call) (bool, error) {
	switch format := c.Query("format"); format {
	case "ndjson":
		return true, nil
	case "", "json":
		return format == "" && acceptsNDJSON(string(c.Header.Get(header.Accept))), nil
	}
	return false, web.Invalid("format", `must be "json" or "ndjson"`)
}

// acceptsNDJSON reports whether NDJSON is asked for by name, and not turned down.
func acceptsNDJSON(accept string) bool {
	for media := range strings.SplitSeq(accept, ",") {
		name, quality, _ := strings.Cut(media, ";")
		if strings.EqualFold(strings.TrimSpace(name), typeNDJSON) {
			return strings.ReplaceAll(quality, " ", "") != "q=0"
		}
	}
	return false
}

// exportAudit answers with all events from `before` on, a line each, as far as the filter goes.
func (s *Service) exportAudit(c *edge.Call, log *auditLog, before string) error {
	h := &c.HTTP.Response.Header
	h.SetContentType(typeNDJSON)
	h.SetCanonical(web.HeaderCacheControl, web.ValueNoStore)
	c.HTTP.SetStatusCode(http.StatusOK)
	if c.HTTP.IsHead() {
		c.HTTP.Response.SkipBody = true
		return nil
	}
	tenant := replica.TenantOf(s.cfg.State, log.filter.OrganizationID)
	if !s.cfg.Exports.Begin(tenant) {
		return state.ErrOverloaded
	}
	c.HTTP.SetBodyStream(&auditExport{
		service: s, tenant: tenant, ctx: c.HTTP, log: log, before: before, allowed: s.Watch(c, opReadAudit, log.filter.OrganizationID),
	}, -1)
	return nil
}

// auditExport is an audit log on its way to a client: it reads a page when the one before has been sent. It outlives the
// call.
type auditExport struct {
	service *Service
	tenant  string               // whose place the export takes
	ctx     *fasthttp.RequestCtx // of the connection, whose deadline moves on with each page
	log     *auditLog
	before  string
	allowed func() error
	page    []byte
	done    bool
	closed  bool
}

// errExportEnded breaks the stream off, so that what the client has does not look whole.
var errExportEnded = errors.New("the credential of an export is no longer valid")

// Read implements io.Reader.
func (x *auditExport) Read(p []byte) (int, error) {
	for len(x.page) == 0 {
		if x.done {
			return 0, io.EOF
		}
		if err := x.next(); err != nil {
			x.service.cfg.Logger.Warn("audit export broken off", "error", err)
			return 0, err
		}
	}
	if err := x.ctx.SetWriteDeadline(time.Now().Add(x.service.cfg.HTTP.WriteTimeout)); err != nil {
		return 0, err
	}
	n := copy(p, x.page)
	x.page = x.page[n:]
	return n, nil
}

// next reads a page.
func (x *auditExport) next() error {
	if err := x.allowed(); err != nil {
		return err
	}
	events, next, err := x.log.page(x.before, web.PageMax)
	if err != nil {
		return err
	}
	for i := range events {
		line, err := json.Marshal(replica.NewAuditEntry(&events[i]))
		if err != nil {
			return err
		}
		x.page = append(append(x.page, line...), '\n')
	}
	x.before, x.done = next, next == ""
	return nil
}

// Close implements io.Closer: the whole log was sent, or the client has left.
func (x *auditExport) Close() error {
	if !x.closed {
		x.closed = true
		x.service.cfg.Exports.End(x.tenant)
	}
	return nil
}

// Watch is for an export that outlives its call. The function that it returns fails once the caller may no longer do op.
func (s *Service) Watch(c *edge.Call, op Operation, org string) func() error {
	// The credential's epoch, because a change may have come since it was checked. The principal ends with the call.
	caller, keyHash, from, checked := *c.Principal, c.Credential.KeyHash(), c.Client.Addr, c.Credential.Epoch
	return func() error {
		if epoch := s.cfg.State.Epoch(); epoch != checked {
			if err := s.stillReads(&caller, keyHash, from, op, org); err != nil {
				return err
			}
			checked = epoch
		}
		return nil
	}
}

// WatchKey is [Service.Watch] for a key that reads what belongs to its owner, and so needs no scope.
func (s *Service) WatchKey(c *edge.Call) func() error {
	if t := c.Principal.Foreign; t != nil {
		return s.cfg.Credentials.WatchOwner(c.Settings, t, c.Now)
	}
	owner, keyHash, from := c.Principal.Owner, c.Credential.KeyHash(), c.Client.Addr
	return func() error {
		now, err := s.cfg.Credentials.LookupKey(s.cfg.Settings.Live(), keyHash, s.cfg.Clock().UnixMilli())
		return orEnded(err == nil && now.Principal.Owner == owner && now.CheckUse(from) == nil, err)
	}
}

// stillReads returns errExportEnded if a credential may no longer do op in an organization.
func (s *Service) stillReads(p *credential.Principal, keyHash [32]byte, from netip.Addr, op Operation, org string) error {
	if p.Method == credential.MethodAPIKey {
		now, err := s.cfg.Credentials.LookupKey(s.cfg.Settings.Live(), keyHash, s.cfg.Clock().UnixMilli())
		return orEnded(err == nil && now.Principal.Owner == "" && now.CheckUse(from) == nil && state.ScopeAllows(now.Principal.Scopes, matrix[op].Scope), err)
	}
	o, err := s.cfg.State.Organization(org)
	if err != nil {
		return err
	}
	session, err := s.cfg.State.Session(p.SessionID)
	if err != nil {
		return err
	}
	member, err := s.cfg.State.Membership(org, p.UserID)
	if err != nil {
		return err
	}
	ownDisabled, err := replica.OrganizationDisabled(s.cfg.State, p.OrganizationID)
	if err != nil {
		return err
	}
	user, err := s.cfg.State.User(p.UserID)
	open := o != nil && o.DeletedAt == 0 && o.DisabledAt == 0 && !ownDisabled
	holds := open && session != nil && session.EndedAt == 0 && session.ExpiresAt > s.cfg.Clock().UnixMilli() &&
		user != nil && user.DeletedAt == 0 && user.DisabledAt == 0 && member != nil && slices.Contains(matrix[op].Roles, member.Role)
	return orEnded(holds, err)
}

// orEnded returns errExportEnded if the credential is no longer valid, otherwise err.
func orEnded(holds bool, err error) error {
	if _, ok := errors.AsType[*web.Problem](err); ok || errors.Is(err, credential.ErrUnknown) || err == nil && !holds {
		return errExportEnded
	}
	return err
}

// NewExports returns the slots that bound concurrent audit exports. Tenants share them.
func NewExports() *queue.Semaphore {
	return queue.NewSemaphore("audit_exports", maxExports, maxExportsOf)
}
