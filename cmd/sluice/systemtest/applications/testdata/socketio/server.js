// Runs a Socket.IO server on a port of loopback, and prints its URL. It acknowledges each "echo" with the same value.
import { createServer } from "node:http";
import { Server } from "socket.io";

const server = createServer();
new Server(server).on("connection", (socket) => socket.on("echo", (value, acknowledge) => acknowledge(value)));
server.listen(0, "127.0.0.1", () => console.log(`http://127.0.0.1:${server.address().port}`));
