package crowding

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"sluice/authapi/account/organization"
	"sluice/authapi/operator"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/limiter"
	"sluice/node/adminapi"
	"sluice/node/base/logging"
	"sluice/node/cluster/peer"
	"sluice/node/membership"
	"sluice/raftfsm/state"
)

// freeTimeout is how long a node may take to free a customer's memory.
const freeTimeout = 4 * time.Second

// Free removes a customer's buckets and debts on all members, and records that in the audit log. subject is as in
// [adminapi.FreeCustomer]. Errors: a *web.Problem, state.ErrUnavailable and those of the store.
func (s *Service) Free(ctx context.Context, by operator.Operator, subject string) (adminapi.FreedCustomer, error) {
	if s.cfg.Limits.Limiter() == nil {
		return adminapi.FreedCustomer{}, state.ErrUnavailable
	}
	t, err := s.resolve(subject)
	if err != nil {
		return adminapi.FreedCustomer{}, err
	}
	out := adminapi.FreedCustomer{Customer: t.customer}
	names := s.cfg.Membership.NodeNames()
	var missing []string
	// A change that has begun must reach all members, even if the caller has gone.
	ctx = context.WithoutCancel(ctx)
	for _, reply := range peer.AskAllWithin(ctx, freeTimeout, s.cfg.Network.Client(), s.cfg.Membership.Members(), pathFree, t.tenant, maxReply, s.serveFree) {
		node := adminapi.NodeFreed{Node: reply.Node, Name: names[reply.Node], Freed: reply.Value}
		if reply.Err != nil {
			node.Error = logging.Clip(peer.RootCause(reply.Err).Error(), 200)
			missing = append(missing, reply.Node)
		}
		out.Nodes = append(out.Nodes, node)
	}
	slices.SortFunc(out.Nodes, func(a, b adminapi.NodeFreed) int { return cmp.Compare(a.Node, b.Node) })
	e := membership.OperatorEvent("limit.freed", t.customer.ID, s.cfg.Clock(), "node", s.cfg.Network.Self().ID, "missing_nodes", strings.Join(missing, ", "))
	e.SubjectType, e.OrganizationID, e.ActorID, e.IP, e.UserAgent = t.kind, t.organization, by.Name, by.Address, web.Printable(by.UserAgent)
	s.cfg.Membership.Record(ctx, e)
	return out, nil
}

func (s *Service) serveFree(_ context.Context, _ string, tenant limiter.Tenant) (int, error) {
	l := s.cfg.Limits.Limiter()
	switch {
	case l == nil:
		return 0, state.ErrUnavailable
	case tenant == 0:
		return 0, &peer.RefusedError{Reason: "0 is not a tenant"}
	}
	freed := l.Free(tenant)
	s.cfg.Log.Info("a customer's buckets and debts were freed", "customer", unnamed(tenant).ID, "freed", freed)
	return freed, nil
}

// target is a customer whom an operator has named.
type target struct {
	customer adminapi.Customer
	tenant   limiter.Tenant
	// For the audit event: the kind of the customer's id, and the organization whose log gets the event, or "".
	kind, organization string
}

func (s *Service) resolve(subject string) (target, error) {
	if digits, ok := strings.CutPrefix(subject, tenantPrefix); ok {
		n, err := strconv.ParseUint(digits, 16, 32)
		if err != nil || n == 0 || len(digits) != 8 {
			return target{}, web.NewAdminProblem(http.StatusUnprocessableEntity, "invalid_input", "copy the tenant from the cluster's status: it has 8 hexadecimal digits")
		}
		return target{customer: unnamed(limiter.Tenant(n)), tenant: limiter.Tenant(n), kind: "tenant"}, nil
	}
	if subject == "" {
		return target{}, web.NewAdminProblem(http.StatusUnprocessableEntity, "invalid_input", "subject must name an organization or a user")
	}
	// FindUser comes first because it catches up with the leader. But an organization's id takes precedence, because a user name can
	// look like such an id.
	user, userErr := s.cfg.API().Operator.FindUser(subject)
	view := s.cfg.FSM.View()
	org, err := organization.Read(view, subject)
	if err != nil {
		return target{}, err
	}
	t, id := target{kind: replica.KindUser}, user.ID
	switch {
	case org != nil:
		if id = org.Tenant(); id == org.ID {
			t.kind, t.organization = replica.KindOrganization, org.ID
		}
	case isNotFound(userErr):
		return target{}, web.NewAdminProblem(http.StatusNotFound, "not_found", "there is no such organization or user; name an organization or a deleted user by its id")
	case userErr != nil:
		return target{}, userErr
	}
	// The event concerns all organizations of the user, so it goes into the log of the personal organization.
	if maker, err := view.User(id); err == nil && maker != nil {
		t.organization = maker.PersonalOrg
	}
	t.customer, t.tenant = s.customer(id), policy.TenantOf(s.cfg.Limits, id)
	return t, nil
}

func isNotFound(err error) bool {
	p, ok := errors.AsType[*web.Problem](err)
	return ok && p.Status == http.StatusNotFound
}
