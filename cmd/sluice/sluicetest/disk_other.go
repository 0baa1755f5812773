//go:build !linux

package sluicetest

import (
	"errors"
	"fmt"
	"os/exec"
)

// Start returns [errors.ErrUnsupported].
func (d *Disk) Start(*exec.Cmd) error {
	return fmt.Errorf("%w: a slow disk needs Linux", errors.ErrUnsupported)
}
