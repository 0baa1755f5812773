package crowding

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"sluice/authapi/base/tick"
	"sluice/authapi/policy"
	"sluice/limiter"
	"sluice/node/adminapi"
	"sluice/raftfsm/state"
)

const (
	// tenantPrefix begins the id of a customer whom the state does not know. The tenant follows in hexadecimal digits.
	tenantPrefix = "tenant:"
	// maxOrganizations bounds the organizations that are listed for one customer.
	maxOrganizations = 20
	// searchPage is how many organizations are read at once.
	searchPage = 1000
	// keepFactor, multiplied by the duration of a search, is how long its result is reused. So repeated searches take about 1 % of a
	// core.
	keepFactor = 100
)

// customers returns the customer of each room. If ctx ends before a name is found, the customer has only its tenant.
func (s *Service) customers(ctx context.Context, rooms []room) []adminapi.Customer {
	tenants := make([]limiter.Tenant, len(rooms))
	for i, r := range rooms {
		tenants[i] = r.Tenant
	}
	known := s.names.lookUp(ctx, tenants)
	list := make([]adminapi.Customer, len(rooms))
	for i, r := range rooms {
		if list[i] = known[r.Tenant]; list[i].ID == "" {
			list[i] = unnamed(r.Tenant)
			list[i].Issuer, list[i].Name = r.Issuer, r.Name
		}
	}
	return list
}

func unnamed(t limiter.Tenant) adminapi.Customer {
	return adminapi.Customer{ID: fmt.Sprintf("%s%08x", tenantPrefix, uint32(t)), Organizations: []adminapi.CustomerOrganization{}}
}

// found has an element for each tenant that was searched for. That is the zero value if the state has no such customer.
type found map[limiter.Tenant]adminapi.Customer

// search reads all organizations to find the customers with these tenants. Every user has made at least a personal organization.
//
// Two customers can have the same tenant, and the limiter then treats them as one. The result names the first, and lists the
// organizations of both.
func (s *Service) search(tenants []limiter.Tenant) found {
	result, view := found{}, s.cfg.FSM.View()
	for _, t := range tenants {
		result[t] = adminapi.Customer{}
	}
	for after := ""; s.cfg.Context.Err() == nil; {
		page, err := view.Organizations(after, searchPage)
		if err != nil {
			s.cfg.Log.Warn("cannot read the organizations to name a customer", "error", err)
			return nil
		}
		for i := range page {
			id := page[i].Tenant()
			t := policy.TenantOf(s.cfg.Limits, id)
			if c, wanted := result[t]; wanted {
				if c.ID == "" {
					c = s.customer(id)
				}
				addOrganization(&c, &page[i])
				result[t] = c
			}
		}
		if len(page) < searchPage {
			return result
		}
		after = page[len(page)-1].ID
	}
	return nil
}

// customer returns the customer with this id, without its organizations. If the user cannot be read, the result has only the id.
func (s *Service) customer(id string) adminapi.Customer {
	c := adminapi.Customer{ID: id, Organizations: []adminapi.CustomerOrganization{}}
	if user, err := s.cfg.FSM.View().User(id); err == nil && user != nil {
		c.Name, c.Deleted = user.Username, user.DeletedAt != 0
	}
	return c
}

func addOrganization(c *adminapi.Customer, org *state.Organization) {
	if len(c.Organizations) == maxOrganizations {
		c.MoreOrganizations++
		return
	}
	c.Organizations = append(c.Organizations, adminapi.CustomerOrganization{ID: org.ID, Name: org.Name, Deleted: org.DeletedAt != 0})
}

// directory runs one search at a time, and remembers the last result.
type directory struct {
	spawn  func(func())
	search func([]limiter.Tenant) found // returns nil if it fails

	mu      sync.Mutex // guards what follows
	last    found
	expires time.Time
	done    chan struct{} // is closed when the running search ends; nil if none runs
}

// lookUp returns the customers with these tenants. If ctx ends first, it returns the last result, which may lack some of them.
// The caller must not change the result.
func (d *directory) lookUp(ctx context.Context, tenants []limiter.Tenant) found {
	for len(tenants) > 0 {
		done, own := d.begin(tenants)
		if done != nil {
			tick.Receive(ctx, done)
		}
		d.mu.Lock()
		last := d.last
		d.mu.Unlock()
		if own || last.covers(tenants) || ctx.Err() != nil {
			return last
		}
	}
	return nil
}

func (f found) covers(tenants []limiter.Tenant) bool {
	return !slices.ContainsFunc(tenants, func(t limiter.Tenant) bool { _, ok := f[t]; return !ok })
}

// begin returns a channel that is closed when the search ends, or nil if the last result suffices. own is true if begin has started
// that search.
func (d *directory) begin(tenants []limiter.Tenant) (done chan struct{}, own bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.last.covers(tenants) && time.Now().Before(d.expires) {
		return nil, false
	}
	if d.done != nil {
		return d.done, false
	}
	d.done = make(chan struct{})
	d.spawn(func() {
		began := time.Now()
		result := d.search(tenants)
		d.mu.Lock()
		defer d.mu.Unlock()
		d.last, d.expires = result, time.Now().Add(keepFactor*time.Since(began))
		close(d.done)
		d.done = nil
	})
	return d.done, true
}
