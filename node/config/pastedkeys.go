package config

import (
	"fmt"

	"sluice/authapi/issuer"
	"sluice/node/base/logging"
)

// pastedKeyFindings names each key in a jwks that verifies no token.
func (c *Config) pastedKeyFindings() (found []Finding) {
	for i, e := range c.Auth.Issuers {
		key := issuerKey(i) + ".jwks"
		for _, k := range issuer.UnusableKeys(string(e.JWKS)) {
			found = append(found, Finding{
				Setting: key, Refused: true, Subject: e.Issuer + " " + k.ID,
				Cause: fmt.Sprintf("%s: %s of the issuer %s cannot be used, so its tokens get a 401: %s.", key, k.Name, logging.Quote(e.Issuer), k.Flaw),
				Cure:  "Paste the key again, or remove it",
			})
		}
	}
	return found
}
