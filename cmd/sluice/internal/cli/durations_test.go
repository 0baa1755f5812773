package cli_test

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"sluice/cmd/sluice/internal/cli"
)

func TestFlags_ReadDurations(t *testing.T) {
	t.Parallel()
	parser, err := cli.NewParser()
	if err != nil {
		t.Fatal(err)
	}
	for line, want := range map[string]int64{
		"key rotate k --grace 1d": int64(24 * time.Hour), "block add ::1 --for 1d1h": int64(25 * time.Hour),
		"bench run --window 2m": 120, "bench run --window 7": 7,
	} {
		ctx, err := parser.Parse(strings.Fields(line))
		if err != nil {
			t.Fatalf("%s: %v", line, err)
		}
		if got := reflect.Indirect(ctx.Path[len(ctx.Path)-1].Flag.Target).Int(); got != want {
			t.Errorf("%s: got %d, want %d", line, got, want)
		}
	}
}
