package nodecli

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"sluice/cmd/sluice/internal/shell"
)

// What the package and the image have fixed.
const (
	serviceDir  = "/etc/sluice"     // where the systemd unit reads the configuration and the secrets
	imageVolume = "/var/lib/sluice" // the image's volume, which its user can write
	imageUser   = 65532             // and its group
	configName  = "node.toml"
)

// present reports whether a path may exist. If it cannot be read, opening it gives the better error.
func present(path string) bool {
	_, err := os.Lstat(path)
	return !errors.Is(err, fs.ErrNotExist)
}

// sameDir reports whether dir, which may be relative, is the directory with this absolute path.
func sameDir(dir, absolute string) bool {
	path, err := filepath.Abs(dir)
	return err == nil && path == absolute
}

// findConfig returns the file that --config has named. Without the flag, it returns the package's or the image's file.
func findConfig(named string, env shell.Env) (string, error) {
	if named != "" {
		return named, nil
	}
	installed, onVolume := filepath.Join(serviceDir, configName), filepath.Join(imageVolume, configName)
	switch {
	case present(installed):
		return installed, nil
	case !env.InImage():
		return "", shell.Usagef("there is no %s: name the node's file with --config, or write one with `sluice init`", installed)
	case present(onVolume):
		return onVolume, nil
	}
	return "", shell.Usagef(noConfigInImage)
}

const noConfigInImage = `this container has no configuration. Mount yours at /etc/sluice/node.toml, or write one to the volume:
    docker run --rm -v sluice:/var/lib/sluice IMAGE init --upstream URL
To try Sluice without one:
    docker run --rm -p 127.0.0.1:8080:8080 IMAGE dev`
