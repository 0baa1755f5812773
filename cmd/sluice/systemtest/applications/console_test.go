package applications

import (
	"path/filepath"
	"testing"
	"time"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// TestConsole_Expiry_Long moves a node's clock while Chromium uses the console.
func TestConsole_Expiry_Long(t *testing.T) {
	longtest.Skip(t)
	clock := harness.BuildMovableClock(t)
	t.Parallel()
	chromium := harness.NeedProgram(t, "chromium")
	cmd := harness.InstallPrograms(t, filepath.Join(harness.Repository, "authapi/web/console/check"))("expiry.js")
	cmd.Env = append(cmd.Environ(), "SLUICE="+clock.Program, "TEST_CLOCK="+clock.File, "CHROMIUM="+chromium)
	cmd.WaitDelay = time.Second
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}
