package raftfsm

// Storage describes the disk space that the state takes.
type Storage struct {
	// LSMBytes is the size of the tables, and ValueLogBytes that of the value log. Badger measures them once a minute.
	LSMBytes, ValueLogBytes int64
	Tables                  int
}

// Storage returns the figures of the database in use, or zeros once the FSM is closed.
func (f *FSM) Storage() Storage {
	h, err := f.acquire()
	if err != nil {
		return Storage{}
	}
	defer h.release()
	var s Storage
	s.LSMBytes, s.ValueLogBytes = h.db.Size()
	for _, level := range h.db.Levels() {
		s.Tables += level.NumTables
	}
	return s
}
