package route

import "errors"

// Access holds the settings of a route that apply to all its requests, whichever rule covers them. The zero value changes nothing.
type Access struct {
	// Networks are those from which a request may come; nil for all.
	Networks *Networks
	// OwnsAuthorization means that the application trusts Authorization, so the client's value must not reach it.
	OwnsAuthorization bool
	// ForwardsToken means that the application gets another issuer's verified token there. It implies OwnsAuthorization.
	ForwardsToken bool
}

func (r *CompiledRoute) prepareAccess(from *Route) error {
	if from.ForwardToken && len(from.UpstreamHeaders) > 0 {
		return errors.New("a route with upstream headers cannot forward tokens")
	}
	networks, err := r.newNetworks(from.AllowedNetworks)
	r.access = Access{Networks: networks, OwnsAuthorization: from.ForwardToken, ForwardsToken: from.ForwardToken}
	return err
}

// ForwardsToken reports whether a route has [Route.ForwardToken], with or without upstreams.
func ForwardsToken(r *CompiledRoute) bool { return r.access.ForwardsToken }

// access returns the Access that is safe for every route that the path may lead to.
func (p *place) access() (a Access) {
	if p.route != nil {
		a = p.route.access
	}
	for _, r := range p.others {
		a = a.and(r.access)
	}
	for _, r := range p.rest {
		a = a.and(r.access)
	}
	return a
}

// and combines two routes. Either application may get the request, so a token is passed on only if both may see it.
func (a Access) and(other Access) Access {
	return Access{
		Networks:          a.Networks.and(other.Networks),
		OwnsAuthorization: a.OwnsAuthorization || other.OwnsAuthorization,
		ForwardsToken:     a.ForwardsToken && other.ForwardsToken,
	}
}
