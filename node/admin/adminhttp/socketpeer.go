package adminhttp

import "net"

// socketListener gives connections over a Unix socket the name of the user at the other end as their remote address.
type socketListener struct{ net.Listener }

type socketConn struct {
	net.Conn
	user socketName
}

type socketName string

func (socketName) Network() string  { return "unix" }
func (n socketName) String() string { return string(n) }

// RemoteAddr implements net.Conn.
func (c socketConn) RemoteAddr() net.Addr { return c.user }

// Accept implements net.Listener.
func (l socketListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	if local, ok := conn.(*net.UnixConn); ok {
		if name := socketUser(local); name != "" {
			return socketConn{conn, socketName(name)}, nil
		}
	}
	return conn, nil
}
