package local

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
)

// nginxConf lets nginx run in the foreground, with one worker for each core, and write only below its own directory.
const nginxConf = `daemon off;
{user}
worker_processes {cores};
pid {home}/nginx.pid;
error_log stderr crit;
events { worker_connections 16384; }
http {
  access_log off;
  client_body_temp_path {home}/body;
  proxy_temp_path {home}/proxy;
  fastcgi_temp_path {home}/fastcgi;
  uwsgi_temp_path {home}/uwsgi;
  scgi_temp_path {home}/scgi;
  keepalive_requests 10000000;
  open_file_cache max=10;
  {http}
  server {
    listen {address} reuseport;
    root {home}/www;
    {server}
  }
}
`

// Nginx is a running nginx.
type Nginx struct {
	*Process
	URL, Version string
}

// StartNginx starts nginx with its files in home. http and server are directives for the blocks with these names. files are
// paths that it serves as empty files. If nginx is not installed, the error is a [MissingError].
func StartNginx(ctx context.Context, home, http, server string, files ...string) (*Nginx, error) {
	program, err := Find("nginx", "nginx")
	if err != nil {
		return nil, err
	}
	port, err := FreePort(1)
	if err != nil {
		return nil, err
	}
	user := ""
	if os.Getuid() == 0 {
		user = "user root;" // otherwise the workers could not enter a directory that only root may read
	}
	text := strings.NewReplacer("{user}", user, "{cores}", strconv.Itoa(runtime.NumCPU()), "{home}", home, "{address}", Address(port),
		"{http}", http, "{server}", server).Replace(nginxConf)
	conf := filepath.Join(home, "nginx.conf")
	err = errors.Join(os.MkdirAll(home, 0o755), os.WriteFile(conf, []byte(text), 0o644))
	for _, path := range files {
		path = filepath.Join(home, "www", path)
		err = errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, nil, 0o644))
	}
	if err != nil {
		return nil, fmt.Errorf("write the files of nginx: %w", err)
	}
	process, err := Start(program, nil, "-c", conf, "-p", home, "-e", "stderr")
	if err != nil {
		return nil, err
	}
	if err := process.AwaitPort(ctx, Address(port)); err != nil {
		process.Stop()
		return nil, fmt.Errorf("start nginx: %w", err)
	}
	return &Nginx{Process: process, URL: "http://" + Address(port), Version: VersionOf(ctx, program, "-v")}, nil
}
