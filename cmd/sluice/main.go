// Command sluice runs and administers Sluice nodes. `sluice dev` runs a whole cluster on this machine, `sluice node` one
// node of a real one. Package cli has the commands.
//
// Exit codes: 0 done, 1 failed, 2 wrong usage or configuration. `sluice node` exits with 78 instead of 2: see [cli.ExitConfig].
package main

import (
	"os"

	"sluice/cmd/sluice/internal/cli"
)

func main() { os.Exit(cli.Main(build())) }
