// Socket.IO's client connects through the gateway. TestApplications_SocketIO_Long starts the node and sets the variable SLUICE.
import assert from "node:assert/strict";
import { test } from "node:test";
import { io } from "socket.io-client";

/** @type {{ nodes: string[], key: string }} */
const { nodes, key } = JSON.parse(process.env.SLUICE ?? "");

test("the client changes from polling to a WebSocket, and sends 100 messages", { timeout: 60_000 }, async (t) => {
  const socket = io(nodes[0], { extraHeaders: { "X-API-Key": key }, reconnection: false });
  t.after(() => socket.close());
  await new Promise((resolve, reject) => {
    socket.on("connect_error", reject);
    socket.io.engine.on("upgrade", resolve).on("upgradeError", reject);
  });
  for (let message = 1; message <= 100; message++) {
    assert.equal(await socket.timeout(10_000).emitWithAck("echo", message), message);
  }
  assert.equal(socket.io.engine.transport.name, "websocket");
});
