package authapi

// QueueCount is one of a node's queues: what is in it, how much may be, and how much was turned away since it was full.
type QueueCount struct {
	Name        string
	Length, Max int64
	Rejected    uint64
}
