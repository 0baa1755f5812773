package authapi

// gatherAnonymous names what a request without a good credential spends from. Sign-ins have their own policy, because an office, a school or a
// mobile carrier is one address.
func (s *authenticator) gatherAnonymous(c *call, open bool, cost int64) {
	if c.route != nil {
		switch c.route.layer {
		case layerSignIn:
			c.decide().GatherSignIn("", open, cost)
			return
		case layerRenewal:
			if session := s.renewedSession(c); session != "" {
				c.decide().GatherSignIn(session, open, cost)
				return
			}
		}
	}
	c.decide().GatherAddress(open, cost)
}

// renewedSession returns the session that the refresh token of the request belongs to, "" if this cluster did not make the token. Mistakes are the
// handler's to find.
func (s *authenticator) renewedSession(c *call) string {
	keys, err := s.credentials.Secrets()
	if err != nil {
		return ""
	}
	var req refreshRequest
	if c.decodeOptional(&req) != nil {
		return ""
	}
	if req.RefreshToken == "" && s.browsers.cookies != nil {
		req.RefreshToken = s.browsers.sentRefreshCookie(c)
	}
	token, ok := keys.Parse(req.RefreshToken)
	if !ok {
		return ""
	}
	return token.SessionID()
}

// spareSignIns gives back what a sign-in spent from the policy for sign-ins if its password or code was wrong. The guard counts these: a script with an
// old password must not keep everybody else at its address out.
func (c *call) spareSignIns() {
	if c.route != nil && c.route.layer == layerSignIn {
		c.decision.RefundSignIn()
	}
}

type refreshRequest struct {
	RefreshToken string `json:"refresh_token"`
}
