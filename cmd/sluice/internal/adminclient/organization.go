package adminclient

import (
	"context"
	"fmt"
	"net/url"
	"strings"

	"sluice/authapi/operator"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
)

var publicOrganizations = adminapi.Endpoint{Pattern: "GET /api/v1/organizations"}

// Organizations returns the call that lists the organizations that the caller may see.
func (c *Client) Organizations() Target {
	return c.Choose(publicOrganizations, adminapi.ListOrganizations.Endpoint)
}

// isName reports whether a text must be looked up. Users choose names, so a text that looks like an id is never taken for one.
func isName(organization string) bool {
	return organization != "" && !strings.HasPrefix(organization, "org_")
}

// Organization returns the id of the organization with this id or exact name. For "", it returns the organization of the caller's
// credential, or "" for an operator.
func (c *Client) Organization(ctx context.Context, given string) (string, error) {
	if given == operator.DefaultOrgName && !c.Public {
		return operator.DefaultOrgID, nil // a user's organization may have the same name, and is never taken for it
	}
	if isName(given) {
		return c.organizationNamed(ctx, given)
	}
	if given != "" || !c.Public {
		return given, nil
	}
	var me struct {
		Auth struct {
			OrganizationID string `json:"organization_id"`
		} `json:"auth"`
	}
	err := c.Do(ctx, publicMe, nil, nil, &me)
	return me.Auth.OrganizationID, err
}

func (c *Client) organizationNamed(ctx context.Context, name string) (id string, err error) {
	query, advice := url.Values{}, "`sluice org list` shows names and ids"
	if !c.Public {
		query.Set("search", name)
	}
	more, err := EachListed(ctx, c, c.Organizations(), query, MaxListed, func(o *operator.Organization) error {
		switch {
		case o.DeletedAt != nil || !strings.EqualFold(o.Name, name):
		case o.Name != name:
			advice = fmt.Sprintf("did you mean %q?", o.Name)
		case id != "":
			return shell.Usagef("several organizations have this name, such as %s and %s", id, o.ID)
		default:
			id = o.ID
		}
		return nil
	})
	switch {
	case err != nil:
		return "", fmt.Errorf("look up the organization %q: %w; an id (org_…) needs no lookup", name, err)
	case more:
		return "", shell.Usagef("too many organizations have a name like %q: give the id", name)
	case id == "":
		return "", fmt.Errorf("there is no organization named %q: %s", name, advice)
	}
	return id, nil
}

// ResolveQuery replaces a name in the parameter organization_id by the id.
func (c *Client) ResolveQuery(ctx context.Context, query url.Values) error {
	if !query.Has("organization_id") {
		return nil
	}
	id, err := c.Organization(ctx, query.Get("organization_id"))
	query.Set("organization_id", id)
	return err
}

// ResolveOrganization replaces the name in an operator's argument by the id.
func (f *Flags) ResolveOrganization(ctx context.Context, env shell.Env, organization *string) error {
	if err := CheckName(*organization, "an organization"); err != nil {
		return err
	}
	client, ctx, cancel, err := f.Begin(ctx, env, DefaultTimeout)
	if err != nil {
		return err
	}
	defer cancel()
	*organization, err = client.Organization(ctx, *organization)
	return err
}
