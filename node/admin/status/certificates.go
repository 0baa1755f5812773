package status

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"sluice/authapi/base/distinct"
	"sluice/node/adminapi"
)

// addDomains lists the names that any node wants a certificate for, and warns of what keeps them from getting one. answered has the
// ids of the members that have sent their findings.
func (v survey) addDomains(answered map[string]bool) {
	// The leader's word counts, because its state is the newest.
	v.Domains = append([]adminapi.Domain{}, v.seen[v.Leader].found.Domains...)
	for _, n := range v.Nodes {
		for _, d := range v.seen[n.ID].found.Domains {
			if !hasDomain(v.Domains, d) {
				v.Domains = append(v.Domains, d)
			}
		}
	}
	warn := func(format string, args ...any) {
		v.Warnings = distinct.Append(v.Warnings, fmt.Sprintf(format, args...))
	}
	lacking := func(has func([]adminapi.Domain) bool) string {
		var names []string
		for _, n := range v.Nodes {
			if answered[n.ID] && !has(v.seen[n.ID].found.Domains) {
				names = append(names, nameOf(&n))
			}
		}
		return distinctNames(names)
	}
	withoutSection := lacking(func(list []adminapi.Domain) bool { return len(list) > 0 })
	for i := range v.Domains {
		d := &v.Domains[i]
		d.NextOrderAt = d.NextOrderAt.UTC() // a peer's times arrive in the local zone
		if d.ExpiresAt != nil {
			d.ExpiresAt = new(d.ExpiresAt.UTC())
		}
		withoutName := lacking(func(list []adminapi.Domain) bool { return hasDomain(list, *d) })
		switch {
		case withoutSection != "":
			d.WaitsFor = "until every node has [http.acme]. It is missing on " + withoutSection
			warn("no certificate is ordered %s", d.WaitsFor)
		case withoutName != "":
			warn("%s will not serve %s from %s: give every node the same [http.acme]", withoutName, d.Name, d.Directory)
			if !hasDomain(v.seen[v.Leader].found.Domains, *d) {
				d.WaitsFor = "until the leader has this name and this directory in [http.acme]"
			}
		}
		if d.Error != "" && !v.isCause(d) {
			warn("the order for %s failed: %s. Likely cure: %s; to order at once, run `sluice cert renew %[1]s`", d.Name, d.Error, d.Cure)
		}
	}
}

func hasDomain(list []adminapi.Domain, d adminapi.Domain) bool {
	return slices.ContainsFunc(list, func(other adminapi.Domain) bool { return other.Name == d.Name && other.Directory == d.Directory })
}

// isCause reports whether a certificate makes the status fail. Scripts restart the next node only after a clean status. So while the
// nodes' files differ, only a renewal that they hold up counts.
func (v survey) isCause(d *adminapi.Domain) bool {
	if d.WaitsFor != "" {
		return d.Overdue && d.ExpiresAt != nil
	}
	lacks := func(n adminapi.NodeStatus) bool { return n.Alive && !hasDomain(v.seen[n.ID].found.Domains, *d) }
	return d.Overdue && !slices.ContainsFunc(v.Nodes, lacks)
}

func (v survey) overdueCertificates() (causes []cause) {
	for _, d := range v.Domains {
		if !v.isCause(&d) {
			continue
		}
		text, steps := d.Name+" has no certificate", []string{"run `sluice cert renew " + d.Name + "`"}
		if d.ExpiresAt != nil {
			validity := "is valid until"
			if time.Now().After(*d.ExpiresAt) {
				validity = "expired at"
			}
			text = fmt.Sprintf("the certificate of %s is not renewed, and %s %s", d.Name, validity, d.ExpiresAt.Format(time.RFC3339))
		}
		if d.WaitsFor != "" {
			steps = []string{"nothing can be ordered " + d.WaitsFor}
		} else if d.Error != "" {
			text, steps = text+": "+d.Error, slices.Insert(steps, 0, d.Cure)
		}
		causes = append(causes, cause{text: text, advice: advice("%s", strings.Join(steps, "; to order at once, "))})
	}
	return causes
}
