package cli

import (
	"fmt"
	"reflect"
	"strconv"
	"time"

	"github.com/alecthomas/kong"

	"sluice/node/base/tomlfile"
)

// decodeDuration reads a flag of the type time.Duration as the configuration would.
func decodeDuration(ctx *kong.DecodeContext, target reflect.Value) error {
	token, err := ctx.Scan.PopValue("duration")
	if err != nil {
		return err
	}
	d, err := tomlfile.ParseDuration(token.String())
	if err != nil {
		return fmt.Errorf("%w, not %q", err, token.String())
	}
	target.SetInt(int64(d))
	return nil
}

// decodeSeconds reads a flag of the type *int64 with the tag type:"seconds". It takes a duration, or a bare number of seconds.
func decodeSeconds(ctx *kong.DecodeContext, target reflect.Value) error {
	token, err := ctx.Scan.PopValue("duration")
	if err != nil {
		return err
	}
	seconds, err := strconv.ParseInt(token.String(), 10, 64)
	if err != nil {
		window, err := tomlfile.ParseWindow(token.String())
		if err != nil || window.IsPeriod() || window.D()%time.Second != 0 {
			return fmt.Errorf("want whole seconds, as in 10s or 1m, not %q", token.String())
		}
		seconds = int64(window.D() / time.Second)
	}
	target.Set(reflect.ValueOf(&seconds))
	return nil
}
