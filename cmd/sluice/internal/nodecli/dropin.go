package nodecli

import (
	"fmt"
	"io"
	"os"
	"path/filepath"

	"sluice/cmd/sluice/internal/shell"
)

// This file lets the systemd unit open a port below 1024. Nodes with a higher port keep all of the unit's restrictions.

const (
	dropInDir  = "/etc/systemd/system/sluice.service.d"
	dropInName = "low-port.conf"
	dropInText = `# Lets Sluice listen on a port below 1024. It belongs in ` + dropInDir + `.
[Service]
AmbientCapabilities=CAP_NET_BIND_SERVICE
CapabilityBoundingSet=CAP_NET_BIND_SERVICE
# In a private user namespace, the capability would not apply to the machine's network.
PrivateUsers=no
`
)

// hasLowPort reports whether the public listener needs a privilege.
func (n *newNode) hasLowPort() bool {
	_, port := splitPort(n.HTTP)
	return port > 0 && port < 1024
}

// dropInPath returns where the node's drop-in is written, or "" if it needs none.
func (n *newNode) dropInPath() string {
	switch {
	case !n.hasLowPort() || !n.service || n.container:
		return ""
	case n.Nodes == nil && os.Geteuid() == 0 && present(filepath.Dir(dropInDir)):
		return filepath.Join(dropInDir, dropInName)
	}
	return filepath.Join(n.dir, dropInName)
}

// writeDropIn writes the drop-in, unless an earlier node on this machine has left it.
func (n *newNode) writeDropIn(files *newFiles) error {
	path := n.dropInPath()
	if path == "" || present(path) {
		return nil
	}
	if err := files.mkdir(filepath.Dir(path)); err != nil {
		return err
	}
	return files.write(path, []byte(dropInText), 0o644)
}

// printServiceStart prints the commands that start the service. `systemctl enable` also makes systemd read the drop-in.
func (n *newNode) printServiceStart(w io.Writer) {
	if path := n.dropInPath(); path != "" && filepath.Dir(path) != dropInDir {
		if n.Nodes != nil {
			path = dropInName // the reader is in the node's directory
		}
		fmt.Fprintf(w, "    install -D -m 644 -t %s %s\n", dropInDir, shell.Quote(path))
	}
	fmt.Fprintln(w, "    systemctl enable --now sluice")
}
