package notice

import (
	"slices"
	"testing"

	"sluice/limiter"
	"sluice/limiter/quota"
	"sluice/raftfsm/batch"
	"sluice/raftfsm/state"
)

func TestNoticeEvents_NameIssuerAndCustomerApart(t *testing.T) {
	t.Parallel()
	const issuer = "https://a.example/"
	const acme, ada = issuer + quota.ForeignOrganization + "acme", issuer + quota.ForeignUser + "ada"
	for subject, want := range map[limiter.QuotaSubject]string{
		{Organization: acme}:            "owner acme",
		{Organization: ada}:             "foreign_user ada",
		{User: ada}:                     "foreign_user ada",
		{Organization: acme, User: ada}: "foreign_user ada",
	} {
		e := Events(new(batch.Batch), []quota.Notice{{Label: quota.Label{Subject: subject}}})[0]
		if e.OrganizationID != "" || !slices.Contains(e.Detail, state.Pair{Name: "issuer", Value: issuer}) || e.SubjectType+" "+e.SubjectID != want {
			t.Errorf("%q: got %+v, want %s of the issuer", subject, e, want)
		}
	}
}
