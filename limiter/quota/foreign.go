package quota

import (
	"strings"

	"sluice/limiter/internal/rule"
)

// A user or an organization of another issuer is counted under the issuer's URL, one of these separators, and its name at the issuer.
const (
	ForeignUser         = "\x01"
	ForeignOrganization = "\x02"
)

// Shown returns a subject as reports name it. As in usage reports, another issuer stands in place of the organization, and the
// organization that its token names stands in place of the owner.
func Shown(s rule.Subject) (_ rule.Subject, foreign bool) {
	for _, name := range [...]string{s.Organization, s.User} {
		i := strings.IndexAny(name, ForeignUser+ForeignOrganization)
		if i < 0 {
			continue
		}
		foreign = true
		s.Organization = name[:i] // the issuer's URL
		if strings.HasPrefix(name[i:], ForeignUser) {
			s.User = name[i+1:]
		} else {
			s.Owner = name[i+1:]
		}
	}
	return s, foreign
}
