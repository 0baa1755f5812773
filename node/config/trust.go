package config

import (
	"sluice/authapi/account/oauth"
	"sluice/node/config/trust"
)

func (v *validator) trust() *trust.Checker {
	return &trust.Checker{
		Secrets: v.c.Secrets, Admin: v.c.Admin, GRPC: v.c.GRPC, OAuth: v.c.OAuth, PublicURL: v.c.PublicURL, Kept: v.kept,
		Fail: v.fail, Also: v.also, OneOf: v.oneOf, Count: v.count, Certificate: v.certificate,
	}
}

// APIOAuth translates the enabled providers for package authapi. It reads their secret files.
func (c *Config) APIOAuth() (oauth.Settings, error) { return c.OAuth.Load() }
