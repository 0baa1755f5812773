package state_test

import (
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"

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
	sync.Items = slices.Repeat([]quota.Item{item}, quota.MaxItems)
	command := state.SyncQuotas{Node: strings.Repeat("n", 1024), Sync: quota.Encode(&sync)}
	if _, err := state.Encode(state.Envelope{Command: command}); err != nil {
		t.Fatal(err)
	}
}
