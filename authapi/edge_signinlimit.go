package authapi

import "sluice/limiter"

// layerOfNobody returns the policy and the bucket that a request without a good credential spends from. Sign-ins have a policy of their own, because
// an office, a school or a mobile carrier is one address.
func (c *call) layerOfNobody() (*policy, limiter.BucketID) {
	p := c.live.policies.anonymous
	if c.route != nil {
		switch c.route.layer {
		case layerSignIn:
			p = c.live.policies.signIn
		case layerRenewal:
			if session := c.renewedSession(); session != "" {
				p = c.live.policies.signIn
				return p, c.srv.limits.Bucket(p.space, p.rule, []byte(session))
			}
		}
	}
	return p, c.addressBucket(p)
}

// renewedSession returns the session that the refresh token of the request belongs to, "" if this cluster did not make the token. Mistakes are the
// handler's to find.
func (c *call) renewedSession() string {
	keys, err := c.srv.accounts.refresh.get()
	if err != nil {
		return ""
	}
	var req refreshRequest
	if c.decodeOptional(&req) != nil {
		return ""
	}
	if req.RefreshToken == "" && c.srv.cookies != nil {
		req.RefreshToken = c.sentRefreshCookie()
	}
	token, ok := keys.parse(req.RefreshToken)
	if !ok {
		return ""
	}
	return token.sessionID()
}

// spareSignIns gives back what a sign-in spent from the policy for sign-ins if its password or code was wrong. The guard counts these: a script with an
// old password must not keep everybody else at its address out.
func (c *call) spareSignIns() {
	d := c.decision
	if c.route == nil || c.route.layer != layerSignIn || !d.charged || d.policies[0] != c.live.policies.signIn {
		return
	}
	c.srv.limits.Refund(d.charges[:1])
	v := &d.verdicts[0]
	v.Remaining = min(v.Remaining+d.charges[0].Cost, d.policies[0].most())
}

type refreshRequest struct {
	RefreshToken string `json:"refresh_token"`
}
