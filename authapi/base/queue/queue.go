// Package queue shares a fixed number of places in a queue fairly among customers, and describes how full a queue is.
//
// Start with [FairShare], which has the rule and no lock. [Semaphore] adds a lock and counts refusals. Every bounded queue of the
// API reports a [Count].
//
// A customer without a place gets one as long as any is free. A customer that has places gets more only while it holds a
// small share of the free ones. With a plain maximum, one customer could take all places and shut the others out.
//
// The package is separate because audit events, audit exports and resets of limits all need this rule and have nothing
// else in common.
//
// A fixed share for each customer would not work, because there may be a million organizations. Places are never taken back:
// that would interrupt an export or lose a reset.
package queue

// Count describes one of a node's queues: its length, its capacity, and how many entries it rejected because it was full.
type Count struct {
	Name        string
	Length, Max int64
	Rejected    uint64
}
