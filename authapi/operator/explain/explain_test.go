package explain

import (
	"testing"

	"sluice/authapi/edge/refusal"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
	"sluice/limiter"
	"sluice/limiter/quota"
)

func TestBuckets_BalancesAreShownButNotReset(t *testing.T) {
	checks := []refusal.Refusal{
		{Status: 200, Code: "rate_limit_exceeded", Policy: "credits", Bucket: limiter.BucketID{1}, Quota: quota.BalanceName{Policy: "credits", By: quota.ByCheck}.ID()},
		{Status: 200, Code: "rate_limit_exceeded", Policy: "rate", Bucket: limiter.BucketID{2}},
	}
	if shown, found := new(target).buckets(asker{}, checks), refusingBuckets(checks); len(shown) != 2 || len(found) != 1 {
		t.Errorf("got %+v and %+v, want both, and then only the rate", shown, found)
	}
}

func TestBuckets_NoCountersOfOtherOrganizations(t *testing.T) {
	user := target{counters: true, Subject: policy.Subject{Kind: replica.KindUser, Buckets: []policy.SubjectBucket{
		{Policy: "own", Bucket: limiter.BucketID{1}},
		{Policy: "common", Bucket: limiter.BucketID{2}, Common: true},
		{Policy: "full", Bucket: limiter.BucketID{3}, Common: true},
		{Policy: "shadow", Bucket: limiter.BucketID{4}, Shadow: true},
	}}}
	refusals := []refusal.Refusal{
		{Policy: "full", Bucket: limiter.BucketID{3}, OrganizationID: "org_here"},
		{Policy: "team", Bucket: limiter.BucketID{5}, OrganizationID: "org_here"},
		{Policy: "former", Bucket: limiter.BucketID{6}, OrganizationID: "org_left"},
	}
	for by, want := range map[asker]string{{user: "usr_a", organization: "org_here"}: " full own", {}: " full own common shadow"} {
		got := ""
		for _, b := range user.buckets(by, refusals) {
			got += " " + b.Policy
		}
		if got != want {
			t.Errorf("%+v sees%s, want%s", by, got, want)
		}
	}
	user.counters = false
	if got := user.buckets(asker{user: "usr_b", organization: "org_here"}, refusals); got != nil {
		t.Errorf("another member sees %+v", got)
	}
}
