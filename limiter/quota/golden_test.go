package quota_test

import (
	"encoding/hex"
	"reflect"
	"testing"

	"sluice/limiter/calendar"
	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
)

// The bytes in this file are in logs, snapshots and backups. Never change them.

func TestID_Golden(t *testing.T) {
	for want, rl := range map[string]rule.Rule{
		"74989d07ffad04c2b3b531e75fe9f9a90936739a02015180": {Limit: 300, Window: 86400, Algorithm: rule.SlidingWindow},
		"74989d07ffad04c2b3b531e75fe9f9a90936739a01300040": {Limit: 20, Window: int64(calendar.Month), Algorithm: rule.FixedWindow},
	} {
		id := rule.NewQuotaID("org_1", "monthly", rl, []byte("key_1"))
		if got := hex.EncodeToString(id[:]); got != want {
			t.Errorf("%+v has the ID %s, want %s", rl, got, want)
		}
	}
}

func checkGolden[T any](t *testing.T, value *T, want string) {
	t.Helper()
	if got := hex.EncodeToString(quota.Encode(value)); got != want {
		t.Errorf("%T is encoded as %s, want %s", value, got, want)
	}
	if got, err := quota.Decode[T](must(hex.DecodeString(want))); err != nil || !reflect.DeepEqual(got, value) {
		t.Errorf("decoded %+v, %v; want %+v", got, err, value)
	}
}

func TestEncode_Golden(t *testing.T) {
	checkGolden(t, &quota.Book{
		ID: 1, Counter: 2, Time: 3, Recount: 4, RecountAt: 5, Origins: []uint64{6}, UpgradeUntil: 7, ReportsDue: 17, Reported: 18,
		Holders: []quota.Holder{{ID: 8, Node: "a", File: 9, Incarnation: 10, Number: 11, Counted: 12, Allowances: 13}},
		Lost:    []quota.LostHolder{{ID: 14, Node: "b", Cause: quota.CauseFile, At: 15, Allowances: 16}},
	}, "ab0101020203030481a701080261610309040a050b060c140d0581a5010e026162036b636f756e74735f6c6f7374040f0510060407050c81060f0710111112")
	checkGolden(t, &quota.Record{
		Since: 1, Reset: true, Short: 2, At: 3, Part: 4, Limit: 5, Spent: []int64{6, 7}, Owed: 8,
		Allowances: []quota.Allowance{{ID: 9, Holder: 10, Part: 11, Spent: 12, Refunded: 13, Out: 14}},
		Losses:     []quota.Loss{{Holder: 15, Part: 16, Units: 17}},
		Period:     quota.Period{Limit: 18, Served: 19, InDoubt: 20},
		Adoption:   quota.Adoption{Taken: 21, Part: 22, Reserved: 23, Done: true},
	}, "ac010102f503020403050406050782060708080981a60109020a030b040c050d060e0a81a3010f021003110ba30112021303140fa401150216031705f5")
	checkGolden(t, &quota.Sync{Incarnation: 1, Number: 2, File: 3, At: 4, Recount: true, Counted: 5, Items: []quota.Item{{
		Quota: quota.ID{6}, Bucket: rule.BucketID{7}, Limit: 8, Dates: quota.Dates{Part: 9, End: 10},
		Allowance: 11, Spent: 12, Refunded: 13, RefundPart: 14, Keep: 15, Need: 16, Spare: 17, Close: true,
		Rise: quota.Units{Part: 18, Units: 19}, Late: quota.Units{Part: 20, Units: -21}, RefundRise: 22,
	}}}, "a701010202030304040581af015818060000000000000000000000000000000000000000000000025007000000000000000000000000000000030804a20109020a050b060c070d080e090f0a100b110cf50da2011202130ea2011402340f1606f50705")
}

func TestEncode_GoldenBookings(t *testing.T) {
	id := quota.BookingID{Incarnation: 1, Number: 2}
	checkGolden(t, &quota.Booking{ID: id, Part: 3, Units: -4, Since: 5}, "a401a201010202020303230405")
	checkGolden(t, &quota.Holder{Booked: id, BooksFrom: 3}, "a7010002600300040005001850a201010202185103")
}
