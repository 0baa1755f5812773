package admin

import (
	"testing"

	"sluice/authapi/apitest"
	"sluice/authapi/policy"
	"sluice/limiter"
)

func TestMissesQuota(t *testing.T) {
	t.Parallel()
	month, day := apitest.Monthly(5), apitest.Window(5, 86400)
	for name, tt := range map[string]struct {
		bucket          policy.SubjectBucket
		upgrading, want bool
	}{
		"a month":                  {policy.SubjectBucket{Rule: month}, false, true},
		"a quota that was found":   {policy.SubjectBucket{Rule: month, Quota: limiter.QuotaOf("org", "p", month, nil)}, true, false},
		"a day":                    {policy.SubjectBucket{Rule: day}, false, false},
		"a day after an upgrade":   {policy.SubjectBucket{Rule: day}, true, true},
		"an hour after an upgrade": {policy.SubjectBucket{Rule: apitest.Window(5, 3600)}, true, false},
	} {
		if got := missesQuota(tt.bucket, tt.upgrading); got != tt.want {
			t.Errorf("%s: got %v, want %v", name, got, tt.want)
		}
	}
}
