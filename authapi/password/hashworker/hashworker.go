// Package hashworker computes password hashes in a separate process, at a low priority.
//
// Start with [New] in the node, and with [Yield] and [Serve] in the worker. The package is separate from password because it
// manages a process and knows nothing about accounts.
//
// A hash takes 20 MiB and a core for about 50 ms. Inside the node it would compete with requests that take microseconds.
// Without a spare core they would wait for milliseconds, even alongside a single hash, and the garbage collector would run for the
// hashes' memory. Lowering the priority of some threads does not help, because golang.org/x/crypto/argon2 starts goroutines
// that run on any thread.
//
// The worker is the same binary as the node, so their protocol needs no versions. Jobs and results go through pipes, and the
// worker exits when its input ends. It does not get the SLUICE_ variables, which may contain secrets. If the worker cannot start
// or has exited, [Process] returns [ErrGone] and the caller computes the hash itself.
package hashworker
