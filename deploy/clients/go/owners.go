package sluice

import (
	"context"
	"errors"
	"iter"
	"net/http"
	"net/url"
)

// GetOwner returns a customer with its quotas. Managing owners needs a live key that has the scope api-keys:manage and no owner.
func (c *Client) GetOwner(ctx context.Context, owner string) (Owner, error) {
	return c.taggedOwner(ctx, owner, request{method: http.MethodGet})
}

// UpdateOwner changes the fields that are set in update. It creates the owner if it does not exist.
func (c *Client) UpdateOwner(ctx context.Context, owner string, update OwnerUpdate) (Owner, error) {
	return c.taggedOwner(ctx, owner, request{method: http.MethodPatch, body: update, ifMatch: update.IfMatch})
}

// DeleteOwner revokes a customer's keys, and erases its name and metadata. Its usage stays.
func (c *Client) DeleteOwner(ctx context.Context, owner string) error {
	path, err := c.ownerPath(ctx, owner)
	if err == nil {
		_, err = c.send(ctx, request{method: http.MethodDelete, path: path})
	}
	return err
}

// ListOwners yields all owners that match, and fetches them in pages of filter.Limit. An error ends the sequence.
func (c *Client) ListOwners(ctx context.Context, filter OwnerFilter) iter.Seq2[OwnerSummary, error] {
	return func(yield func(OwnerSummary, error) bool) {
		path, err := c.organizationPath(ctx, "/owners")
		if err != nil {
			yield(OwnerSummary{}, err)
			return
		}
		entries[OwnerSummary](ctx, c, path, filter)(yield)
	}
}

// taggedOwner is call for an owner with its ETag.
func (c *Client) taggedOwner(ctx context.Context, id string, r request) (owner Owner, err error) {
	if r.path, err = c.ownerPath(ctx, id); err != nil {
		return owner, err
	}
	r.etag = new(string)
	owner, err = call[Owner](ctx, c, r)
	owner.ETag = *r.etag
	return owner, err
}

func (c *Client) ownerPath(ctx context.Context, owner string) (string, error) {
	if owner == "" || owner == "." || owner == ".." {
		return "", errors.New(`sluice: owner must not be empty, "." or "..", because the URL would name another path`)
	}
	return c.organizationPath(ctx, "/owners/"+url.PathEscape(owner))
}

// organizationPath returns a path below the organization of the client's key. The first call asks the cluster which one that is.
func (c *Client) organizationPath(ctx context.Context, rest string) (string, error) {
	type me struct {
		Auth struct {
			OrganizationID string `json:"organization_id"`
		} `json:"auth"`
	}
	if c.organization.Load() == nil {
		answer, err := call[me](ctx, c, request{method: http.MethodGet, path: "/auth/me"})
		if err != nil {
			return "", err
		}
		c.organization.Store(&answer.Auth.OrganizationID)
	}
	return "/organizations/" + *c.organization.Load() + rest, nil
}
