package admin

import (
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/limiter"
)

func TestMissesQuota(t *testing.T) {
	t.Parallel()
	month, day := apitest.Monthly(5), apitest.Window(5, 86400)
	for name, tt := range map[string]struct {
		bucket          authapi.SubjectBucket
		upgrading, want bool
	}{
		"a month":                  {authapi.SubjectBucket{Rule: month}, false, true},
		"a quota that was found":   {authapi.SubjectBucket{Rule: month, Quota: limiter.QuotaOf("org", "p", month, nil)}, true, false},
		"a day":                    {authapi.SubjectBucket{Rule: day}, false, false},
		"a day after an upgrade":   {authapi.SubjectBucket{Rule: day}, true, true},
		"an hour after an upgrade": {authapi.SubjectBucket{Rule: apitest.Window(5, 3600)}, true, false},
	} {
		if got := missesQuota(tt.bucket, tt.upgrading); got != tt.want {
			t.Errorf("%s: got %v, want %v", name, got, tt.want)
		}
	}
}
