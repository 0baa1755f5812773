// Command peers measures Sluice against its alternatives, in one run on one machine. All servers get the same requests from the
// same client, in alternating rounds. It is a separate module, so that Sluice does not depend on other servers' clients.
package main
