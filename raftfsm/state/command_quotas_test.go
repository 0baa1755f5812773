package state_test

import (
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"

	"sluice/limiter"
	"sluice/limiter/quota"
	"sluice/raftfsm/state"
)

// widen gives every field of v its longest encoding, so that a field that is added later counts too.
func widen(v reflect.Value) {
	switch {
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			widen(v.Field(i))
		}
	case v.Kind() == reflect.Bool:
		v.SetBool(true)
	case v.CanInt():
		v.SetInt(math.MaxInt64)
	case v.CanUint():
		v.SetUint(math.MaxUint64)
	}
}

// A node repeats its Sync until the log has it. If the Sync were too large, the node could never draw again.
func TestSyncQuotas_LargestFits(t *testing.T) {
	var (
		sync quota.Sync
		item quota.Item
	)
	widen(reflect.ValueOf(&sync).Elem())
	widen(reflect.ValueOf(&item).Elem())
	for size := len(quota.Encode(item)); !quota.Full(sync.Items, len(sync.Items)*size); {
		sync.Items = append(sync.Items, item)
	}
	long := strings.Repeat("x", 5000)
	sync.Items[0].Label = quota.NewLabel(&limiter.Charge{Terms: limiter.Terms{
		Policy:  &limiter.QuotaPolicy{Name: long[:63], NotifyAt: slices.Repeat([]int64{100}, 100)},
		Subject: limiter.QuotaSubject{Organization: long, Owner: long, Key: long, User: long, Route: long},
	}}, math.MaxInt64)
	command := state.SyncQuotas{Node: strings.Repeat("n", 1024), Sync: quota.Encode(&sync)}
	if _, err := state.Encode(state.Envelope{Command: command}); err != nil {
		t.Fatal(err)
	}
}
